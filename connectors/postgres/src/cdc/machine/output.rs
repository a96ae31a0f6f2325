//! What the machine produces: records for the task, and texts for the operator.

use crate::{
    config::{FailureMode, SourceConfig},
    error::{Error, Result},
    event::{Batch, Emitter},
    table::RowError,
};
use levada_connector_api::{SourceOffset, SourceRecord};

/// Bytes of records that fill a batch: so few that the task's thread finds them in the processor's caches.
const BATCH_BYTES: usize = 256 << 10;

/// Records on their way to the task, and the offset that is true behind them.
#[derive(Debug)]
pub(crate) struct Delivery {
    /// Records in order.
    pub records: Vec<SourceRecord>,
    /// The shapes that these records announce, by the tables' numbers.
    pub shapes: Vec<(u32, SourceOffset)>,
    /// Offset behind the last record.
    pub offset: Option<SourceOffset>,
    /// Bytes of memory, about.
    pub bytes: usize,
}

/// What the shell has to hand to the task now, while tables are read whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// The batch. No offset is true behind it.
    Rows,
    /// The batch with an offset.
    Checkpoint,
}

/// A text for the operator.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    /// It goes to the task's warnings.
    Warning(String),
    /// It goes to the log.
    Info(String),
    /// It says why the task stands still, in this part of the task's problems. `None` takes the earlier text back.
    Stall(&'static str, Option<String>),
}

/// The batch that is being filled, and the notices that the shell has not taken yet.
pub(crate) struct Output {
    /// Makes the records.
    pub emitter: Emitter,
    /// The records since the last delivery.
    pub batch: Batch,
    /// Texts in order.
    pub notices: Vec<Notice>,
    most_records: usize,
    on_bad_row: FailureMode,
}

impl Output {
    /// An empty one.
    pub(crate) fn new(config: &SourceConfig, emitter: Emitter) -> Self {
        Self {
            emitter,
            batch: Batch::default(),
            notices: Vec::new(),
            most_records: usize::try_from(config.streaming.max_batch).unwrap_or(1).max(1),
            on_bad_row: config.events.failure,
        }
    }

    /// Whether the batch has enough to be delivered.
    pub(crate) fn is_full(&self) -> bool {
        let records = self.batch.records.len();
        records >= self.most_records || (self.batch.bytes >= BATCH_BYTES && records > 0)
    }

    /// Warns the operator.
    pub(crate) fn warn(&mut self, text: String) {
        self.notices.push(Notice::Warning(text));
    }

    /// Writes to the log.
    pub(crate) fn inform(&mut self, text: String) {
        self.notices.push(Notice::Info(text));
    }

    /// Says why the task stands still, or with `None` that this `part` no longer holds it up.
    pub(crate) fn stall(&mut self, part: &'static str, text: Option<String>) {
        self.notices.push(Notice::Stall(part, text));
    }

    /// Fails, warns or passes over a row that can't be represented, as `event.processing.failure.handling.mode` says.
    pub(crate) fn bad_row(&mut self, reason: &RowError) -> Result<()> {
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
