//! The machine's output: records for the task, and messages for the operator.

use crate::{
    catalog::TableId,
    config::{FailureMode, SourceConfig},
    error::{Error, Result},
    event::{Batch, Emitter, EventTime},
    offset::Position,
    table::{DecodedRow, RowError, Table},
};
use levada_connector_api::{Diagnostic, Header, SourceOffset, packed::PolledRecord};
use levada_connector_debezium::progress::Copying;
use levada_table_sync::{RestoreSuspicion, StreamEvent, consistency::Boundary, history::Announced};

/// The size of a full batch. It is small, so that the records are still in the CPU caches when the task's thread takes
/// them.
pub(crate) const BATCH_BYTES: usize = 256 << 10;
/// The approximate memory of the record of a row that was read, besides its values.
pub(crate) const ROW_OVERHEAD: usize = 1024;

/// Records for the task, and the offset after them.
#[derive(Debug, Default)]
pub(crate) struct Delivery {
    /// Records in order.
    pub records: Vec<PolledRecord>,
    /// The table schemas that these records announce, by table OID.
    pub table_schemas: Vec<(u32, SourceOffset)>,
    /// The copies of a mirror that have changed up to `offset`, by table name.
    pub copies: Vec<(String, SourceOffset)>,
    /// What the topics of a change log have been told up to `offset`, by table name.
    pub announced: Vec<(String, Announced)>,
    /// The offset after the last record, and the position that it stores.
    pub offset: Option<(SourceOffset, Box<Position>)>,
    /// Set if that offset lies between two transactions, with `consistency=transaction`.
    pub boundary: Option<Box<Boundary>>,
    /// Whether it only repeats a boundary that the shell has dropped, so that nothing waits for a commit of its offset.
    pub repeats_boundary: bool,
    /// Whether it has streamed changes, but no offset.
    pub has_uncovered_changes: bool,
    /// The approximate memory in bytes.
    pub bytes: usize,
}

/// What the shell has to hand to the task now, while tables are read whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// The batch, without an offset.
    Rows,
    /// The batch with an offset.
    Checkpoint,
}

/// A message for the operator.
#[derive(Debug)]
pub(crate) enum Notice {
    /// It goes to the task's warnings.
    Warning(String),
    /// It goes to the log.
    Info(String),
    /// Sets the reason for a stall in this part of the task's problems. `None` clears it.
    Stall(&'static str, Option<String>),
    /// Replaces this part of the task's problems.
    Problems(&'static str, Vec<Diagnostic>),
    /// It goes to the table's history.
    Table(TableId, StreamEvent),
    /// It goes to the table's history too: a rename has sent changes to the wrong topic.
    Misrouted(TableId),
    /// It goes to the table's history too, which a mirror keeps in its copy.
    SuspectedRestore(RestoreSuspicion),
    /// Replaces the held tables of a mirror, each with the cause.
    Stopped(Vec<(String, String)>),
    /// Replaces the progress of a mirror's reads.
    Copying(Copying),
}

/// Where a row that cannot be sent has come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowOrigin {
    Stream,
    Read,
    /// The comparison that follows a repair reports the row again.
    Repair,
}

/// The batch that is being filled, and the notices that the shell has not taken yet.
pub(crate) struct Output {
    /// Builds the records.
    pub emitter: Emitter,
    /// The records since the last delivery.
    pub batch: Batch,
    /// The pending notices, in order.
    pub notices: Vec<Notice>,
    max_records: usize,
    on_bad_row: FailureMode,
    /// Whether the source has `preset=changes`.
    is_change_log: bool,
}

impl Output {
    pub(crate) fn new(config: &SourceConfig, emitter: Emitter) -> Self {
        Self {
            emitter,
            batch: Batch::default(),
            notices: Vec::new(),
            max_records: usize::try_from(config.streaming.max_batch).unwrap_or(1).max(1),
            on_bad_row: config.events.failure,
            is_change_log: config.preset.is_changes(),
        }
    }

    /// Whether the batch has enough to be delivered.
    pub(crate) fn is_full(&self) -> bool {
        let records = self.batch.records.len();
        records >= self.max_records || (self.batch.bytes >= BATCH_BYTES && records > 0)
    }

    /// Whether the next transaction is likely to fill the batch.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.batch.records.len() * 4 >= self.max_records * 3 || self.batch.bytes * 4 >= BATCH_BYTES * 3
    }

    /// The most rows of a part that are sent together.
    pub(crate) fn rows_per_block(&self) -> usize {
        self.max_records
    }

    /// Adds the event of a row that was read as a line of these `bytes`.
    pub(crate) fn push_read(&mut self, table: &Table, row: DecodedRow, moment: &EventTime, bytes: usize) {
        self.batch.records.push(self.emitter.read(table, row, moment));
        self.batch.grow(bytes + ROW_OVERHEAD);
    }

    /// Adds the truncation of a statement.
    pub(crate) fn truncate(&mut self, table: &Table, moment: &EventTime) {
        self.emitter.truncate(table, moment, Vec::new(), &mut self.batch);
        self.note_truncation(&table.id, StreamEvent::Truncated { position: Some(moment.lsn) });
    }

    /// Adds the truncation that precedes a read, with the `mark` of a refill if it has one.
    pub(crate) fn truncate_for_read(&mut self, table: &Table, moment: &EventTime, mark: Vec<Header>) {
        let event = if mark.is_empty() { StreamEvent::Truncated { position: None } } else { StreamEvent::RefillBegun };

        self.emitter.truncate(table, moment, mark, &mut self.batch);
        self.note_truncation(&table.id, event);
    }

    fn note_truncation(&mut self, table: &TableId, event: StreamEvent) {
        self.note(table, if self.emitter.skips("t") { StreamEvent::SkippedTruncation } else { event });
    }

    /// Warns the operator.
    pub(crate) fn warn(&mut self, text: String) {
        self.notices.push(Notice::Warning(text));
    }

    /// Writes to the log.
    pub(crate) fn inform(&mut self, text: String) {
        self.notices.push(Notice::Info(text));
    }

    /// Sets the reason for a stall in `part` of the task's problems, or clears it with `None`.
    pub(crate) fn stall(&mut self, part: &'static str, text: Option<String>) {
        self.notices.push(Notice::Stall(part, text));
    }

    /// Reports what only the stream shows about a table.
    pub(crate) fn note(&mut self, table: &TableId, event: StreamEvent) {
        self.notices.push(Notice::Table(table.clone(), event));
    }

    /// Reports an update or a delete in a partitioned table, once for consecutive rows.
    pub(crate) fn note_partition_row(&mut self, table: &TableId) {
        let is_noted =
            matches!(self.notices.last(), Some(Notice::Table(last, StreamEvent::PartitionRowChanged)) if last == table);
        if self.is_change_log && !is_noted {
            self.note(table, StreamEvent::PartitionRowChanged);
        }
    }

    /// Whether [`Self::bad_row`] fails.
    pub(crate) fn rejects_bad_rows(&self) -> bool {
        matches!(self.on_bad_row, FailureMode::Fail)
    }

    /// Like [`Self::bad_row`], but a change log leaves the row out and reports its table, so that the others continue.
    pub(crate) fn bad_row_of(&mut self, table: &TableId, origin: RowOrigin, reason: &RowError) -> Result<()> {
        if !self.is_change_log || !self.rejects_bad_rows() {
            return self.bad_row(reason);
        }

        self.leave_out(table, origin, reason.to_string());
        Ok(())
    }

    /// Reports that a change log lacks a row (invariant 17).
    pub(crate) fn leave_out(&mut self, table: &TableId, origin: RowOrigin, cause: String) {
        self.batch.row_dropped();
        self.warn(format!("table {table} lacks a row until it is repaired: {cause}"));
        if origin != RowOrigin::Repair {
            self.note(table, StreamEvent::Unsendable { cause, is_read: origin == RowOrigin::Read });
        }
    }

    /// Handles a row that cannot be represented according to `event.processing.failure.handling.mode`: fails, warns or
    /// skips it.
    pub(crate) fn bad_row(&mut self, reason: &RowError) -> Result<()> {
        self.batch.row_dropped();
        match self.on_bad_row {
            FailureMode::Fail => Err(Error::Data(format!(
                "{reason}. Exclude the column with column.exclude.list, or skip such rows with \
                 event.processing.failure.handling.mode=warn"
            ))),
            FailureMode::Warn => {
                self.warn(format!("a row is skipped: {reason}"));
                Ok(())
            }
            FailureMode::Skip | FailureMode::Ignore => Ok(()),
        }
    }
}
