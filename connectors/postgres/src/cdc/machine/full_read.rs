//! Tables that are read in full, by the initial snapshot or a blocking one. Several tables may be read at a time.
//!
//! A table is read in page ranges, and an offset follows each range, so that an interrupted read resumes after the last
//! one. The second attempt sees a later state of the table than the first. The stream delivers every change since the
//! first attempt began, so each row's last event is still its final state. A row that has moved into pages that were
//! already read is read again.
//!
//! Each row is held back until the next one arrives, because the last row of a table and the last row of the snapshot
//! are marked. An offset that covers a row waits with that row.

use super::{
    capture::Capture,
    now::{Now, WallTime},
    output::Due,
    planner::Planner,
    tables::{PageCursor, TableState},
    timers::Timer,
};
use crate::{
    catalog::TableInfo,
    error::Result,
    event::{Emitter, Moment, SnapshotMark},
    table::Table,
};
use levada_connector_api::{Bytes, packed::PolledRecord};
use std::{collections::VecDeque, sync::Arc, time::Duration};

/// Pages of a range: 64 MiB.
const RANGE_PAGES: u64 = 8192;
/// The first server version that scans page ranges efficiently.
const RANGE_VERSION: u32 = 140_000;
/// The minimum interval between offsets at the end of a table. Each offset lists all finished tables, so an offset
/// after every small table would have quadratic cost.
const OFFSET_INTERVAL: Duration = Duration::from_secs(1);

/// A table to be read, and which of its rows.
#[derive(Debug)]
pub(crate) struct TablePlan {
    /// The table in the catalog.
    pub info: TableInfo,
    /// How its rows are decoded.
    pub table: Table,
    /// A signal's filter: a condition on the rows, or a query that replaces the table.
    pub filter: Option<String>,
    /// The query that replaces the table, from the signal or the configuration.
    pub query: Option<String>,
    /// Its estimated row count; 0 until the server is queried.
    pub estimate: u64,
}

impl TablePlan {
    /// The plan of a table with a signal's filter.
    pub(crate) fn new(info: TableInfo, table: Table, filter: Option<String>, planner: &Planner) -> Self {
        let query = filter.as_deref().filter(|filter| is_query(filter)).or_else(|| planner.override_of(&info.id));
        Self { query: query.map(str::to_owned), info, table, filter, estimate: 0 }
    }

    /// The signal's filter, if it is a condition.
    pub(crate) fn condition(&self) -> Option<&str> {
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
pub(crate) enum Range {
    /// The rows below `before_page` that were written by transactions from `xmin` on.
    Moved {
        /// The first page that the earlier attempt did not read.
        before_page: u64,
        /// The xmin of that attempt: the oldest transaction that was still running for it.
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
#[derive(Debug)]
struct HeldRow {
    record: PolledRecord,
    first_in_table: bool,
}

/// One table while it is read.
pub(crate) struct TableRead {
    /// What is read.
    pub plan: Arc<TablePlan>,
    name: String,
    moment: Moment,
    cursor: PageCursor,
    /// Whether the cursor already covers the held row. If so, the cursor is stored in the ledger only once that row is
    /// added to the batch.
    is_cursor_ahead: bool,
    in_ranges: bool,
    range: Option<Range>,
    held: Option<HeldRow>,
    has_rows: bool,
}

impl TableRead {
    /// What to read next; `None` if the table is finished.
    pub(crate) fn range(&self) -> Option<Range> {
        self.range
    }

    fn pages(&self) -> Range {
        let end = self.cursor.page + RANGE_PAGES;
        Range::Pages { from: self.cursor.page, to: (self.in_ranges && end < self.plan.info.pages).then_some(end) }
    }
}

/// What the tables of one read share.
#[derive(Debug)]
pub(crate) struct FullRead {
    /// The tables that no session has begun.
    waiting: VecDeque<TablePlan>,
    moment: Moment,
    xmin: u64,
    version: u32,
    /// Whether a row was put into the batch.
    has_rows: bool,
    /// The last finished table and its last row, which may be the last row of the snapshot.
    ended: Option<(String, HeldRow)>,
    /// Whether an offset has to follow that row.
    owes_offset: bool,
    /// When the end of a table gets an offset.
    offset_timer: Timer,
}

impl FullRead {
    /// Creates a read as of `moment`, on a server of this `version`. `xmin` is the oldest transaction that may still be
    /// running in the read's snapshot.
    pub(super) fn new(waiting: VecDeque<TablePlan>, moment: Moment, xmin: u64, version: u32, now: Now) -> Self {
        let offset_timer = Timer::after(OFFSET_INTERVAL, now);
        Self { waiting, moment, xmin, version, has_rows: false, ended: None, owes_offset: false, offset_timer }
    }

    /// The estimated rows of each table that no session has begun.
    pub(crate) fn estimates(&self) -> Vec<u64> {
        self.waiting.iter().map(|plan| plan.estimate).collect()
    }

    /// Starts the next table. It resumes after the pages of an earlier attempt, unless the table was rewritten.
    pub(crate) fn next_table(&mut self, capture: &mut Capture, time: WallTime) -> Option<TableRead> {
        let plan = Arc::new(self.waiting.pop_front()?);
        let (name, file) = (plan.info.id.to_string(), plan.info.file);
        // A custom query cannot resume at a page, so it starts over.
        let stored = capture.ledger.tables.page_cursor(&name).filter(|at| at.file == file && plan.query.is_none());
        let cursor = stored.unwrap_or(PageCursor { file, page: 0, xmin: self.xmin });
        capture.ledger.tables.set_whole(&name, TableState::ReadWhole(cursor));
        let mut read = TableRead {
            name,
            moment: Moment { micros: time.micros(), ..self.moment.clone() },
            cursor,
            is_cursor_ahead: false,
            in_ranges: self.version >= RANGE_VERSION && plan.info.kind == b'r' && plan.query.is_none(),
            plan,
            range: None,
            held: None,
            has_rows: false,
        };
        let moved = Range::Moved { before_page: cursor.page, xmin: cursor.xmin };
        read.range = Some(if cursor.page > 0 { moved } else { read.pages() });
        Some(read)
    }

    /// Handles a line of COPY output.
    pub(crate) fn row(
        &mut self,
        capture: &mut Capture,
        read: &mut TableRead,
        line: &Bytes,
        time: WallTime,
    ) -> Result<Option<Due>> {
        let row = match read.plan.table.decode_line(line) {
            Ok(row) => row,
            Err(error) => return capture.output.bad_row(&error).map(|()| None),
        };
        capture.output.emitter.set_time(time.0);
        let record = capture.output.emitter.read(&read.plan.table, row, &read.moment);
        let mut due = self.release_ended(capture);
        if let Some(held) = read.held.replace(HeldRow { record, first_in_table: !read.has_rows }) {
            self.push(capture, held, false);
        }
        if std::mem::take(&mut read.is_cursor_ahead) {
            capture.ledger.tables.set_whole(&read.name, TableState::ReadWhole(read.cursor));
            due = Some(Due::Checkpoint);
        }
        read.has_rows = true;
        capture.output.batch.grow(line.len() + 1024);
        Ok(due.or_else(|| capture.output.is_full().then_some(Due::Rows)))
    }

    /// Finishes a range.
    pub(crate) fn end_range(&mut self, capture: &mut Capture, read: &mut TableRead, now: Now) -> Option<Due> {
        match read.range.take()? {
            Range::Moved { .. } => {
                read.range = Some(read.pages());
                None
            }
            Range::Pages { to: Some(end), .. } => {
                read.cursor.page = end;
                read.range = Some(read.pages());
                read.is_cursor_ahead = read.held.is_some();
                if read.is_cursor_ahead {
                    return None;
                }
                capture.ledger.tables.set_whole(&read.name, TableState::ReadWhole(read.cursor));
                Some(Due::Checkpoint)
            }
            Range::Pages { to: None, .. } => {
                let Some(held) = read.held.take() else {
                    capture.ledger.tables.set_whole(&read.name, TableState::Streamed);
                    return Some(Due::Checkpoint);
                };
                let due = self.release_ended(capture);
                self.ended = Some((read.name.clone(), held));
                if read.is_cursor_ahead || self.offset_timer.due() <= now.elapsed {
                    self.owes_offset = true;
                    self.offset_timer.restart(now);
                }
                due
            }
        }
    }

    /// Finishes the read. The held row is the last of the snapshot.
    pub(super) fn end(self, capture: &mut Capture) {
        if let Some((name, mut held)) = self.ended {
            Emitter::mark(&mut held.record, SnapshotMark::Last);
            capture.output.batch.records.push(held.record);
            capture.ledger.tables.set_whole(&name, TableState::Streamed);
        }
    }

    /// Emits the last row of the previous table, because another row has arrived.
    fn release_ended(&mut self, capture: &mut Capture) -> Option<Due> {
        let (name, held) = self.ended.take()?;
        self.push(capture, held, true);
        capture.ledger.tables.set_whole(&name, TableState::Streamed);
        std::mem::take(&mut self.owes_offset).then_some(Due::Checkpoint)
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
