//! The request and the additions of a pipeline's overview, which lists only some tables.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The tables that an overview lists.
#[derive(Clone, Debug, Default)]
pub struct TableSelection {
    /// The most tables.
    pub limit: usize,
    /// Only those in this state.
    pub state: Option<String>,
    /// Only those whose names contain this, in any case.
    pub find: Option<String>,
}

/// What an overview says about all tables and topics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableTotals {
    /// How long ago the tables were surveyed. The healths and their problems are always current.
    pub surveyed_ms_ago: u64,
    /// All tables.
    pub tables: usize,
    /// Those that the request selects, before its limit.
    pub selected: usize,
    /// The number of tables in each state that occurs.
    pub states: BTreeMap<String, usize>,
    /// The tables that were neither dropped nor removed.
    pub active: usize,
    /// Those of them that are complete up to some time.
    pub complete: usize,
    /// The earliest of these times, in milliseconds since the epoch.
    pub current_as_of_ms: Option<i64>,
    /// The greatest age of an active table at the time of the survey.
    pub age_ms: Option<u64>,
    /// The tables whose views fail, because a file is gone.
    pub failing_views: usize,
    /// All topics.
    pub topics: usize,
    /// What their names begin with, apart from those of heartbeats.
    pub topic_prefix: String,
}
