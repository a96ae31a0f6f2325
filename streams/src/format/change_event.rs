//! Debezium's change events.

use super::FormatError;
use crate::headers::Headers;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// A change of a row, as a CDC source writes it. Read it as `Option<Json<ChangeEvent<Row>>>` with a [`crate::Format`]; a tombstone follows
/// each deletion.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChangeEvent<T> {
    /// The kind of change.
    pub op: Operation,
    /// The row before the change. It is untyped JSON because it contains only the key columns, unless the table has
    /// `REPLICA IDENTITY FULL`.
    #[serde(default)]
    pub before: serde_json::Value,
    /// The row after; `None` for a deletion.
    pub after: Option<T>,
    /// The database, table, transaction and time of the change.
    pub source: serde_json::Value,
    /// When the connector read it, in ms since 1970.
    pub ts_ms: Option<i64>,
}

/// The `op` of a [`ChangeEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Operation {
    /// A row was inserted.
    #[serde(rename = "c")]
    Create,
    /// A snapshot has read a row.
    #[serde(rename = "r")]
    Read,
    /// A row was updated.
    #[serde(rename = "u")]
    Update,
    /// A row was deleted.
    #[serde(rename = "d")]
    Delete,
    /// The table was truncated.
    #[serde(rename = "t")]
    Truncate,
}

#[derive(Deserialize)]
struct Change<'a> {
    op: Operation,
    #[serde(borrow)]
    after: Option<&'a RawValue>,
}

/// The placeholder that a CDC source writes for a large value that an update did not change: as a string, as bytes, and
/// as an array of integers.
const UNAVAILABLE: [&str; 3] = [
    "\"__debezium_unavailable_value\"",
    "\"X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==\"",
    "[95,95,100,101,98,101,122,105,117,109,95,117,110,97,118,97,105,108,97,98,108,101,95,118,97,108,117,101]",
];
/// Levada's sources set this header if an unavailable value's type can't hold the placeholder, so that the value
/// appears as null or empty.
const UNAVAILABLE_HEADER: &str = "__levada.unavailable";

fn incomplete() -> FormatError {
    FormatError::invalid(
        "the update lacks a large column that it did not change; set REPLICA IDENTITY FULL on the table, or exclude the column",
    )
}

/// Rejects an event whose headers mark its row as incomplete.
pub(super) fn check_complete(headers: &Headers) -> Result<(), FormatError> {
    if headers.last(UNAVAILABLE_HEADER).is_some() { Err(incomplete()) } else { Ok(()) }
}

/// When the database committed a change, in ms since 1970.
pub(super) fn commit_time(event: &[u8]) -> Option<i64> {
    #[derive(Deserialize)]
    struct Event {
        source: Source,
    }
    #[derive(Deserialize)]
    struct Source {
        ts_ms: i64,
    }
    serde_json::from_slice::<Event>(event).ok().map(|event| event.source.ts_ms)
}

/// The row after the event; `None` for a deletion.
pub(super) fn row_after(event: &[u8]) -> Result<Option<&[u8]>, FormatError> {
    let other = |error| {
        FormatError::Invalid(format!(
            "it is not a change event ({error}); read flattened rows with `Consumed::topic(..).with_format(..)`"
        ))
    };
    match serde_json::from_slice(event).map_err(other)? {
        Change { op: Operation::Delete, .. } => Ok(None),
        Change { after: Some(row), .. } if UNAVAILABLE.iter().any(|text| row.get().contains(*text)) => {
            Err(incomplete())
        }
        Change { after: Some(row), .. } => Ok(Some(row.get().as_bytes())),
        Change { op, .. } => {
            Err(FormatError::Invalid(format!("a change event of the kind {op:?} has no row for a table")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::{Engine, prelude::BASE64_STANDARD};
    use serde_json::json;

    #[test]
    fn an_unavailable_value_of_any_type_is_an_error() {
        let text = "__debezium_unavailable_value";
        for value in [json!(text), json!(BASE64_STANDARD.encode(text)), json!(text.as_bytes())] {
            let event = json!({"op": "u", "after": {"large": value}}).to_string();
            assert_eq!(row_after(event.as_bytes()), Err(incomplete()));
        }
        assert_eq!(check_complete(&Headers::new().with(UNAVAILABLE_HEADER, "[\"large\"]")), Err(incomplete()));
    }
}
