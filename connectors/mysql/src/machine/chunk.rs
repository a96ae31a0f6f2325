//! One chunk of an incremental snapshot or of a repair, from its read until the stream has caught up with it.
//!
//! The view of a chunk sees every change that was streamed. Its rows are held until the stream reaches the position at which the
//! binlog ended after the read. A row that changes in the stream meanwhile is removed, because its event is at least as new.
//! This needs neither GTIDs nor writes to the database.

use super::{capture::Capture, command::ReadCommand, mirror};
use crate::{
    error::{Error, Result},
    event::Moment,
    net::Row,
    table::{Definition, Selection, Table},
};
use levada_connector_api::{Value, packed::PolledRecord};
use levada_connector_capture::{envelope::SnapshotMark, repair::mark_repair, signal::TableRequest};
use std::collections::HashMap;

/// The bytes after which a chunk of an incremental snapshot ends early (invariant 9).
const MAX_BYTES: usize = 16 << 20;

/// The rows of a chunk.
pub(super) struct Chunk {
    pub request: TableRequest,
    /// The keys of a repair, which replace the cursor.
    pub keys: Vec<Vec<String>>,
    pub table: Table,
    /// Whether the running query asks for the table's greatest key.
    finds_greatest: bool,
    /// The rows in order, and whether the table has each. A row that has changed is `None`.
    rows: Vec<Option<(Vec<Value>, bool)>>,
    /// The index of each key in `rows`.
    places: HashMap<String, usize>,
    last: Option<Row>,
    count: usize,
    bytes: usize,
}

impl Chunk {
    pub(super) fn new(
        request: TableRequest,
        keys: Vec<Vec<String>>,
        definition: &Definition,
        capture: &Capture,
    ) -> Result<Self> {
        let mut table = capture.planner.of_definition(definition)?;
        mirror::prepare_chunk(&mut table, capture)?;
        if table.primary_key.is_empty() {
            return Err(Error::Setup(
                "it has no primary key that orders its rows; a snapshot of type blocking reads them".into(),
            ));
        }
        if (Selection { filter: request.filter.as_deref(), ..Selection::default() }).is_query() {
            return Err(Error::Setup("its filter is a query instead of a condition".into()));
        }
        let mut chunk = Self {
            request,
            keys,
            table,
            finds_greatest: false,
            rows: Vec::new(),
            places: HashMap::new(),
            last: None,
            count: 0,
            bytes: 0,
        };
        for key in std::mem::take(&mut chunk.keys) {
            chunk.add(chunk.table.row_of_key(&key)?, false);
            chunk.keys.push(key);
        }
        Ok(chunk)
    }

    pub(super) fn is_repair(&self) -> bool {
        !self.keys.is_empty()
    }

    /// The next query.
    pub(super) fn select(&mut self, capture: &mut Capture) -> Result<ReadCommand> {
        if self.is_repair() {
            return self.table.select(&Selection { keys: &self.keys, ..Selection::default() }).map(ReadCommand::Select);
        }
        let (offset, key) = (&mut capture.offset, self.table.key_signature());
        if offset.incremental_key != key {
            (offset.incremental_key, offset.incremental.last, offset.incremental.max) = (key, None, None);
        }
        let (after, until) = (offset.incremental.last.as_deref(), offset.incremental.max.as_deref());
        self.finds_greatest = until.is_none();
        let selection = if self.finds_greatest {
            // Later rows come from the stream, so the snapshot of a growing table ends too.
            Selection { is_descending: true, limit: Some(1), ..Selection::default() }
        } else {
            let limit = Some(capture.config.snapshot.chunk_size as usize);
            Selection { filter: self.request.filter.as_deref(), after, until, limit, ..Selection::default() }
        };
        self.table.select(&selection).map(ReadCommand::Select)
    }

    /// Takes a row or the end of a query, and returns the next command.
    pub(super) fn row(&mut self, row: Option<Row>, capture: &mut Capture) -> Result<ReadCommand> {
        match row {
            None if self.finds_greatest && capture.offset.incremental.max.is_some() => return self.select(capture),
            None => return Ok(ReadCommand::CloseView),
            Some(row) if self.finds_greatest => capture.offset.incremental.max = Some(self.table.key_texts(&row)),
            Some(_) if self.bytes > MAX_BYTES && !self.is_repair() => {}
            Some(row) => {
                match self.table.decode(&row) {
                    Ok(values) => self.add(values, true),
                    Err(error) if self.table.mirrored.is_some() => {
                        // The reload finds out which column has to become text.
                        capture.history.tracker.doubt(&self.table.table_name());
                        return Err(error);
                    }
                    Err(error) if self.is_repair() => return Err(error),
                    Err(error) => capture.reject(error.to_string())?,
                }
                (self.count, self.bytes) = (self.count + 1, self.bytes + row.packet().len());
                self.last = Some(row);
            }
        }
        Ok(ReadCommand::Fetch)
    }

    /// A repair adds its keys as absent first, so that their deletes precede rows whose keys are only equal by collation.
    fn add(&mut self, values: Vec<Value>, exists: bool) {
        let identity = self.table.identity(&values);
        self.drop_row(&identity);
        self.places.insert(identity, self.rows.len());
        self.rows.push(Some((values, exists)));
    }

    /// Removes a row that has changed in the stream.
    pub(super) fn drop_row(&mut self, identity: &str) {
        if let Some(row) = self.places.get(identity).and_then(|place| self.rows.get_mut(*place)) {
            *row = None;
        }
    }

    /// Emits the remaining rows, and moves the cursor past them. Returns whether the table may have more.
    pub(super) fn emit(mut self, capture: &mut Capture) -> bool {
        if self.table.mirrored.is_some() {
            let is_adapted = mirror::adapt(&mut self.table, capture).is_ok();
            // The copy has come to wait for a reload.
            if !is_adapted || self.table.mirrored.as_ref().is_none_or(|own| own.is_skipped) {
                return false;
            }
        }
        let is_repair = self.is_repair();
        let Capture { emitter, offset, config, .. } = capture;
        let moment = Moment::at(offset.position.log.clone(), emitter.now / 1000, SnapshotMark::Incremental);
        let (source, start) = (emitter.source(&moment, &self.table), emitter.batch.records.len());
        emitter.batch.bytes += self.bytes;
        for (values, exists) in self.rows.into_iter().flatten() {
            if exists {
                emitter.read(&self.table, values, source.clone());
            } else {
                emitter.delete(&self.table, values, source.clone());
            }
        }
        if is_repair {
            mark_repair(emitter.batch.records.iter_mut().skip(start).map(PolledRecord::to_mut));
            return false;
        }
        offset.incremental.last = self.last.map(|row| self.table.key_texts(&row));
        offset.incremental.read += self.count as u64;
        self.count >= config.snapshot.chunk_size as usize || self.bytes > MAX_BYTES
    }
}
