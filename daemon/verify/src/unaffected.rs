//! Leaves out the range of a table that a change has not affected, such as the partitions that remain after a drop.
//!
//! A run then compares the rows before and after that range. Its column is part of the key, so no row moves in or out.
//! A range only narrows the search: the source reads each differing key again, and sends a delete only if it lacks the row.

use crate::{
    feed::{Feed, SharedSource, Sink},
    meaning::epoch_nanos,
    tables::Tables,
};
use levada_connector_api::{
    Result,
    verify::{Cell, KeyRange, Kind, Layout, LoggedChange, Row, ScanOptions},
};
use std::collections::BTreeMap;

/// The ranges that a run leaves out, by the index of their target table.
#[derive(Default)]
pub(crate) struct Unaffected(BTreeMap<usize, Range>);

/// The range of one table.
struct Range {
    feed: usize,
    /// Its bounds, with the name of the source's column.
    bounds: KeyRange,
    /// The index of that column in the target's rows.
    column: usize,
    /// Whether the bounds are microseconds since 1970, and not integers.
    is_time: bool,
}

/// The scans that read the compared rows of one source table.
pub(crate) struct SourceScans {
    /// `None` if one scan reads all rows.
    sides: Option<Vec<KeyRange>>,
    options: ScanOptions,
}

impl Unaffected {
    /// Those of the `requested` ranges whose column arrives unchanged in the key of one target table. Any other table is
    /// compared in full.
    pub(crate) fn find(requested: &BTreeMap<String, KeyRange>, feeds: &[Feed], tables: &mut Tables) -> Self {
        let ranges: BTreeMap<_, _> =
            requested.iter().filter_map(|(name, bounds)| Range::find(name, bounds, feeds, tables)).collect();

        for table in ranges.keys() {
            tables.all[*table].report.is_partial = true;
        }
        Self(ranges)
    }

    /// Whether the run leaves out this row of a target table.
    pub(crate) fn contains(&self, table: usize, row: &Row) -> bool {
        self.0.get(&table).is_some_and(|range| range.has(&range.bounds, row))
    }

    /// The scans of a feed, whose source otherwise reads with these `options`.
    pub(crate) fn source_scans(&self, feed: usize, options: ScanOptions) -> SourceScans {
        let range = self.0.values().find(|range| range.feed == feed);
        SourceScans { sides: range.map(|range| sides(&range.bounds, &range.bounds.column)), options }
    }

    /// Scans the changes of a target table. They may include those that the run leaves out.
    pub(crate) fn scan_changes(
        &self,
        sink: &mut Sink<'_>,
        table: usize,
        layout: &Layout,
        page_rows: usize,
        each: &mut dyn FnMut(i64, LoggedChange<'_>) -> Result<()>,
    ) -> Result<()> {
        // A history can skip nothing, because its truncations concern every range.
        let target = &mut sink.target;
        let Some(range) = self.0.get(&table).filter(|_| target.keeps_current_rows()) else {
            return target.scan_changes(layout, page_rows, each);
        };

        let scanned = sides(&range.bounds, &layout.columns[range.column].name).iter().try_for_each(|side| {
            target.set_options(&ScanOptions { range: Some(side.clone()), ..ScanOptions::default() })?;

            // A file may have rows of both sides, and a row that is passed twice counts as duplicated.
            target.scan_changes(layout, page_rows, &mut |position, change| match change {
                LoggedChange::Write(row) if !range.has(side, row) => Ok(()),
                _ => each(position, change),
            })
        });
        scanned.and(target.set_options(&ScanOptions::default()))
    }
}

impl SourceScans {
    /// Calls `scan` once for each.
    pub(crate) fn run(self, source: &SharedSource, mut scan: impl FnMut() -> Result<()>) -> Result<()> {
        let Some(sides) = self.sides else { return scan() };

        let scanned = sides.into_iter().try_for_each(|side| {
            source.lock().check.set_options(&ScanOptions { range: Some(side), ..self.options.clone() })?;
            scan()
        });
        scanned.and(source.lock().check.set_options(&self.options))
    }
}

impl Range {
    /// The index of the target table of the source table with this `name`, and its range.
    fn find(name: &str, bounds: &KeyRange, feeds: &[Feed], tables: &Tables) -> Option<(usize, Self)> {
        let (feed, source) = only(feeds.iter().enumerate().filter(|(_, feed)| feed.table.name == name))?;
        let (index, table) = only(tables.all.iter().enumerate().filter(|(_, table)| table.feeds.contains(&feed)))?;
        if !source.is_direct || table.feeds.len() != 1 {
            return None;
        }

        let origin = source.table.columns.iter().position(|column| column.name == bounds.column)?;
        let column =
            (0..table.layout.key_columns).find(|column| source.origin(&table.layout, *column) == Some(origin))?;
        let is_time = match (&source.table.columns[origin].kind, &table.layout.columns[column].kind) {
            (Kind::Number, Kind::Number) => false,
            (Kind::Timestamp, Kind::Timestamp) => true,
            _ => return None,
        };

        Some((index, Self { feed, bounds: bounds.clone(), column, is_time }))
    }

    /// Whether a row of the target lies within these bounds of its column.
    fn has(&self, bounds: &KeyRange, row: &Row) -> bool {
        let value = value(row.get(self.column), self.is_time);
        bounds.overlaps(value, value)
    }
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    let first = items.next()?;
    items.next().is_none().then_some(first)
}

/// The ranges before and after `bounds`, of the column with this name.
fn sides(bounds: &KeyRange, column: &str) -> Vec<KeyRange> {
    let before = bounds.start.map(|start| KeyRange { column: column.to_owned(), start: None, end: Some(start) });
    let after = bounds.end.map(|end| KeyRange { column: column.to_owned(), start: Some(end), end: None });
    before.into_iter().chain(after).collect()
}

/// A cell as a number that bounds can be compared with. Any other value, such as `infinity`, lies at the end with its sign.
fn value(cell: Cell<'_>, is_time: bool) -> i64 {
    let Cell::Text(text) = cell else { return i64::MAX };

    let number = if is_time {
        epoch_nanos(text).and_then(|nanos| nanos.div_euclid(1000).try_into().ok())
    } else {
        str::from_utf8(text).ok().and_then(|text| text.parse().ok())
    };
    number.unwrap_or(if text.starts_with(b"-") { i64::MIN } else { i64::MAX })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_lies_in_the_range_or_on_one_side_of_it() {
        const DAY: i64 = 86_400_000_000;
        let bounds = KeyRange { column: "at".to_owned(), start: Some(DAY), end: Some(3 * DAY) };
        let mut ranges = sides(&bounds, "at");
        ranges.insert(1, bounds);

        for (text, is_time, expected) in [
            ("-infinity", true, 0),
            ("0044-03-15 BC", true, 0),
            ("1970-01-01 23:59:59.999999+00", true, 0),
            ("1970-01-02", true, 1),
            ("1970-01-04 00:59:59+01", true, 1),
            ("1970-01-04T00:00:00Z", true, 2),
            ("infinity", true, 2),
            ("-7", false, 0),
            ("86400000000", false, 1),
        ] {
            let value = value(Cell::Text(text.as_bytes()), is_time);
            let places: Vec<_> = (0..3).filter(|place| ranges[*place].overlaps(value, value)).collect();
            assert_eq!(places, [expected], "{text}");
        }
    }
}
