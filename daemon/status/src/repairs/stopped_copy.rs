//! Tells the tasks of a sink which of its tables must take no further record. This is a stored format.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The stopped copies of one source's tables, by sink and topic.
pub type StoppedCopies = BTreeMap<String, BTreeMap<String, StoppedCopy>>;

/// A copy by key that a rename or a conversion has left wrong, and that only a user can correct.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoppedCopy {
    /// The table's qualified name in the source.
    pub table: String,
    /// How many rows a repair would delete, if that exceeds the default limit.
    pub max_deletes: Option<u64>,
}
