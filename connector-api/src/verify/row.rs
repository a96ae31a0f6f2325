//! Rows as text, and the kinds that say how to compare that text.

use serde::{Deserialize, Serialize};

/// How a column's values are written as text, and which of them are equal. Text that does not have the form of its kind is
/// compared byte by byte.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Kind {
    /// A string.
    Text,
    /// A string whose trailing spaces have no meaning.
    PaddedText,
    /// A decimal number, with or without an exponent.
    Number,
    /// A single-precision number.
    Float32,
    /// A double-precision number.
    Float64,
    /// `t`, `true` or `1`, and `f`, `false` or `0`.
    Boolean,
    /// `\x` and two lower-case hexadecimal digits for each byte.
    Bytes,
    /// A date, with an optional time and UTC offset, in ISO 8601 or in SQL's form.
    Timestamp,
    /// Like `Timestamp`, in a column to which the sink writes the local time of a configured zone.
    LocalTimestamp,
    /// A time of day: `10:00:00.5`.
    Time,
    /// A duration: `1 year 2 mons 3 days 04:05:06`.
    Interval,
    /// A JSON document.
    Json,
    /// A type of this name, whose values have exactly one form.
    Other(String),
    /// An array with elements of this kind, as an SQL literal: `{a,"b c",NULL}`.
    Array(Box<Kind>),
}

/// A column of a source or target table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Column {
    /// Its name.
    pub name: String,
    /// The form of its values.
    pub kind: Kind,
    /// Whether a target computes its values, so that the sink does not write them.
    #[serde(default)]
    pub is_generated: bool,
}

impl Column {
    /// Creates a column.
    pub fn new(name: impl Into<String>, kind: Kind) -> Self {
        Self { name: name.into(), kind, is_generated: false }
    }
}

/// One value of a [`Row`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cell<'a> {
    /// Null.
    Null,
    /// A value in the form of its column's [`Kind`].
    Text(&'a [u8]),
    /// The event omits the value, and the column keeps the one that it has.
    Unchanged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Slot {
    Null,
    Text(usize, usize),
    Unchanged,
}

/// The values of a row, in one buffer.
#[derive(Clone, Debug, Default)]
pub struct Row {
    bytes: Vec<u8>,
    slots: Vec<Slot>,
}

impl Row {
    /// An empty row with room for this many cells and bytes.
    #[inline]
    pub fn with_capacity(cells: usize, bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes), slots: Vec::with_capacity(cells) }
    }

    /// Appends a cell.
    #[inline]
    pub fn push(&mut self, cell: Cell<'_>) {
        let slot = self.store(cell);
        self.slots.push(slot);
    }

    /// Replaces the cell at `index`, if there is one.
    pub fn set(&mut self, index: usize, cell: Cell<'_>) {
        let stored = self.store(cell);
        if let Some(slot) = self.slots.get_mut(index) {
            *slot = stored;
        }
    }

    #[inline]
    fn store(&mut self, cell: Cell<'_>) -> Slot {
        match cell {
            Cell::Null => Slot::Null,
            Cell::Unchanged => Slot::Unchanged,
            Cell::Text(text) => {
                self.bytes.extend_from_slice(text);
                Slot::Text(self.bytes.len() - text.len(), self.bytes.len())
            }
        }
    }

    /// The cell at `index`; null beyond the row's end.
    #[inline]
    pub fn get(&self, index: usize) -> Cell<'_> {
        match self.slots.get(index) {
            Some(Slot::Text(start, end)) => Cell::Text(self.bytes.get(*start..*end).unwrap_or_default()),
            Some(Slot::Unchanged) => Cell::Unchanged,
            Some(Slot::Null) | None => Cell::Null,
        }
    }

    /// The cell at `index` as a string, unless it has no value.
    pub fn text(&self, index: usize) -> Option<String> {
        if let Cell::Text(text) = self.get(index) { Some(String::from_utf8_lossy(text).into_owned()) } else { None }
    }

    #[inline]
    pub(crate) fn cell_count(&self) -> usize {
        self.slots.len()
    }

    /// The size of the values.
    #[inline]
    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Removes all cells, and keeps the buffer.
    #[inline]
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.slots.clear();
    }
}
