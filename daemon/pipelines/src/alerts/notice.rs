//! What a message says, whatever its format.

use serde::{Deserialize, Serialize};

/// How bad a problem is. These are also PagerDuty's names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Severity {
    /// A test.
    Info,
    /// Something is at risk, or a repair is overdue.
    #[default]
    Warning,
    /// A connector is unhealthy.
    Error,
    /// Data is lost, a database is harmed, or the cluster fails its clients.
    Critical,
}

impl Severity {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Error => "error",
            Self::Critical => "critical",
        }
    }
}

/// The words about one problem. They have no secret (invariant 12), and no value or key of a row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Notice {
    pub severity: Severity,
    pub pipeline: Option<String>,
    /// The connector that knows the cause. A problem of the cluster has none.
    pub connector: Option<String>,
    pub tables: Vec<String>,
    pub summary: String,
    /// More about what has happened, or where to read it. It may be empty.
    pub detail: String,
    /// What it means for the data. It may be empty.
    pub consequence: String,
    /// The steps, with each command on a line of its own.
    pub remedy: String,
    /// Its view in the web UI, after `#/`.
    pub view: String,
}

/// Whether a message begins or ends an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Status {
    Firing,
    Resolved,
}

/// One request to the receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Message {
    /// The same for all messages about one occurrence.
    pub id: String,
    pub status: Status,
    /// When the problem was first seen, in milliseconds since the epoch.
    pub since_ms: i64,
    pub notice: Notice,
}

/// The first `max` characters of a text.
pub(super) fn shortened(text: &str, max: usize) -> String {
    if text.chars().nth(max).is_none() {
        return text.to_owned();
    }
    text.chars().take(max.saturating_sub(1)).chain(['…']).collect()
}
