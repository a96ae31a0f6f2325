//! Turns the change of a row into events. This is the hot path: a row is decoded once, into the memory of its batch.

use super::{events::incomplete::EmittedChange, state::capture::Capture};
use crate::{
    event::EventTime,
    pgoutput::Tuple,
    table::{RowError, Table},
};
use levada_connector_api::Bytes;
use levada_table_sync::StreamEvent;
use std::{ops::Range, sync::Arc};

/// A change of a table.
#[derive(Clone, Copy, Debug)]
pub(super) enum Change<'a> {
    /// A new row.
    Insert(Tuple<'a>),
    /// The old row, if the server sends it, and the new row.
    Update(Option<Tuple<'a>>, Tuple<'a>),
    /// A deleted row.
    Delete(Tuple<'a>),
    /// All rows are deleted.
    Truncate,
}

impl<'a> Change<'a> {
    /// Its name in offsets.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Insert(_) => "INSERT",
            Self::Update(..) => "UPDATE",
            Self::Delete(_) => "DELETE",
            Self::Truncate => "TRUNCATE",
        }
    }

    /// The row before the change.
    pub(super) fn before(&self) -> Option<Tuple<'a>> {
        match *self {
            Self::Update(Some(old), _) | Self::Delete(old) => Some(old),
            _ => None,
        }
    }

    /// The row after the change.
    pub(super) fn after(&self) -> Option<Tuple<'a>> {
        match *self {
            Self::Insert(new) | Self::Update(_, new) => Some(new),
            _ => None,
        }
    }

    /// Adds the events to the batch. `owner` is the message's buffer.
    pub(crate) fn emit(
        self,
        capture: &mut Capture,
        table: &Arc<Table>,
        owner: &Bytes,
        moment: &EventTime,
    ) -> Result<(), RowError> {
        let emitter = &mut capture.output.emitter;
        let batch = &mut capture.output.batch;
        let records = batch.records.len();
        let lacking = match self {
            Self::Insert(cells) => {
                let row = table.decode(cells, owner, None, &mut batch.rows)?;
                // A key change that makes a row pass the publication's filter arrives as an insert without unchanged values.
                let has_new_key = !row.unavailable().is_empty();
                let lacking = capture.incomplete.lacking(table, &row, has_new_key);
                emitter.insert(table, row, moment, batch);
                lacking
            }
            Self::Update(old, cells) => {
                let before = old.map(|old| table.decode_old(old, owner, &mut batch.rows)).transpose()?;
                let after = table.decode(cells, owner, old, &mut batch.rows)?;
                let has_new_key = before.as_ref().is_some_and(|before| !table.has_same_key(before, &after));
                let lacking = capture.incomplete.lacking(table, &after, has_new_key);
                emitter.update(table, before, after, moment, batch);
                lacking
            }
            Self::Delete(old) => {
                let row = table.decode_old(old, owner, &mut batch.rows)?;
                emitter.delete(table, row, moment, batch);
                Vec::new()
            }
            Self::Truncate => {
                capture.output.truncate(table, moment);
                capture
                    .announcements
                    .with(|announcer, histories| announcer.truncated(histories, &table.id.to_string()));
                capture.incomplete.add(self.emitted(table, owner, records..records, Vec::new()));
                return Ok(());
            }
        };

        batch.grow(owner.len());
        // `skipped.operations` may have dropped the event.
        if batch.records.len() == records {
            batch.row_dropped();
        }
        let event = capture.incomplete.add(self.emitted(table, owner, records..batch.records.len(), lacking));

        // An update has several events only if it changes the key.
        if matches!(self, Self::Update(..)) && batch.records.len() > records + 1 {
            capture.output.note(&table.id, StreamEvent::KeyUpdated);
        }
        if table.is_partitioned && !matches!(self, Self::Insert(_)) {
            capture.output.note_partition_row(&table.id);
        }
        if let Some(event) = event {
            capture.output.note(&table.id, event);
        }
        Ok(())
    }

    fn emitted<'b>(
        self,
        table: &'b Arc<Table>,
        message: &'b Bytes,
        records: Range<usize>,
        lacking: Vec<usize>,
    ) -> EmittedChange<'b>
    where
        'a: 'b,
    {
        EmittedChange { table, message, old: self.before(), new: self.after(), records, lacking }
    }
}
