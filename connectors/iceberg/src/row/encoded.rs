//! The row of one record while it is converted.

use super::codec;
use levada_connector_api::Value;
use std::ops::Range;

/// The memory that a row keeps after an unusually large one.
const KEPT_BYTES: usize = 16 * 1024;

/// Encoded values, which are set in any order. The next record reuses the memory.
///
/// A row reaches the table's buffer only when it is complete, so a record that fails halfway leaves nothing there.
#[derive(Debug, Default)]
pub(crate) struct Row {
    bytes: Vec<u8>,
    /// The place of each column's value in `bytes`. It is empty for null.
    spans: Vec<Range<usize>>,
}

impl Row {
    /// Begins a row of `columns` nulls.
    #[inline]
    pub(super) fn reset(&mut self, columns: usize) {
        if self.bytes.len() < KEPT_BYTES {
            self.bytes.shrink_to(KEPT_BYTES);
        }

        self.bytes.clear();
        self.spans.clear();
        self.spans.resize(columns, 0..0);
    }

    /// Sets a column to the value that `put` appends, which must not be null.
    #[inline]
    pub(super) fn set<E>(&mut self, column: usize, put: impl FnOnce(&mut Vec<u8>) -> Result<(), E>) -> Result<(), E> {
        let start = self.bytes.len();
        put(&mut self.bytes)?;
        self.spans[column] = start..self.bytes.len();
        Ok(())
    }

    /// Sets a column to a value that is not null and already has the column's type.
    pub(super) fn set_value(&mut self, column: usize, value: &Value) {
        let start = self.bytes.len();
        codec::put_value(value.into(), &mut self.bytes);
        self.spans[column] = start..self.bytes.len();
    }

    #[inline]
    pub(super) fn is_null(&self, column: usize) -> bool {
        self.spans[column].is_empty()
    }

    /// A copy of a column's value.
    #[inline]
    pub(crate) fn value(&self, column: usize) -> Value {
        let span = self.spans.get(column).cloned().unwrap_or_default();
        codec::decode_value(&self.bytes[span]).unwrap_or_default()
    }

    /// A copy of all values.
    pub(crate) fn values(&self) -> Vec<Value> {
        (0..self.spans.len()).map(|column| self.value(column)).collect()
    }

    /// Appends the encoding of one column.
    pub(super) fn encode_column(&self, column: usize, out: &mut Vec<u8>) {
        if self.is_null(column) {
            codec::put_null(out);
        } else {
            out.extend_from_slice(&self.bytes[self.spans[column].clone()]);
        }
    }

    /// Appends the row as [`codec::encode`] does.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        codec::begin_row(self.spans.len(), out);

        // Most records have their fields in the order of the columns, so consecutive values are copied together.
        let mut run = 0..0;
        for span in &self.spans {
            if span.start == run.end && !span.is_empty() {
                run.end = span.end;
                continue;
            }

            out.extend_from_slice(&self.bytes[std::mem::replace(&mut run, span.clone())]);
            if span.is_empty() {
                codec::put_null(out);
            }
        }
        out.extend_from_slice(&self.bytes[run]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_may_be_set_in_any_order_or_not_at_all() {
        let values = [Value::string("a"), Value::Int64(-300), Value::Array(vec![Value::Null]), Value::Boolean(true)];
        let mut row = Row::default();

        // The digits of `order` name the columns that are set, some of them several times. A 4 names none.
        for order in 0..5_usize.pow(4) {
            let mut expected = vec![Value::Null; values.len()];
            row.reset(values.len());

            for column in (0..4).map(|digit| order / 5_usize.pow(digit) % 5).filter(|column| *column < 4) {
                row.set_value(column, &values[column]);
                expected[column] = values[column].clone();
            }

            assert_eq!(row.values(), expected);

            let mut encoded = Vec::new();
            row.encode(&mut encoded);
            assert_eq!(codec::decode(&encoded.into(), 0), Some(expected));
        }
    }
}
