//! What alerts need to know about a problem beyond its words.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What a report is about. It stays the same while the report's message and tables change. This is a stored format.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Subject {
    /// Empty for the cluster.
    pub connector: String,
    /// Usually the report's kind.
    pub aspect: String,
}

/// The facts about a problem on which alerts decide. They are in no response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Traits {
    /// What the reports that name its cause are about.
    pub(crate) subjects: BTreeSet<Subject>,
    /// The same for all of its reports.
    pub(crate) symptoms: BTreeSet<Subject>,
    /// Distinguishes the problems of one subject that need different actions. One that may end by itself has none.
    pub(crate) nature: Option<String>,
    /// The tables that it has reached, and its gaps. A halt has none, because it holds up all tables.
    pub(crate) extent: BTreeSet<String>,
    /// Whether it only says that a task was restarted.
    pub(crate) is_restart: bool,
    pub(crate) is_being_repaired: bool,
    /// Whether data is lost, or a database is harmed.
    pub(crate) is_urgent: bool,
    /// Whether a cluster that rejects writes would explain it.
    pub(crate) may_follow_from_cluster: bool,
    /// Whether its summary is known to quote no value or key of a row.
    pub(crate) is_free_of_values: bool,
}
