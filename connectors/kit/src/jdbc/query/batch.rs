//! Gathers the rows of one read into batches, with the position that each reaches.

use super::{Mode, Position, Settings, Target};
use levada_connector_api::{SourceRecord, Value};

/// Bytes of rows that a batch holds, about; one row always fits.
const BATCH_BYTES: usize = 1 << 20;

/// Records, and how far they go.
#[derive(Debug, Default)]
pub struct Batch {
    /// Which of the task's targets.
    pub target: usize,
    /// Records in order.
    pub records: Vec<SourceRecord>,
    /// "Behind so many of the records, this is the position".
    pub checkpoint: Option<(usize, Position)>,
}

/// Gathers rows into batches.
pub struct Gathering<'a> {
    target: &'a Target,
    mode: Mode,
    index: usize,
    most: usize,
    batch: Batch,
    bytes: usize,
    /// Of the last row: it stands only when a row of another follows, or none.
    last: Option<Position>,
}

impl<'a> Gathering<'a> {
    /// Of target `index`.
    pub fn new(target: &'a Target, settings: &Settings, index: usize) -> Self {
        let batch = Batch { target: index, ..Batch::default() };
        Self { target, mode: settings.mode, index, most: settings.batch_rows, batch, bytes: 0, last: None }
    }

    /// Takes a row of about `bytes` bytes. Returns the batch before it when that is full.
    pub fn push(&mut self, value: Value, position: Position, bytes: usize) -> Option<Batch> {
        // Rows that share a position come whole before it: behind a part of them it would leave out the rest.
        if let Some(last) = self.last.filter(|last| *last != position) {
            self.stand(last);
        }
        // Only now, so that its last row's position goes with it.
        let full = self.batch.records.len() >= self.most || self.bytes >= BATCH_BYTES;
        let batch = full.then(|| self.take());
        self.last = Some(position);
        self.batch.records.push(self.target.record(value));
        self.bytes += bytes;
        batch
    }

    fn stand(&mut self, position: Position) {
        if self.mode != Mode::Bulk {
            self.batch.checkpoint = Some((self.batch.records.len(), position));
        }
    }

    fn take(&mut self) -> Batch {
        self.bytes = 0;
        std::mem::replace(&mut self.batch, Batch { target: self.index, ..Batch::default() })
    }

    /// The rest, when there are no more rows.
    pub fn end(mut self) -> Option<Batch> {
        if let Some(last) = self.last {
            self.stand(last);
        }
        (!self.batch.records.is_empty() || self.batch.checkpoint.is_some()).then(|| self.take())
    }
}
