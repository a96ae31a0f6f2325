//! Tells the worker of a sink which of its copies wait for a user. This is a stored format.

use serde::{Deserialize, Serialize};

/// A sink's copy that only a user can correct. The source's owner stores these for the other workers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutdatedCopy {
    /// The table's qualified name in the source.
    pub table: String,
    /// How many rows a repair would delete, if that exceeds the default limit.
    pub max_deletes: Option<u64>,
    /// Whether a comparison can correct it, without sending all rows again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_repairable_by_key: bool,
    /// Whether its readers keep the previous table until it is corrected.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_withheld: bool,
}
