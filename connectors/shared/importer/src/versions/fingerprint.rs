//! Summarizes the rows of a file in constant memory. Pure.
//!
//! The hashes are stored, so they must be the same in every release.

use fnv::FnvHasher;
use levada_connector_api::Value;
use levada_formats::typing::cells::{Cell, Origin};
use std::{collections::BTreeSet, hash::Hasher as _};

/// How many rows of a version are remembered. A new version that keeps a quarter of all rows has [`TELLING_ROWS`] of
/// these with a probability of 99 %.
pub(crate) const SAMPLE_ROWS: usize = 32;
/// Fewer rows may be in every export, such as a footer or an opening balance.
const TELLING_ROWS: usize = 3;

/// The hashes of one row.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RowHash {
    /// Ignores the order of the columns, empty cells and quotes, which change when a file is only saved again.
    values: u64,
    /// Differs whenever the row's record may differ.
    exact: u64,
}

impl RowHash {
    /// The hash of the column with this index and header, which may be empty.
    pub(crate) fn of_column(index: usize, header: &str) -> u64 {
        if header.is_empty() { index as u64 } else { hash(0, header.as_bytes()) }
    }

    /// The hashes of a table's row. Each cell comes with the [hash of its column](Self::of_column).
    pub(crate) fn of_cells<'a>(cells: impl Iterator<Item = (u64, Cell<'a>)>) -> Self {
        let mut row = Self::default();
        for (column, cell) in cells {
            let value = hash(column, cell.text.as_bytes());
            let origin = match cell.origin {
                Origin::Plain => 0,
                Origin::Quoted => 1,
                Origin::SheetNumber => 2,
                Origin::SheetText => 3,
            };

            row.exact = combine(row.exact, value ^ origin);
            if !cell.text.is_empty() {
                row.values = row.values.wrapping_add(value);
            }
        }
        row
    }

    /// The hashes of a record of JSON, Avro or Parquet.
    pub(crate) fn of_value(value: &Value) -> Self {
        let hash = hash_value(value);
        Self { values: hash, exact: hash }
    }
}

/// The readers limit the depth of a value (invariant 9).
fn hash_value(value: &Value) -> u64 {
    match value {
        Value::Null => 0,
        Value::Boolean(flag) => combine(1, u64::from(*flag)),
        Value::Int8(number) => hash_value(&Value::Int64((*number).into())),
        Value::Int16(number) => hash_value(&Value::Int64((*number).into())),
        Value::Int32(number) => hash_value(&Value::Int64((*number).into())),
        Value::Int64(number) => combine(2, number.cast_unsigned()),
        Value::Float32(number) => combine(3, f64::from(*number).to_bits()),
        Value::Float64(number) => combine(3, number.to_bits()),
        Value::String(text) => hash(4, text.as_bytes()),
        Value::Bytes(bytes) => hash(5, bytes),
        Value::Array(items) => items.iter().map(hash_value).fold(6, combine),
        Value::Map(members) => hash_members(members.iter().map(|(name, value)| (hash_value(name), value))),
        Value::Struct(row) => {
            hash_members(row.schema.fields.iter().map(|field| hash(4, field.name.as_bytes())).zip(&row.values))
        }
    }
}

fn hash_members<'a>(members: impl Iterator<Item = (u64, &'a Value)>) -> u64 {
    members.map(|(name, value)| combine(name, hash_value(value))).fold(7, u64::wrapping_add)
}

/// A hash of `bytes` that also depends on `seed`.
pub(crate) fn hash(seed: u64, bytes: &[u8]) -> u64 {
    let mut hasher = FnvHasher::default();
    hasher.write(bytes);
    combine(seed, hasher.finish())
}

/// A hash of two numbers in their order.
pub(crate) fn combine(first: u64, second: u64) -> u64 {
    mix(mix(first).wrapping_add(second))
}

/// SplitMix64's step. FNV alone spreads similar rows too little for sums and for a sample.
fn mix(number: u64) -> u64 {
    let number = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

/// What the rows so far show about a version, and about its relation to the previous one.
#[derive(Debug, Default)]
pub(crate) struct Fingerprint {
    pub(crate) rows: u64,
    /// A hash of all rows in their order.
    pub(crate) digest: u64,
    /// The lowest hashes of its rows, which are a random choice of them.
    pub(crate) sample: BTreeSet<u64>,
    /// The digest of as many rows as the previous version had.
    pub(crate) prefix_digest: Option<u64>,
    /// The rows of the previous version's sample that it has too.
    pub(crate) shared: BTreeSet<u64>,
    previous_rows: u64,
    previous_sample: Vec<u64>,
}

impl Fingerprint {
    pub(crate) fn after(previous_rows: u64, previous_sample: &[u64]) -> Self {
        Self { previous_rows, previous_sample: previous_sample.to_vec(), ..Self::default() }
    }

    /// Whether it has enough rows of the previous version to be a correction of it.
    pub(crate) fn is_related(&self) -> bool {
        self.shared.len() >= self.previous_sample.len().div_ceil(2).clamp(1, TELLING_ROWS)
    }

    pub(crate) fn add(&mut self, row: RowHash) {
        self.rows += 1;
        self.digest = combine(self.digest, row.exact);
        if self.rows == self.previous_rows {
            self.prefix_digest = Some(self.digest);
        }

        // 48 bits keep the stored sample short.
        let sampled = row.values >> 16;
        if self.previous_sample.binary_search(&sampled).is_ok() {
            self.shared.insert(sampled);
        }

        let is_low = self.sample.len() < SAMPLE_ROWS || self.sample.last().is_some_and(|highest| sampled < *highest);
        if is_low && self.sample.insert(sampled) && self.sample.len() > SAMPLE_ROWS {
            self.sample.pop_last();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(cells: &[(&'static str, &'static str)], origin: Origin) -> RowHash {
        let cells = cells.iter().enumerate();
        RowHash::of_cells(cells.map(|(index, (name, text))| (RowHash::of_column(index, name), Cell { text, origin })))
    }

    #[test]
    fn a_row_that_was_saved_again_is_shared_but_not_equal() {
        let first = row(&[("a", "1"), ("b", "2")], Origin::Plain);
        let saved = row(&[("b", "2"), ("a", "1"), ("c", "")], Origin::Quoted);

        assert_eq!(first.values, saved.values);
        assert_ne!(first.exact, saved.exact);
        assert_ne!(first.values, row(&[("a", "2"), ("b", "1")], Origin::Plain).values);
    }

    #[test]
    fn the_hashes_are_those_that_earlier_releases_have_stored() {
        let object = Value::Map(vec![(Value::string("a"), Value::Array(vec![Value::Int64(1), Value::Null]))]);

        assert_eq!(row(&[("a", "1")], Origin::Plain).exact, 0xc92_29f0_755a_03ad);
        assert_eq!(RowHash::of_value(&object).exact, 0x8fdd_f240_b002_0d52);
    }
}
