//! The kinds of diagnostics, and what each means for the user's data.

use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// What a problem puts at risk. A problem with any impact but `None` is shown even while its connector is healthy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Impact {
    /// Neither data nor a database is at risk.
    #[default]
    None,
    /// Records do not arrive, or will stop arriving.
    MissingData,
    /// Values arrive that the source does not have.
    WrongData,
    /// Values arrive that were meant to be hidden.
    ExposedData,
    /// A database, or an application that uses it, is harmed.
    DatabaseHarm,
    /// An impact that a later version has added.
    #[serde(other)]
    Unknown,
}

/// The kind of a diagnostic. The set is open: a connector declares its own kinds as constants.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DiagnosticKind {
    name: Cow<'static, str>,
    #[serde(default)]
    impact: Impact,
}

impl DiagnosticKind {
    /// A problem whose reporter has named no kind.
    pub const OTHER: Self = Self::new("other", Impact::None);
    /// A server's administrator must change a setting or grant a permission. No value of a key helps.
    pub const SERVER_SETUP: Self = Self::new("server_setup", Impact::None);
    /// A server requires a password, or has rejected the credentials.
    pub const AUTHENTICATION: Self = Self::new("authentication", Impact::None);
    /// Changes are known to be missing. Users can dismiss this even though it affects the health.
    pub const GAP: Self = Self::new("gap", Impact::MissingData);
    /// A change log may lack rows of the table in the report's topic. The worker has that table read again.
    pub const INCOMPLETE_FILES: Self = Self::new("incomplete_files", Impact::MissingData);
    /// One table has stopped, while the others continue.
    pub const TABLE_STOPPED: Self = Self::new("table_stopped", Impact::MissingData);
    /// A table waits for the user's decision.
    pub const TABLE_HELD: Self = Self::new("table_held", Impact::MissingData);
    /// A selected table is not captured, or only some of its changes are.
    pub const TABLE_NOT_CAPTURED: Self = Self::new("table_not_captured", Impact::MissingData);
    /// A pattern that selects tables matches none.
    pub const UNMATCHED_PATTERN: Self = Self::new("unmatched_pattern", Impact::MissingData);
    /// A source has a nullable column with a default. The worker reports this only if the pipeline does not keep nulls.
    pub const NULLABLE_DEFAULT: Self = Self::new("nullable_default", Impact::None);
    /// A converter replaces a null with its column's default.
    pub const NULL_BECOMES_DEFAULT: Self = Self::new("null_becomes_default", Impact::WrongData);
    /// A rule that should mask or exclude data has no effect.
    pub const INEFFECTIVE_MASK: Self = Self::new("ineffective_mask", Impact::ExposedData);
    /// The database rejects the application's writes to a table because of the connector.
    pub const WRITES_BLOCKED: Self = Self::new("writes_blocked", Impact::DatabaseHarm);
    /// An object on a server seems unused. The worker removes the remedies if the occurrence is among a connector's
    /// [`server_objects`](crate::Declaration::server_objects).
    pub const IDLE_OBJECT: Self = Self::new("idle_object", Impact::None);

    /// A kind with a name in snake case. Clients may depend on the name, so it must not change.
    pub const fn new(name: &'static str, impact: Impact) -> Self {
        Self { name: Cow::Borrowed(name), impact }
    }

    /// The same kind, for a report that puts nothing at risk although others of its kind do.
    pub fn without_impact(self) -> Self {
        Self { impact: Impact::None, ..self }
    }

    /// The name in JSON.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// What a problem of this kind puts at risk.
    pub fn impact(&self) -> Impact {
        self.impact
    }
}

impl Default for DiagnosticKind {
    fn default() -> Self {
        Self::OTHER
    }
}
