//! The read of one mirrored table: its first one, or a reload. The stream is paused meanwhile.
//!
//! The copy is stored as `Reloading` with every batch but the last, so an interrupted read begins again as a reload.

use super::{capture::Capture, now::WallTime};
use crate::{
    error::Result,
    event::{Batch, Moment, SnapshotMark},
    table::{RowSource, Table},
};
use levada_connector_api::Bytes;
use levada_connector_cdc::mirror::{Phase, ReadPoint, Reload, SeenTable, TableCopy};

/// How the attempt to read a table has ended.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReadOutcome {
    /// All rows are in the output.
    Complete,
    /// A column has become text, so the read has to begin again.
    Retyped,
    /// The table was renamed or dropped just now, or still lacks its replica identity.
    NotReady,
    /// A transaction that may have written to the table before it was published is still open.
    Written,
}

/// A table while it is read.
#[derive(Debug)]
pub(crate) struct MirrorRead {
    /// How its rows are decoded.
    pub table: Table,
    /// Whether some of its records were delivered.
    pub has_delivered: bool,
    before: TableCopy,
    moment: Moment,
}

impl MirrorRead {
    /// Begins to read a table as the read's transaction sees it. The batch must be empty.
    pub(crate) fn begin(capture: &mut Capture, seen: &SeenTable, moment: Moment, time: WallTime) -> Option<Self> {
        let (Capture { planner, output, .. }, now_ms) = (capture, time.millis());
        let before = planner.copies.begin_read(seen, now_ms)?;
        let (mut table, _) = planner.mirrored(seen.identity.id as u32, RowSource::Query, now_ms)?;
        let moment =
            Moment { micros: time.micros(), tx_id: None, origin: None, mark: SnapshotMark::Snapshot, ..moment };
        output.emitter.set_time(time.0);
        if before.phase == Phase::Unread {
            output.emitter.announce(&table, None, &mut output.batch);
        }
        if before.end_of_read().is_some() {
            output.emitter.announce(&table, Some(Reload::Begin), &mut output.batch);
            table.mirrored.as_mut()?.mark = Some(Reload::Row.header());
        }
        if before.phase != Phase::Unread && before.layout.key.is_empty() {
            output.emitter.truncate(&table, &moment, &mut output.batch);
        }
        Some(Self { table, has_delivered: false, before, moment })
    }

    /// Handles a line of COPY output. Returns false if the read has to be abandoned, because a value needs its column as text.
    pub(crate) fn row(&mut self, capture: &mut Capture, line: &Bytes) -> Result<bool> {
        match self.table.decode_line(line) {
            Ok(row) => {
                let record = capture.output.emitter.read(&self.table, row, &self.moment);
                capture.output.batch.grow(line.len() + 1024);
                capture.output.batch.records.push(record);
            }
            Err(error) if capture.planner.make_textual(&self.table, &error) => return Ok(false),
            Err(error) => capture.output.bad_row(&error)?,
        }
        Ok(true)
    }

    /// Ends a read that has all rows of the transactions before `read`.
    pub(crate) fn end(self, capture: &mut Capture, read: ReadPoint, time: WallTime) {
        if let Some(end) = self.before.end_of_read() {
            capture.output.emitter.announce(&self.table, Some(end), &mut capture.output.batch);
        }
        capture.planner.copies.end_read(&self.before, read, time.millis());
    }

    /// Ends an incomplete read. It leaves no trace if nothing was delivered.
    pub(crate) fn abandon(self, capture: &mut Capture) {
        if !self.has_delivered {
            capture.output.batch = Batch::default();
            capture.planner.copies.undo_read(self.before);
        }
    }
}
