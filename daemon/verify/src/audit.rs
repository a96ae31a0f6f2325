//! The limits of a run that an audit has started, and the part of a large table that it compares.

use levada_connector_api::verify::{Cell, KeyRange, Row, ScanOptions, Usage};

/// A table without a key is read in one statement, which has to be short.
pub(crate) const MAX_KEYLESS_ROWS: u64 = 20_000;

/// How an audit compares one table.
#[derive(Clone, Copy, Debug)]
pub struct Audit {
    /// The share of the time in which the run may work.
    pub share: f64,
    /// The key at which its range begins. `None` for the start of the table.
    pub start: Option<i64>,
    /// The most missing and different rows that it may repair.
    pub max_writes: u64,
    /// The rows of a range.
    pub range_rows: u64,
    /// The most rows of a table that has no ranges.
    pub max_rows: u64,
    /// The most that one scan may read from the target's store.
    pub max_usage: Usage,
}

impl Audit {
    pub(crate) fn options(&self, range: Option<KeyRange>) -> ScanOptions {
        ScanOptions { is_background: true, range, max_usage: Some(self.max_usage), tables: None }
    }
}

/// What such a run has covered and cost.
#[derive(Clone, Copy, Debug, Default)]
pub struct Audited {
    /// The key at which the next range begins. `None` at the end of the table.
    pub end: Option<i64>,
    /// Whether a scan has determined `end`. All later scans of the run keep to it.
    pub(crate) has_range: bool,
    /// What it has read from the target's store.
    pub usage: Usage,
    /// Whether the table is too large for the limits.
    pub is_out_of_reach: bool,
}

/// The range of a table that a run compares.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slice {
    /// The index of the integer key column in the source's rows.
    pub source_column: usize,
    /// The same in the target's rows.
    pub target_column: usize,
    /// The index of the target table.
    pub table: usize,
    pub start: Option<i64>,
    pub end: Option<i64>,
}

impl Slice {
    /// Whether the run compares this row of a target table.
    pub(crate) fn contains(&self, table: usize, row: &Row) -> bool {
        let key = integer(row.get(self.target_column));
        table != self.table || (self.start.is_none_or(|start| key >= start) && self.end.is_none_or(|end| key < end))
    }

    pub(crate) fn range(&self, column: &str) -> KeyRange {
        KeyRange { column: column.to_owned(), start: self.start, end: self.end }
    }
}

/// Finds the end of a range while the source's rows pass in the order of their keys.
pub(crate) struct Cutter {
    column: usize,
    rows_left: u64,
    last_key: Option<i64>,
    /// Set once the scan has to end.
    pub end: Option<i64>,
}

impl Cutter {
    pub(crate) fn new(column: usize, rows: u64) -> Self {
        Self { column, rows_left: rows.max(1), last_key: None, end: None }
    }

    /// Whether a row is the first of the next range. Rows with the same value, as in a compound key, stay together.
    pub(crate) fn ends_before(&mut self, row: &Row) -> bool {
        let key = integer(row.get(self.column));
        if self.rows_left == 0 && self.last_key != Some(key) {
            self.end = Some(key);
            return true;
        }

        self.rows_left = self.rows_left.saturating_sub(1);
        self.last_key = Some(key);
        false
    }
}

/// Any other value, such as a large unsigned one, belongs to the last range.
fn integer(cell: Cell<'_>) -> i64 {
    let Cell::Text(text) = cell else { return i64::MAX };
    let whole = text.split(|byte| *byte == b'.').next().unwrap_or_default();

    str::from_utf8(whole).ok().and_then(|whole| whole.parse().ok()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(key: &str) -> Row {
        let mut row = Row::default();
        row.push(Cell::Text(key.as_bytes()));
        row
    }

    #[test]
    fn each_row_is_in_exactly_one_range() {
        let keys = ["-7", "-7", "-7", "0", "3.0", "4", "4", "900", "9223372036854775807", "18446744073709551615"];

        let mut sizes = Vec::new();
        let mut slice = Slice { source_column: 0, target_column: 0, table: 0, start: None, end: None };
        loop {
            let mut cutter = Cutter::new(0, 2);
            let remaining = keys.into_iter().map(row).filter(|row| slice.contains(0, row));
            let read = remaining.take_while(|row| !cutter.ends_before(row)).count();

            let cut = Slice { end: cutter.end, ..slice };
            assert_eq!(keys.into_iter().filter(|key| cut.contains(0, &row(key))).count(), read);
            sizes.push(read);

            slice.start = cutter.end;
            if cutter.end.is_none() {
                break;
            }
        }
        assert_eq!(sizes, [3, 2, 2, 3]);
    }
}
