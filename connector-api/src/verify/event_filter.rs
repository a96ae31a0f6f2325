//! Which rows of a source's scan need their events. Building an event costs more than reading its row.

use super::{Cell, Row};
use serde::{Deserialize, Serialize};
use std::sync::OnceLock;

/// Selects all rows at first. The caller of a scan may narrow it once, from any thread, when it has seen the first rows.
#[derive(Debug, Default)]
pub struct EventFilter(OnceLock<Vec<(usize, Exception)>>);

/// The values of a column that a pipeline may rightly change, so that their rows need events. A null is never among them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Exception {
    /// The column has another form in the target.
    AnyValue,
    /// A JSON file has one null for both SQL and JSON.
    JsonNull,
    /// MySQL's dates with a zero for the month or the day.
    IncompleteDate,
}

impl Exception {
    /// Whether a cell has such a value.
    #[inline]
    pub fn applies_to(self, cell: Cell<'_>) -> bool {
        let Cell::Text(text) = cell else { return false };

        match self {
            Self::AnyValue => true,
            Self::JsonNull => text == b"null",
            Self::IncompleteDate => matches!(text.get(4..10), Some([b'-', b'0', b'0', ..] | [.., b'-', b'0', b'0'])),
        }
    }
}

impl EventFilter {
    /// From now on, selects only the rows with one of these exceptions, each given with the index of its column.
    pub fn narrow(&self, exceptions: &[(usize, Exception)]) {
        self.0.get_or_init(|| exceptions.to_vec());
    }

    /// The exceptions, once it has been narrowed.
    #[inline]
    pub(crate) fn exceptions(&self) -> Option<&[(usize, Exception)]> {
        self.0.get().map(Vec::as_slice)
    }

    /// Whether a row needs its event.
    #[inline]
    pub fn selects(&self, row: &Row) -> bool {
        let applies = |(column, exception): &(usize, Exception)| exception.applies_to(row.get(*column));
        self.exceptions().is_none_or(|exceptions| exceptions.iter().any(applies))
    }
}
