//! How a sink tells the worker that a table waits for the end of a refill. It is a stored format.
//!
//! It is a word in the metadata of the committed offset, so it is true of exactly that offset, on every worker.

use std::fmt;

const STAGED_PREFIX: &str = "refill=";
const IN_STEP_PREFIX: &str = "resend=";

/// A refill that has begun below a sink's committed offset, and has not ended there. The number only identifies it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenRefill {
    /// Readers do not get the table's present rows until its end.
    Staged(i64),
    /// The table keeps its rows, and follows its source meanwhile.
    InStep(i64),
}

impl OpenRefill {
    /// Finds the displayed form among the words of an offset's metadata.
    pub fn of(metadata: &str) -> Option<Self> {
        metadata.split(' ').find_map(|word| {
            let number = |prefix| word.strip_prefix(prefix)?.parse().ok();
            number(STAGED_PREFIX).map(Self::Staged).or_else(|| number(IN_STEP_PREFIX).map(Self::InStep))
        })
    }
}

impl fmt::Display for OpenRefill {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Staged(number) => write!(formatter, "{STAGED_PREFIX}{number}"),
            Self::InStep(number) => write!(formatter, "{IN_STEP_PREFIX}{number}"),
        }
    }
}
