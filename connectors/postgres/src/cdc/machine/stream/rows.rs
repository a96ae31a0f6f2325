//! Decides where the change of a row goes: to the signals, to a read that is in progress, or into events.

use super::{Stream, relations::WaitingRow};
use crate::{
    cdc::machine::{changes::Change, command::Command, events::output::RowOrigin, now::Now, reads::loads::ChangeOrder},
    error::Result,
    event::Moment,
    pgoutput::{Message, Relation},
    table::{RowError, RowSource, Table},
};
use levada_connector_api::Bytes;
use std::sync::Arc;

/// The OIDs of the tables that a message changes.
pub(super) fn changed_tables<'a>(message: &'a Message<'_>) -> &'a [u32] {
    match message {
        Message::Insert(oid, _) | Message::Update(oid, ..) | Message::Delete(oid, _) => std::slice::from_ref(oid),
        Message::Truncate(oids) => oids,
        _ => &[],
    }
}

impl Stream {
    /// Handles the announcement of a table, which decides where its next changes go.
    pub(super) fn announce(&mut self, relation: Relation, now: Now) {
        self.signals.announce(&relation, self.capture.config.snapshot.source_channel());
        if let Some(mirror) = &mut self.mirror {
            mirror.routes.announce(relation);
            return;
        }

        let xid = self.transactions.open.as_ref().map(|open| open.xid);
        self.names.announce(&relation);
        self.commands.extend(self.relations.announce(&self.capture, relation, xid, &self.commits, now));
    }

    /// Announces a table that a message changes, if the server has omitted its new name. The message is then handled again.
    pub(super) fn waits_for_name(&mut self, lsn: u64, owner: &Bytes, message: &Message<'_>, now: Now) -> bool {
        let Some(relation) = self.names.missing_announcement(changed_tables(message)) else { return false };

        self.announce(relation, now);
        self.waiting_change = Some(WaitingRow { lsn, message: owner.clone() });
        true
    }

    /// Advances the position to a change, and emits its events unless they are skipped.
    pub(super) fn change(&mut self, lsn: u64, owner: &Bytes, oid: u32, change: Change<'_>) -> Result<()> {
        self.change_count += 1;
        let table = self.table(oid)?;
        let capture = &mut self.capture;
        self.relations.note_partition(capture, oid, !matches!(change, Change::Truncate));
        let (xid, commit) = self.transactions.open.as_ref().map(|open| (open.xid, open.commit)).unzip();

        if table
            .as_ref()
            .zip(change.after())
            .is_some_and(|(table, row)| table.mirrored.is_none() && !table.labels.have(row))
            && let Some(command) = self.relations.relabel(oid, xid, WaitingRow { lsn, message: owner.clone() })
        {
            self.commands.push_back(command);
            return Ok(());
        }

        if let Some(table) = &table
            && self.reads.before_change(capture, table, &change, self.transactions.open.as_ref()) != ChangeOrder::Now
        {
            self.waiting_change = Some(WaitingRow { lsn, message: owner.clone() });
            return Ok(());
        }

        if self.transactions.was_sent(lsn) {
            return Ok(());
        }

        self.names.changed(capture, oid, table.as_deref());

        if capture.table_schemas.has_announcements() {
            let at = (commit.unwrap_or(0), lsn);
            let moment = self.transactions.moment(&capture.ledger.log, lsn);
            if let Err(rejection) =
                capture.table_schemas.before_row(oid, at, &moment, &capture.planner, &mut capture.output)
            {
                self.rejection = Some(rejection);
                self.commands.push_back(Command::Deliver);
                return Ok(());
            }
        }

        capture.ledger.log.pass_change(lsn, change.kind());
        if let Change::Insert(row) = change
            && self.signals.row(oid, row)?
        {
            self.commands.extend(self.signals.apply(capture, &mut self.reads));
        }

        let Some(table) = table.filter(|table| !self.overlap.skips(oid, table, &change)) else { return Ok(()) };
        if self.overlap.has_exceptions() {
            // The overlap's exceptions are not stored in the offset, so no change may be skipped after a restart.
            capture.ledger.covered = None;
        }
        let moment = self.transactions.moment(&capture.ledger.log, lsn);
        self.emit(oid, change, table, owner, &moment)
    }

    /// Emits the events of a change. A mirror sends a column as text once it has a value that its schema cannot hold. If
    /// that does not help, only this table stops: its reload fails on the same row, and reports it.
    fn emit(
        &mut self,
        oid: u32,
        change: Change<'_>,
        mut table: Arc<Table>,
        owner: &Bytes,
        moment: &Moment,
    ) -> Result<()> {
        let records = self.capture.output.batch.records.len();
        let bytes = self.capture.output.batch.bytes;

        while let Err(error) = change.emit(&mut self.capture, &table, owner, moment) {
            let Some((mirror, own)) = self.mirror.as_mut().zip(table.mirrored.as_ref()) else {
                if let Some(relaxed) = self.relations.relax(&self.capture, oid, &error) {
                    table = relaxed;
                    continue;
                }
                return self.capture.output.bad_row_of(&table.id, RowOrigin::Stream, &error);
            };
            if own.source == RowSource::Skipped {
                self.capture.output.warn(format!("only mirroring sinks get a change, by a resynchronization: {error}"));
                break;
            }
            if !self.capture.planner.make_textual(&table, &error) {
                if !matches!(error, RowError::Null { .. }) && self.capture.output.bad_row(&error).is_ok() {
                    break;
                }
                self.capture.planner.copies.doubt(oid.into());
            }
            mirror.routes.forget(oid);
            mirror.wake();
            let Some(skipped) = self.table(oid)? else { break };
            table = skipped;
        }

        if let Some(deletes) = self.capture.planner.copies.streamed_deletes(oid.into())
            && !matches!(change, Change::Update(None, _))
        {
            let key = |row| table.tuple_key(row, change.before());
            deletes.changed(change.before().and_then(key), change.after().and_then(key));
        }

        let batch = &mut self.capture.output.batch;
        match table.mirrored.as_ref().map(|own| own.source) {
            Some(RowSource::Skipped) => {}
            Some(_) if table.key_schema().is_none() => {
                let added = batch.bytes - bytes;
                self.reads.mirrored.postpone(batch, records, added, oid, &change);
            }
            // An update without an event does not replace the row that is being read.
            _ if matches!(change, Change::Update(..)) && batch.records.len() == records => {}
            _ => self.reads.changed(oid, &table, &change, owner, self.transactions.open.as_ref()),
        }
        Ok(())
    }
}
