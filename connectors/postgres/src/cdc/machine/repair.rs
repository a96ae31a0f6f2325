//! The keys that a verification has asked to read again, and the events of their rows.
//!
//! They are read and held like the chunks of an incremental snapshot, so their events are ordered with the stream. The queue is
//! not stored in offsets. An offset only names the last finished request, and the sender repeats a request until it does.

use super::output::Output;
use crate::{
    event::Moment,
    signal::Repair,
    table::{DecodedRow, Table},
};
use levada_connector_api::{Bytes, Header, Schema, SchemaType, Str, Value, verify::REPAIR_HEADER};
use std::{collections::VecDeque, sync::Arc};

/// The member of an offset that names the last finished request.
pub(crate) const REPAIRED: &str = "levada_repaired";
/// The maximum number of waiting requests (invariant 9).
const MAX_REQUESTS: usize = 16;
/// The maximum number of keys in a chunk.
const CHUNK_KEYS: usize = 1024;

/// The waiting requests, with their ids.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    waiting: VecDeque<(String, Repair)>,
    /// Whether a request has finished, and no offset was stored for that yet.
    pub needs_checkpoint: bool,
}

impl Repairs {
    pub(super) fn push(&mut self, id: String, repair: Repair) {
        if self.waiting.len() < MAX_REQUESTS && self.waiting.iter().all(|(known, _)| *known != id) {
            self.waiting.push_back((id, repair));
        }
    }

    /// The table and the keys of the next chunk.
    pub(super) fn next(&self) -> Option<(&str, &[Vec<String>])> {
        let (_, Repair { table, keys }) = self.waiting.front()?;
        Some((table, keys.get(..CHUNK_KEYS).unwrap_or(keys)))
    }

    /// Removes the first `count` keys. Sets `repaired` to the request's id if they were its last.
    pub(super) fn advance(&mut self, count: usize, repaired: &mut Option<String>) {
        let Some((_, Repair { keys, .. })) = self.waiting.front_mut() else { return };
        keys.drain(..count.min(keys.len()));
        if keys.is_empty() {
            (*repaired, self.needs_checkpoint) = (self.waiting.pop_front().map(|(id, _)| id), true);
        }
    }
}

/// Removes the last field from a line of a repair's query, and returns whether it marks the row as absent.
pub(crate) fn take_absence(line: &mut Bytes) -> bool {
    let is_absent = line.ends_with(b"t");
    line.truncate(line.len().saturating_sub(2));
    is_absent
}

/// Adds the events of one key to the batch.
pub(crate) fn emit_repair(table: &Table, row: DecodedRow, is_absent: bool, moment: &Moment, output: &mut Output) {
    let start = output.batch.records.len();
    if is_absent {
        output.emitter.delete(table, row, moment, &mut output.batch);
    } else {
        output.batch.records.push(output.emitter.read(table, row, moment));
    }
    let schema = Some(Arc::new(Schema::new(SchemaType::String)));
    let header = Header { key: Str::from_static(REPAIR_HEADER), schema, value: Value::string("true") };
    output.batch.records.iter_mut().skip(start).for_each(|record| record.headers.push(header.clone()));
}
