//! The parameters of a request for a page of records.

use super::filter::RecordFilter;
use crate::admin::{AdminError, Format};
use levada_env::time::Duration;
use std::fmt;

/// Where a page starts, and its direction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Start {
    /// At the end, backward.
    #[default]
    Newest,
    /// At the start, forward.
    Oldest,
    /// At an offset, forward.
    Offset(i64),
    /// At the first record at or after a time in milliseconds since the epoch, forward.
    Timestamp(i64),
    /// Where another page ended.
    Cursor(Cursor),
}

/// Where the next page begins: an offset for each partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    /// Whether the direction is backward. The offsets are then exclusive.
    pub back: bool,
    /// Offsets by partition.
    pub offsets: Vec<(i32, i64)>,
}

/// A request for a page of records.
#[derive(Clone)]
pub(crate) struct Query {
    /// Only this partition.
    pub partition: Option<i32>,
    /// Where it begins.
    pub start: Start,
    /// Maximum number of records.
    pub limit: usize,
    /// Only records with this key.
    pub key: Option<String>,
    /// Only records with this text in key, value or a header, whatever the case.
    pub search: Option<String>,
    /// Only records for which this is true.
    pub filter: Option<RecordFilter>,
    /// Whether to omit records of aborted transactions, and to end at the first open one.
    pub read_committed: bool,
    /// Whether to fill [`crate::admin::Part::decoded`].
    pub decode: bool,
    /// How keys are read.
    pub key_format: Format,
    /// How values are read.
    pub value_format: Format,
    /// Maximum characters of a key or value.
    pub max_chars: usize,
    /// How long to wait for a record if there is none yet.
    pub wait: Duration,
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.back { "older" } else { "newer" })?;
        self.offsets.iter().try_for_each(|(partition, offset)| write!(f, "~{partition}.{offset}"))
    }
}

impl std::str::FromStr for Cursor {
    type Err = AdminError;

    fn from_str(text: &str) -> Result<Self, AdminError> {
        let wrong = || AdminError::invalid("the cursor must be \"older\" or \"newer\" of a response, unchanged");
        let mut parts = text.split('~');
        let back = match parts.next() {
            Some("older") => true,
            Some("newer") => false,
            _ => return Err(wrong()),
        };
        let entry = |part: &str| {
            let (partition, offset) = part.split_once('.')?;
            Some((partition.parse::<i32>().ok()?, offset.parse::<i64>().ok()?))
        };
        let offsets = parts.map(entry).collect::<Option<Vec<_>>>().ok_or_else(wrong)?;
        Ok(Self { back, offsets })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_read_as_it_was_written() {
        let cursor = Cursor { back: true, offsets: vec![(0, 17), (12, 0)] };
        assert_eq!(cursor.to_string(), "older~0.17~12.0");
        assert_eq!(cursor.to_string().parse(), Ok(cursor));
        assert_eq!("newer".parse(), Ok(Cursor { back: false, offsets: Vec::new() }));
        for wrong in ["", "sideways~0.1", "older~0", "older~0.x", "newer~~"] {
            assert!(wrong.parse::<Cursor>().is_err(), "{wrong}");
        }
    }
}
