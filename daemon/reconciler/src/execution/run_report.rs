//! What users see of a resynchronization: its plan, its progress and its result.

use super::rejection::Interruption;
use crate::planning::NeedsUser;
use levada_table_sync::Verdict;
use serde::{Deserialize, Serialize};

/// The plan, progress or result of a resynchronization.
#[derive(Clone, Debug, Default)]
pub struct RunReport {
    /// Its id.
    pub id: String,
    /// Whether the worker has started it. It then only sends the rows, and yields to a user's request.
    pub is_automatic: bool,
    /// How far it is.
    pub phase: RunPhase,
    /// Its tables.
    pub tables: Vec<ResyncTable>,
    /// The topics that may receive their rows.
    pub topics: Vec<String>,
}

/// How far a resynchronization is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum RunPhase {
    /// The source reads the tables.
    #[default]
    Reading,
    /// The copies in this sink are repaired.
    Repairing(String),
    /// It has ended, early if there is a reason.
    Ended(Option<Interruption>),
}

/// One table of a resynchronization.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ResyncTable {
    /// Its qualified name.
    pub table: String,
    /// Whether the source has seen it truncated, swapped or lose a partition, so that deletes are not limited to 1 %.
    pub has_lost_rows: bool,
    /// The sinks that keep it by key. A result also has those whose files were not corrected.
    pub sinks: Vec<ResyncSink>,
    /// The sinks that receive its rows again, but do not keep them by key.
    pub other_sinks: Vec<String>,
    /// Those of `other_sinks` whose files a truncation and the rows correct. The rest cannot be repaired.
    #[serde(rename = "reloaded_sinks")]
    pub resynced_sinks: Vec<String>,
    /// Whether the truncation in `resynced_sinks` hides the archived rows of its dropped partitions.
    pub hides_archive: bool,
    /// The sinks of both lists whose copies are empty until the rows arrive.
    pub emptied_sinks: Vec<String>,
    /// Whether that may remove more rows than the default limit on deletes allows.
    pub needs_no_limit: bool,
    /// Set if only the limit on deletes has stopped the repair of its change logs, so that they need no truncation.
    pub stopped_repair: Option<StoppedRepair>,
    /// What only a person should accept.
    pub hazard: Option<NeedsUser>,
    /// The topics that may receive its rows.
    pub topics: Vec<String>,
    /// The topic of its present name, if the request moves it there. The source does so only if that topic is free.
    pub new_topic: Option<String>,
    /// Why the source could not read it.
    pub reason: Option<String>,
    /// Whether it is resynchronized, and its report closed.
    pub is_done: bool,
}

/// A repair by key that would have exceeded the limit on deletes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoppedRepair {
    /// The change log.
    pub sink: String,
    /// Its rows that the table lacks.
    pub extra_rows: u64,
}

/// The repair of one copy.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ResyncSink {
    /// The sink.
    pub sink: String,
    /// The result of its last comparison; `None` before that.
    pub verdict: Option<Verdict>,
    /// Why it is not equal.
    pub reason: Option<String>,
}
