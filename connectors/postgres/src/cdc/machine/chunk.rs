//! One chunk of an incremental snapshot, from its read until the stream has caught up with it.
//!
//! A chunk is held back until the stream reaches the position at which the WAL ended after the read. By then, every
//! change that the chunk reflects has been streamed. A row that changes in the stream meanwhile is removed from the
//! chunk, because its change is at least as new. This needs no writes to the database.

use super::{
    now::WallTime,
    output::Output,
    repair::{emit_repair, take_absence},
    tables::KeyCursor,
};
use crate::{
    error::Result,
    event::{Moment, SnapshotMark},
    signal::TableRequest,
    table::{DecodedRow, Table, fitted_to, line_field},
};
use levada_connector_api::{Bytes, Value};
use std::collections::HashMap;

/// The chunk that the shell has to read.
#[derive(Debug)]
pub(crate) struct ChunkRequest {
    /// The table, and the condition on its rows.
    pub requested: TableRequest,
    /// The rows after this cursor are read.
    pub cursor: KeyCursor,
    /// Whether this is the request's first chunk, so that the shell has to check the condition and estimate the row
    /// count.
    pub is_first: bool,
    /// The keys of a repair, which replace the cursor. Each yields one line, whose last field says whether the row is absent.
    pub keys: Vec<Vec<String>>,
}

/// The result of reading a chunk.
#[derive(Debug)]
pub(crate) enum ChunkOutcome {
    /// The next rows; there are none at the table's end.
    Rows(Box<ChunkRows>),
    /// The table has no rows that meet the condition.
    Empty,
    /// The table was dropped, or is not captured any more.
    Gone,
    /// The table has no key that orders its rows.
    Unordered,
    /// The stream of a mirror has not reached the table's present columns.
    Outdated,
}

/// The rows of a chunk.
#[derive(Debug)]
pub(crate) struct ChunkRows {
    /// How the lines are decoded.
    pub table: Table,
    /// The columns that order the lines.
    pub key: Vec<String>,
    /// Lines of COPY.
    pub lines: Vec<Bytes>,
    /// The key up to which the table is read.
    pub greatest: Vec<String>,
    /// The table's estimated row count, if it was requested.
    pub estimate: Option<u64>,
    /// The end of the WAL after the read.
    pub log_end: u64,
}

/// A chunk that waits for the stream.
#[derive(Debug)]
pub(super) struct HeldChunk {
    log_end: u64,
    /// How its rows were decoded.
    pub table: Table,
    /// Rows in order, with the length of their lines. A row that has changed is `None`.
    rows: Vec<Option<(DecodedRow, usize)>>,
    /// The index of each key in `rows`.
    places: HashMap<String, usize>,
    last_key: Vec<String>,
    /// In a repair: for each of `rows`, whether the table lacks it. Empty otherwise.
    absent: Vec<bool>,
    /// The number of keys that a repair has read.
    pub repaired_keys: Option<usize>,
}

/// Identifies a key by its values alone, because its schema may change while the chunk is held.
fn identity(key: &Value) -> String {
    match key {
        Value::Struct(key) => format!("{:?}", key.values),
        key => format!("{key:?}"),
    }
}

impl HeldChunk {
    /// Decodes the lines; `None` when there are none.
    pub(super) fn decode(read: ChunkRows, is_repair: bool, output: &mut Output) -> Result<Option<Self>> {
        let ChunkRows { table, key, lines, log_end, .. } = read;
        let table = if is_repair { table } else { fitted_to(table, &lines) };
        let Some(last) = lines.last() else { return Ok(None) };
        let key_places = key.iter().filter_map(|name| table.column_names().iter().position(|column| column == name));
        let last_key = key_places.map(|place| line_field(last, place).unwrap_or_default()).collect();
        let (mut rows, mut places) = (Vec::new(), HashMap::new());
        let (mut absent, repaired_keys) = (Vec::new(), is_repair.then_some(lines.len()));
        for mut line in lines {
            let is_absent = is_repair.then(|| take_absence(&mut line));
            match table.decode_line(&line) {
                Ok(row) => {
                    places.insert(identity(&table.key_of(&row)), rows.len());
                    absent.extend(is_absent);
                    rows.push(Some((row, line.len())));
                }
                Err(error) => output.bad_row(&error)?,
            }
        }
        Ok(Some(Self { log_end, table, rows, places, last_key, absent, repaired_keys }))
    }

    /// Removes a row that has changed in the stream.
    pub(crate) fn drop_row(&mut self, table: &Table, row: &DecodedRow) {
        if self.table.id == table.id
            && let Some(place) = self.places.get(&identity(&table.key_of(row)))
            && let Some(row) = self.rows.get_mut(*place)
        {
            *row = None;
        }
    }

    /// Handles the new row of an update. A repair keeps a row whose update omits large values, and emits it with the update's
    /// other values. Otherwise no event would ever carry the large values of a row that keeps changing.
    pub(crate) fn update_row(&mut self, table: &Table, after: &DecodedRow) {
        if self.repaired_keys.is_some()
            && (&self.table.id, &self.table.value_schema) == (&table.id, &table.value_schema)
            && let Some(place) = self.places.get(&identity(&table.key_of(after)))
            && self.absent.get(*place) == Some(&false)
            && let Some(Some((held, _))) = self.rows.get_mut(*place)
            && held.complete(after)
        {
            return;
        }
        self.drop_row(table, after);
    }

    /// Removes all rows if this table was truncated in the stream.
    pub(crate) fn drop_all(&mut self, table: &Table) {
        if self.table.id == table.id {
            self.rows.clear();
        }
    }

    /// Whether a stream at `lsn` has caught up with the chunk.
    pub(crate) fn is_reached(&self, lsn: u64) -> bool {
        self.log_end <= lsn
    }

    /// Adds the remaining rows to the batch at the stream's position `lsn`, and moves the cursor past the chunk.
    pub(crate) fn emit(self, cursor: &mut KeyCursor, output: &mut Output, lsn: u64, time: WallTime) {
        let moment = Moment {
            micros: time.micros(),
            tx_id: None,
            lsn,
            last_commit: None,
            xmin: None,
            origin: None,
            mark: SnapshotMark::Incremental,
        };
        for (place, row) in self.rows.into_iter().enumerate() {
            let Some((row, bytes)) = row else { continue };
            if let Some(is_absent) = self.absent.get(place) {
                output.batch.grow(bytes + 2048);
                emit_repair(&self.table, row, *is_absent, &moment, output);
                continue;
            }
            let record = output.emitter.read(&self.table, row, &moment);
            output.batch.grow(bytes + 2048);
            output.batch.records.push(record);
        }
        cursor.last = Some(self.last_key);
        cursor.rows += self.places.len() as u64;
    }
}
