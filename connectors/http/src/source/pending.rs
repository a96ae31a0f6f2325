//! A page whose records and deletions are being handed over, a batch at a time. Pure.

use super::{config::Settings, response::Span, sync::KeyList};
use levada_connector_api::{Checkpoint, ConnectorError, Headers, Result, SourceBatch, SourceOffset, SourceRecord};
use levada_formats::ValueSize;
use std::sync::Arc;

/// Memory of records after which a batch ends (invariant 9).
const BATCH_BYTES: usize = 8 * 1024 * 1024;
/// The approximate memory of a record besides its key and value.
const RECORD_OVERHEAD_BYTES: usize = 256;

/// What a response leads to, in the order of the fields.
#[derive(Default)]
pub(super) struct PendingPage {
    pub topic: Arc<str>,
    /// The request URL, for error messages.
    pub url: String,
    pub body: String,
    /// An offset that must be committed before the records are sent.
    ///
    /// It discards the stored digests. Otherwise a record that is delivered before a crash, and then returns to its
    /// stored version, would count as unchanged.
    pub barrier: Option<Checkpoint>,
    pub rows: std::vec::IntoIter<Span>,
    /// The keys that get tombstones.
    pub deletions: Option<KeyList>,
    pub checkpoint: Option<Checkpoint>,
    /// The offset whose commit the page waits for.
    pub awaited: Option<SourceOffset>,
}

impl PendingPage {
    pub(super) fn is_waiting(&self) -> bool {
        self.awaited.is_some()
    }

    /// Whether everything is handed over, and any tombstones are committed.
    pub(super) fn is_done(&self) -> bool {
        self.barrier.is_none() && !self.has_records() && self.checkpoint.is_none() && !self.is_waiting()
    }

    pub(super) fn has_records(&self) -> bool {
        self.rows.len() > 0 || self.deletions.as_ref().is_some_and(|keys| !keys.is_empty())
    }

    /// `owner` has the headers of each record with a key.
    pub(super) fn next_batch(&mut self, settings: &Settings, owner: &Headers) -> Result<SourceBatch> {
        if let Some(barrier) = self.barrier.take() {
            self.awaited = Some(barrier.offset.clone());
            return Ok(SourceBatch { records: Vec::new(), checkpoints: vec![barrier] });
        }

        let mut batch = SourceBatch::default();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some(mut record) = self.next_record(settings)?
        {
            if !record.key.is_null() {
                record.headers = owner.clone();
            }
            bytes +=
                ValueSize::of(&record.key).memory() + ValueSize::of(&record.value).memory() + RECORD_OVERHEAD_BYTES;
            batch.records.push(record);
        }

        if !self.has_records()
            && let Some(checkpoint) = self.checkpoint.take()
        {
            // The keys stay stored until their tombstones are in the log.
            self.awaited = self.deletions.as_ref().map(|_| checkpoint.offset.clone());
            batch.checkpoints.push(Checkpoint { after: batch.records.len(), ..checkpoint });
        }
        Ok(batch)
    }

    fn next_record(&mut self, settings: &Settings) -> Result<Option<SourceRecord>> {
        let reading = &settings.reading;
        let Some(span) = self.rows.next() else {
            let key = self.deletions.as_mut().and_then(KeyList::pop);
            return Ok(key.map(|key| super::response::tombstone(&self.topic, key)));
        };

        let record = reading.record(&self.topic, reading.row(&self.body, span));
        record.map(Some).map_err(|reason| ConnectorError::data(format!("the response of {}: {reason}", self.url)))
    }
}
