//! Positions in the binlog.

use crate::binlog::GtidSet;
use levada_connector_api::Str;
use std::{cmp::Ordering, fmt};

/// A file and a byte offset in it. It has a meaning only on the server that wrote the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogPosition {
    pub file: Str,
    pub offset: u64,
}

impl LogPosition {
    /// The first event of a file, which follows its magic number.
    pub(crate) fn start_of(file: Str) -> Self {
        Self { file, offset: 4 }
    }

    /// Whether `other` is in a later file of the same series. Another `log_bin` begins a new series.
    pub(crate) fn precedes_file_of(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|position| position.file.rsplit_once('.').map(|(base, _)| base));
        own == others && self.file != other.file && self < other
    }

    /// A number that grows with the binlog of one server.
    pub(crate) fn ordinal(&self) -> u64 {
        let number = self.file.rsplit('.').next().and_then(|number| number.parse::<u64>().ok());
        (number.unwrap_or(0) << 40) | self.offset
    }
}

impl Ord for LogPosition {
    /// A file's number can outgrow its six digits, so a longer name comes later.
    fn cmp(&self, other: &Self) -> Ordering {
        (self.file.len(), &self.file, self.offset).cmp(&(other.file.len(), &other.file, other.offset))
    }
}

impl PartialOrd for LogPosition {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.offset)
    }
}

/// A point between two transactions, with what is needed to find it again on the same or on another server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub log: LogPosition,
    /// The transactions before it. `None` unless all of them have GTIDs.
    pub gtids: Option<GtidSet>,
    /// The identity of the server that `log` belongs to. Debezium's offsets have none.
    pub server: Option<Str>,
    /// When the file was created, which distinguishes it from a file of the same name after a reset of the binlog.
    pub file_created: Option<u32>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seventh_digit_sorts_last() {
        let at = |file: &str, offset| LogPosition { file: file.into(), offset };
        assert!(at("b.000002", 900) < at("b.000002", 1000));
        assert!(at("b.000002", 900) < at("b.000010", 4));
        assert!(at("b.999999", 900) < at("b.1000000", 4));
    }
}
