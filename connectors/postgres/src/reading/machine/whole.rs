//! Tables that are read whole, by the first snapshot or a blocking one. Several tables may be read at a time.
//!
//! A table is read in ranges of pages, and an offset follows each range, so that an interrupted read goes on behind the last one.
//! The second try sees a later state of the table than the first. The stream brings every change since the first try began, so
//! each row's last event is still its last state. A row that has moved into pages that were read already is read again.

use super::{
    capture::Capture,
    now::WallTime,
    planner::Planner,
    tables::{PageCursor, TableState},
};
use crate::{
    catalog::{TableId, TableInfo},
    error::Result,
    event::{Emitter, Moment, SnapshotMark},
    offset::Covered,
    table::Table,
};
use levada_connector_api::{Bytes, SourceRecord};
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// Pages of a range: 64 MiB.
const RANGE_PAGES: u64 = 8192;
/// The server reads ranges of pages fast since this version.
const RANGE_VERSION: u32 = 140_000;

/// A table to be read, and which of its rows.
pub struct TablePlan {
    /// The table in the catalog.
    pub info: TableInfo,
    /// How its rows are decoded.
    pub table: Table,
    /// A signal's filter: a condition on the rows, or a query in the table's place.
    pub filter: Option<String>,
    /// The query that is read in the table's place: the signal's, or that of the configuration.
    pub query: Option<String>,
}

impl TablePlan {
    /// The plan of a table with a signal's filter.
    pub fn new(info: TableInfo, table: Table, filter: Option<String>, planner: &Planner) -> Self {
        let query = filter.as_deref().filter(|filter| is_query(filter)).or_else(|| planner.override_of(&info.id));
        Self { query: query.map(str::to_owned), info, table, filter }
    }

    /// The signal's filter, if it is a condition.
    pub fn condition(&self) -> Option<&str> {
        self.filter.as_deref().filter(|filter| !is_query(filter))
    }
}

/// Whether a signal's filter is a query of its own, as Debezium allows for blocking snapshots.
fn is_query(filter: &str) -> bool {
    let word = filter.split_whitespace().next().unwrap_or_default();
    word.eq_ignore_ascii_case("select") || word.eq_ignore_ascii_case("with")
}

/// The rows of a table that the shell has to read next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Range {
    /// The rows before a page that transactions from `xmin` on have written.
    Moved {
        /// First page that the earlier try has not read.
        before_page: u64,
        /// The oldest transaction whose end that try did not see.
        xmin: u64,
    },
    /// The rows of these pages.
    Pages {
        /// First page.
        from: u64,
        /// First page that is not read; `None` reads to the table's end.
        to: Option<u64>,
    },
}

/// A row that is held back: its mark depends on whether another row follows.
struct HeldRow {
    record: SourceRecord,
    first_in_table: bool,
}

/// One table while it is read.
pub struct TableRead {
    plan: Arc<TablePlan>,
    name: String,
    moment: Moment,
    cursor: PageCursor,
    in_ranges: bool,
    range: Option<Range>,
    held: Option<HeldRow>,
    has_rows: bool,
}

impl TableRead {
    /// What to read next; `None` when the table is read.
    pub fn range(&self) -> Option<Range> {
        self.range
    }

    fn pages(&self) -> Range {
        let end = self.cursor.page + RANGE_PAGES;
        Range::Pages { from: self.cursor.page, to: (self.in_ranges && end < self.plan.info.pages).then_some(end) }
    }
}

/// What the tables of one read share.
pub struct WholeRead {
    moment: Moment,
    xmin: u64,
    version: u32,
    /// Whether a row was put into the batch.
    has_rows: bool,
    /// The table that ended last, and its last row, which may be the last of all.
    ended: Option<(String, HeldRow)>,
}

impl WholeRead {
    /// The numbers of the tables that still have to be read, with their filters.
    ///
    /// The configuration may have changed since an interrupted first snapshot began. A table of which it no longer reads all rows
    /// is not covered any more, so that the table's changes come.
    pub fn choose(capture: &mut Capture, captured: &[(u32, TableId)]) -> Vec<(u32, Option<String>)> {
        let Capture { config, ledger, planner, .. } = capture;
        let chosen = ledger.tables.choose_whole(captured, config.snapshot.includes());
        if ledger.is_in_snapshot()
            && let Some(covered) = &mut ledger.covered
        {
            let finished: HashSet<_> = ledger.tables.whole_finished().collect();
            let to_read: HashSet<_> = chosen.iter().map(|(oid, _)| *oid).collect();
            let all_rows = captured.iter().filter(|(oid, id)| {
                finished.contains(id.to_string().as_str())
                    || (to_read.contains(oid) && planner.override_of(id).is_none())
            });
            covered.tables =
                Arc::new(all_rows.map(|(oid, _)| *oid).filter(|oid| covered.tables.contains(oid)).collect());
        }
        chosen
    }

    /// Pairs the catalog's view of the chosen tables with their filters, in the order in which they are read.
    pub fn order(
        capture: &Capture,
        chosen: Vec<(u32, Option<String>)>,
        infos: Vec<TableInfo>,
    ) -> Vec<(TableInfo, Option<String>)> {
        let mut filters: HashMap<_, _> = chosen.into_iter().collect();
        let with_filter = |info: TableInfo| {
            let filter = filters.remove(&info.oid).flatten();
            (info, filter)
        };
        let mut tables: Vec<_> = infos.into_iter().map(with_filter).collect();
        capture.config.snapshot.put_in_order(&mut tables, |(info, _)| info.rows);
        tables
    }

    /// Which changes of an older slot a first snapshot has already: those that its database `snapshot` sees, up to `until`. A table
    /// of which only some rows are read does not count, because the changes of its other rows must come.
    pub fn covered(capture: &Capture, tables: &[(TableInfo, Option<String>)], snapshot: String, until: u64) -> Covered {
        let all_rows =
            tables.iter().filter(|(info, filter)| filter.is_none() && capture.planner.override_of(&info.id).is_none());
        Covered { snapshot, until, tables: Arc::new(all_rows.map(|(info, _)| info.oid).collect()) }
    }

    /// A read as of `moment` on a server of this `version`. `xmin` is the oldest transaction whose end it may not see.
    pub fn new(moment: Moment, xmin: u64, version: u32) -> Self {
        Self { moment, xmin, version, has_rows: false, ended: None }
    }

    /// Begins a table, behind the pages that an earlier try has read if they still hold the same rows.
    pub fn begin_table(&self, capture: &mut Capture, plan: Arc<TablePlan>, time: WallTime) -> TableRead {
        let (name, file) = (plan.info.id.to_string(), plan.info.file);
        // The rows of a query have no pages.
        let stored = capture.ledger.tables.page_cursor(&name).filter(|at| at.file == file && plan.query.is_none());
        let cursor = stored.unwrap_or(PageCursor { file, page: 0, xmin: self.xmin });
        capture.ledger.tables.set_whole(&name, TableState::ReadWhole(cursor));
        let mut read = TableRead {
            name,
            moment: Moment { micros: time.micros(), ..self.moment.clone() },
            cursor,
            in_ranges: self.version >= RANGE_VERSION && plan.info.kind == b'r' && plan.query.is_none(),
            plan,
            range: None,
            held: None,
            has_rows: false,
        };
        let moved = Range::Moved { before_page: cursor.page, xmin: cursor.xmin };
        read.range = Some(if cursor.page > 0 { moved } else { read.pages() });
        read
    }

    /// Takes a line of COPY.
    pub fn row(&mut self, capture: &mut Capture, read: &mut TableRead, line: &Bytes, time: WallTime) -> Result<()> {
        let row = match read.plan.table.decode_line(line) {
            Ok(row) => row,
            Err(error) => return capture.output.bad_row(&error),
        };
        capture.output.emitter.set_time(time.0);
        let record = capture.output.emitter.read(&read.plan.table, row, &read.moment);
        self.release_ended(capture);
        if let Some(held) = read.held.replace(HeldRow { record, first_in_table: !read.has_rows }) {
            self.push(capture, held, false);
        }
        read.has_rows = true;
        capture.output.batch.grow(line.len() + 1024);
        Ok(())
    }

    /// The range is read. Says whether an offset has to be delivered now.
    pub fn end_range(&mut self, capture: &mut Capture, read: &mut TableRead) -> bool {
        match read.range.take() {
            None => false,
            Some(Range::Moved { .. }) => {
                read.range = Some(read.pages());
                false
            }
            Some(Range::Pages { to: Some(end), .. }) => {
                // The offset says that these pages are read, so their last row has to go before it.
                if let Some(held) = read.held.take() {
                    self.push(capture, held, false);
                }
                read.cursor.page = end;
                read.range = Some(read.pages());
                capture.ledger.tables.set_whole(&read.name, TableState::ReadWhole(read.cursor));
                true
            }
            Some(Range::Pages { to: None, .. }) => match read.held.take() {
                None => {
                    capture.ledger.tables.set_whole(&read.name, TableState::Streamed);
                    true
                }
                Some(held) => {
                    self.release_ended(capture);
                    self.ended = Some((read.name.clone(), held));
                    false
                }
            },
        }
    }

    /// All tables are read: the row that is held back is the last.
    pub fn end(self, capture: &mut Capture) {
        if let Some((name, mut held)) = self.ended {
            Emitter::mark(&mut held.record, SnapshotMark::Last);
            capture.output.batch.records.push(held.record);
            capture.ledger.tables.set_whole(&name, TableState::Streamed);
        }
    }

    /// Another row has come, so the row that ended a table was not the last of all.
    fn release_ended(&mut self, capture: &mut Capture) {
        if let Some((name, held)) = self.ended.take() {
            self.push(capture, held, true);
            capture.ledger.tables.set_whole(&name, TableState::Streamed);
        }
    }

    fn push(&mut self, capture: &mut Capture, mut held: HeldRow, last_in_table: bool) {
        if let Some(mark) = mark(!self.has_rows, held.first_in_table, last_in_table) {
            Emitter::mark(&mut held.record, mark);
        }
        self.has_rows = true;
        capture.output.batch.records.push(held.record);
    }
}

/// The mark of a row, unless the row is in the middle of its table.
fn mark(first: bool, first_in_table: bool, last_in_table: bool) -> Option<SnapshotMark> {
    match (first, last_in_table, first_in_table) {
        (true, ..) => Some(SnapshotMark::First),
        (_, true, _) => Some(SnapshotMark::LastInTable),
        (_, _, true) => Some(SnapshotMark::FirstInTable),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_one_mark() {
        assert_eq!(mark(true, true, true), Some(SnapshotMark::First));
        assert_eq!(mark(false, true, true), Some(SnapshotMark::LastInTable));
        assert_eq!(mark(false, true, false), Some(SnapshotMark::FirstInTable));
        assert_eq!(mark(false, false, false), None);
    }
}
