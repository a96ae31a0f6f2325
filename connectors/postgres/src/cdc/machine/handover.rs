//! The task's side of the queue: turns deliveries into the runtime's batches, and tracks where the next reader resumes.

use super::{events::output::Delivery, state::table_schemas::StoredSchemas};
use crate::{
    config::SourceConfig,
    error::Error,
    offset::{self, Position},
    table_schema,
};
use levada_connector_api::{
    Checkpoint, ConnectorError, ErrorKind, Reach, SourceOffset, SourcePartition,
    packed::{PackedBatch, PolledRecord},
};
use levada_connector_debezium::gap_wait::Mismatch;
use levada_table_sync::Resumption;
use std::{collections::BTreeMap, sync::Arc};

/// The most announcements that share a batch. A live change waits until the worker has created their topics.
const MAX_GATHERED: usize = 256;

/// Where a reader begins.
#[derive(Clone, Debug, Default)]
pub(crate) struct Restart {
    /// The position to resume after; `None` if nothing is stored yet.
    pub position: Option<Position>,
    /// The table schemas that this run of the task has handed over. The stored ones may be older.
    pub table_schemas: StoredSchemas,
    /// The offsets of a mirror's copies at `position`, by table name.
    pub copies: BTreeMap<String, SourceOffset>,
    /// Whether this run of the task is past its initial snapshot, so that the start-up actions are not repeated.
    pub again: bool,
    /// The consent to continue after a gap.
    pub resumption: Option<Resumption>,
    /// The last one that a reader has found.
    pub mismatch: Option<Mismatch>,
}

/// What the task has handed to the runtime.
#[derive(Debug)]
pub(crate) struct Handover {
    prefix: String,
    partition: Arc<SourcePartition>,
    restart: Restart,
    /// Table schema checkpoints that are held back until the next position. An exactly-once worker may commit at any
    /// checkpoint, and rows that no position covers would then be resent.
    table_schemas: Vec<Checkpoint>,
    /// The announcements of empty tables, which wait for the next row or position. The worker creates the topics of one batch,
    /// and registers their schemas, in one request each.
    gathered: Vec<PolledRecord>,
    /// Whether a position covers all records so far.
    is_covered: bool,
    marks_boundaries: bool,
    has_uncovered_changes: bool,
    /// Readers that have failed since the last progress.
    failures: i32,
    max_retries: i32,
}

impl Handover {
    /// Creates the state for a task that starts at the `stored` position.
    pub(crate) fn new(config: &SourceConfig, stored: Option<Position>) -> Self {
        let prefix = config.capture.topic_prefix.clone();
        Self {
            partition: Arc::new(offset::partition(&prefix)),
            prefix,
            is_covered: stored.is_some(),
            restart: Restart { position: stored, ..Restart::default() },
            table_schemas: Vec::new(),
            gathered: Vec::new(),
            marks_boundaries: config.preset.marks_boundaries(),
            has_uncovered_changes: false,
            failures: 0,
            max_retries: config.streaming.max_retries,
        }
    }

    /// Takes the stored offsets of a mirror's copies.
    pub(crate) fn restore_copies(&mut self, copies: BTreeMap<String, SourceOffset>) {
        self.restart.copies = copies;
    }

    /// Where the next reader starts: after the last offset that was handed over.
    pub(crate) fn restart(&self) -> &Restart {
        &self.restart
    }

    /// Whether a position covers all records so far, so that the runtime may commit at a further checkpoint.
    pub(crate) fn is_covered(&self) -> bool {
        self.is_covered
    }

    /// Whether the last delivery waits for further ones, so that its batch was empty.
    pub(crate) fn is_gathering(&self) -> bool {
        !self.gathered.is_empty()
    }

    /// Converts a delivery to the runtime's batch.
    pub(crate) fn accept(&mut self, mut delivery: Delivery) -> PackedBatch {
        if self.is_gathering() {
            delivery.records.splice(..0, self.gathered.drain(..));
        }

        let mut checkpoints = Vec::new();
        let after = delivery.records.len();
        self.has_uncovered_changes =
            delivery.offset.is_none() && (self.has_uncovered_changes || delivery.has_uncovered_changes);
        if after > 0 {
            (self.failures, self.is_covered) = (0, false);
        }
        for (oid, offset) in delivery.table_schemas {
            let partition = Arc::new(table_schema::partition(&self.prefix, oid));
            self.restart.table_schemas.insert(oid, offset.clone());
            self.table_schemas.push(Checkpoint { after, partition, offset, reach: Reach::All });
        }
        for (table, offset) in delivery.copies {
            self.restart.copies.insert(table.clone(), offset.clone());
            checkpoints.push(Checkpoint::new(after, Arc::new(offset::history_partition(&self.prefix, table)), offset));
        }

        // The same offset again would cost a transaction of its own.
        let may_repeat = delivery.repeats_boundary && self.is_covered && self.table_schemas.is_empty();
        if let Some((offset, position)) = delivery.offset
            && !(may_repeat && self.restart.position.as_ref() == Some(&*position))
        {
            // A snapshot stores its first offset before it reads any row, so snapshot offsets do not reset the failure
            // count.
            if !position.in_snapshot() {
                (self.failures, self.restart.again) = (0, true);
            }
            (self.restart.position, self.is_covered) = (Some(*position), true);
            checkpoints.extend(self.table_schemas.drain(..).map(|table_schema| Checkpoint { after, ..table_schema }));
            checkpoints.push(Checkpoint { after, partition: Arc::clone(&self.partition), offset, reach: Reach::All });
        }
        checkpoints.extend(delivery.boundary.map(|boundary| boundary.checkpoint(after)));

        let has_no_value =
            |record: &PolledRecord| matches!(record, PolledRecord::Plain(record) if record.value.is_null());
        if checkpoints.is_empty() && after < MAX_GATHERED && delivery.records.iter().all(has_no_value) {
            self.gathered = delivery.records;
            return PackedBatch::default();
        }
        PackedBatch { records: delivery.records, checkpoints }
    }

    /// The position of a committed offset, if the server may now discard the WAL before it. That excludes a snapshot's.
    pub(crate) fn releases(&self, partition: &SourcePartition, offset: &SourceOffset) -> Option<Position> {
        if *partition != *self.partition {
            return None;
        }
        Position::from_offset(offset).ok().filter(|position| !position.in_snapshot())
    }

    /// The runtime's error for a reader that has failed.
    pub(crate) fn failed(&mut self, error: Error) -> ConnectorError {
        // A pause for a schema change has no time limit.
        let is_pause = matches!(error, Error::SchemaChange { .. });
        let error = ConnectorError::from(error);
        if error.kind == ErrorKind::Retriable && !is_pause {
            // The next reader would mark boundaries among records that were handed over already. A restart aborts those.
            if self.marks_boundaries && self.has_uncovered_changes {
                return ConnectorError::retries_used_up(format!("reading failed within a batch: {error}"), error);
            }
            self.failures += 1;
            let max = self.max_retries;
            if max >= 0 && self.failures > max {
                let text = format!("reading failed {} times (errors.max.retries={max}): {error}", self.failures);
                return ConnectorError::retries_used_up(text, error);
            }
        }
        error
    }
}
