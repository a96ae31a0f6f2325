//! The values of one packed record.

use crate::{Bytes, Str, Value};
use std::ops::Range;

/// A borrowed value of a [`Row`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Cell<'a> {
    /// A string.
    Text(&'a str),
    /// Raw bytes.
    Bytes(&'a [u8]),
    /// A value of any other type, or null.
    Value(&'a Value),
}

impl Cell<'_> {
    /// A copy of the value.
    pub fn to_value(self) -> Value {
        match self {
            Self::Text(text) => Value::string(text),
            Self::Bytes(bytes) => Value::Bytes(Bytes::copy_from_slice(bytes)),
            Self::Value(value) => value.clone(),
        }
    }

    /// Whether this is null.
    #[inline]
    pub fn is_null(self) -> bool {
        matches!(self, Self::Value(Value::Null))
    }
}

#[derive(Clone, Debug)]
enum Stored {
    /// A range of the row's data that is valid UTF-8.
    Text(Range<usize>),
    Bytes(Range<usize>),
    Value(Value),
}

/// A flat list of values. Strings and bytes that are copied in share one buffer, so they need no allocation or reference
/// count of their own. Add a large one as a [`Value`] instead, which is not copied.
#[derive(Clone, Debug, Default)]
pub struct Row {
    cells: Vec<Stored>,
    /// It only grows, so the ranges of `cells` stay valid.
    data: Vec<u8>,
}

impl Row {
    /// An empty row with capacity for this many cells, and bytes of copied values.
    #[inline]
    pub fn with_capacity(cells: usize, bytes: usize) -> Self {
        Self { cells: Vec::with_capacity(cells), data: Vec::with_capacity(bytes) }
    }

    /// The number of cells.
    #[inline]
    pub fn len(&self) -> usize {
        self.cells.len()
    }

    /// Whether there are no cells.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.cells.is_empty()
    }

    /// Adds a value.
    #[inline]
    pub fn push(&mut self, value: Value) {
        self.cells.push(Stored::Value(value));
    }

    /// Adds a copy of a string.
    #[inline]
    pub fn push_text(&mut self, text: &str) {
        let range = self.copy(text.as_bytes());
        self.cells.push(Stored::Text(range));
    }

    /// Adds a copy of `text` as a string. Returns false, and adds nothing, unless it is valid UTF-8.
    #[inline]
    #[must_use]
    pub fn push_utf8(&mut self, text: &[u8]) -> bool {
        let is_valid = crate::text::is_utf8(text);
        if is_valid {
            let range = self.copy(text);
            self.cells.push(Stored::Text(range));
        }
        is_valid
    }

    /// Adds a copy of raw bytes.
    #[inline]
    pub fn push_bytes(&mut self, bytes: &[u8]) {
        let range = self.copy(bytes);
        self.cells.push(Stored::Bytes(range));
    }

    #[inline]
    fn copy(&mut self, bytes: &[u8]) -> Range<usize> {
        let start = self.data.len();
        self.data.extend_from_slice(bytes);
        start..self.data.len()
    }

    /// Adds the cells of `other`.
    pub fn append(&mut self, other: Self) {
        let base = self.copy(&other.data).start;
        let moved = |range: Range<usize>| base + range.start..base + range.end;
        self.cells.extend(other.cells.into_iter().map(|cell| match cell {
            Stored::Text(range) => Stored::Text(moved(range)),
            Stored::Bytes(range) => Stored::Bytes(moved(range)),
            value @ Stored::Value(_) => value,
        }));
    }

    /// Replaces the value of a cell, if the row has it.
    pub fn set(&mut self, index: usize, value: Value) {
        if let Some(cell) = self.cells.get_mut(index) {
            *cell = Stored::Value(value);
        }
    }

    /// A cell. One that the row lacks is null.
    #[inline]
    pub fn get(&self, index: usize) -> Cell<'_> {
        let data = |range: &Range<usize>| self.data.get(range.clone()).unwrap_or_default();
        match self.cells.get(index) {
            // SAFETY: a `Stored::Text` is only created for a copy of valid UTF-8, and `data` is never overwritten.
            Some(Stored::Text(range)) => Cell::Text(unsafe { std::str::from_utf8_unchecked(data(range)) }),
            Some(Stored::Bytes(range)) => Cell::Bytes(data(range)),
            Some(Stored::Value(Value::String(text))) => Cell::Text(text),
            Some(Stored::Value(Value::Bytes(bytes))) => Cell::Bytes(bytes),
            Some(Stored::Value(value)) => Cell::Value(value),
            None => Cell::Value(&Value::Null),
        }
    }

    /// The value of a cell. One that the row lacks is null.
    pub fn value(&self, index: usize) -> Value {
        match self.cells.get(index) {
            Some(Stored::Value(value)) => value.clone(),
            _ => self.get(index).to_value(),
        }
    }

    /// Converts the row to a function like [`Self::value`], whose values share the row's buffer.
    pub(super) fn into_values(self) -> impl Fn(usize) -> Value {
        let (cells, data) = (self.cells, Bytes::from(self.data));
        move |index| match cells.get(index) {
            Some(Stored::Text(range)) => Value::String(Str::from_utf8(data.slice(range.clone())).unwrap_or_default()),
            Some(Stored::Bytes(range)) => Value::Bytes(data.slice(range.clone())),
            Some(Stored::Value(value)) => value.clone(),
            None => Value::Null,
        }
    }
}

impl PartialEq for Row {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && (0..self.len()).all(|index| self.get(index) == other.get(index))
    }
}

impl Extend<Value> for Row {
    #[inline]
    fn extend<I: IntoIterator<Item = Value>>(&mut self, values: I) {
        self.cells.extend(values.into_iter().map(Stored::Value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_and_shared_values_are_equal_also_after_an_append() {
        let values = [Value::string("é"), Value::Int8(1), Value::Bytes(vec![0xff].into()), Value::string("b")];
        let (mut shared, mut copied, mut rest) = (Row::default(), Row::default(), Row::default());
        shared.extend(values.clone());
        copied.push_text("é");
        copied.push(Value::Int8(1));
        rest.push_bytes(&[0xff]);
        assert!(!rest.push_utf8(&[0xff]) && rest.push_utf8(b"b"));
        copied.append(rest);
        assert_eq!(copied, shared);
        assert!(copied.get(4).is_null());
        assert_eq!([0, 1, 2, 3].map(|index| copied.value(index)), values);
        assert_eq!([0, 1, 2, 3].map(copied.clone().into_values()), values);
        copied.set(3, Value::Null);
        assert_ne!(copied, shared);
    }
}
