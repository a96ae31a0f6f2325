//! Decides where the change of a row goes: to the signals, to a read that is in progress, or into events.

use super::{Stream, relations::WaitingRow};
use crate::{
    cdc::machine::{
        changes::Change,
        command::{Command, MirrorResponse},
        events::output::RowOrigin,
        now::Now,
        reads::loads::ChangeOrder,
        state::members::Member,
    },
    error::Result,
    event::EventTime,
    pgoutput::{Message, Relation, delete_message, insert_message},
    table::{RowError, RowSource, Table, passage},
};
use levada_connector_api::Bytes;
use levada_connector_debezium::redaction::Passage;
use levada_table_sync::{StreamEvent, Unlogged};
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
    /// Takes a response for the mirror, and with it the row that has waited for its table's definition.
    pub(super) fn mirror_responded(&mut self, response: MirrorResponse, now: Now) -> Result<()> {
        let (Some(mirror), capture) = (&mut self.mirror, &mut self.capture) else { return Ok(()) };
        match response {
            MirrorResponse::Identified(present) => {
                let Some((oid, row)) = self.relations.take_waiting() else { return Ok(()) };
                mirror.identified(capture, oid, present.map(|table| *table), now);
                return self.message(row.lsn, &row.message, Message::parse(&row.message)?, now);
            }
            MirrorResponse::Scanned(scan) => mirror.scanned(capture, scan, now),
        }
        Ok(())
    }

    /// Takes the publication's members, which decide where the next changes go and which tables are read.
    pub(super) fn members_listed(&mut self, members: Arc<[Member]>, now: Now) -> Vec<Command> {
        let capture = &mut self.capture;
        self.routes.follow(capture, &self.relations, &mut self.names);
        capture.ledger.follow_renames(&members);

        let members = self.names.listed(capture, members);
        self.reads.members_listed(capture, &members, now);

        let scheduler = &mut self.reads.scheduler;
        let joining = self.joins.as_mut().and_then(|joins| joins.listed(capture, scheduler, &members, now));
        joining.into_iter().chain(self.findings.listed(capture, &members)).collect()
    }

    /// Handles the announcement of a table, which decides where its next changes go.
    pub(super) fn announce(&mut self, relation: Relation, now: Now) {
        self.signals.announce(&relation, self.capture.config.snapshot.source_channel());
        if self.capture.planner.filters().redaction.filters_rows() {
            self.old_rows.announce(&relation);
        }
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
        let table = self.table(oid)?;
        let is_row = !matches!(change, Change::Truncate);
        self.relations.note_partition(&mut self.capture, oid, is_row);
        self.old_rows.changed(oid, is_row);
        let (xid, commit) = self.transactions.open.as_ref().map(|open| (open.xid, open.commit)).unzip();

        if table.as_ref().is_some_and(|table| self.needs_labels(lsn, table, &change))
            && let Some(command) = self.relations.relabel(oid, xid, WaitingRow { lsn, message: owner.clone() })
        {
            self.commands.push_back(command);
            return Ok(());
        }

        let passage = table.as_ref().map_or(Passage::Whole, |table| self.passage(oid, table, &change));
        match (passage, change) {
            (Passage::Entered, Change::Update(old, new)) => return self.crossed(lsn, &insert_message(oid, new, old)?),
            (Passage::Left, Change::Update(Some(old), _)) => return self.crossed(lsn, &delete_message(oid, old)?),
            _ => self.change_count += 1,
        }

        let capture = &mut self.capture;
        if let Some(table) = &table
            && passage == Passage::Whole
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

        let Some(table) = table else { return Ok(()) };
        if passage == Passage::Missed {
            self.missed(oid, &table);
        }
        if passage != Passage::Whole || self.overlap.skips(oid, &table, &change) {
            return Ok(());
        }

        let capture = &mut self.capture;
        if self.overlap.has_exceptions() {
            // The overlap's exceptions are not stored in the offset, so no change may be skipped after a restart.
            capture.ledger.covered = None;
        }
        let moment = self.transactions.moment(&capture.ledger.log, lsn);
        self.emit(oid, change, table, owner, &moment)
    }

    /// Whether the catalog has to be queried for an enum label of a change. A mirror has done that before.
    fn needs_labels(&mut self, lsn: u64, table: &Table, change: &Change<'_>) -> bool {
        if table.mirrored.is_some() {
            return false;
        }
        if change.after().is_some_and(|row| !table.labels.have(row)) {
            return true;
        }

        // A label that the catalog lacks too was renamed since.
        let is_unknown = change.before().into_iter().chain(change.after()).any(|row| table.lacks_filter_label(row));
        is_unknown && self.relabeled_at.replace(lsn) != Some(lsn)
    }

    /// What the table's row filter leaves of a change.
    fn passage(&self, oid: u32, table: &Table, change: &Change<'_>) -> Passage {
        // A scan can stop a table that the server does not announce again, so that its plan is outdated.
        if self.capture.planner.filters().redaction.has_filter_stop(oid.into()) {
            return Passage::Hidden;
        }

        let Some(filter) = &table.filter else { return Passage::Whole };

        let is_update = matches!(change, Change::Update(..));
        let old = change.before();
        passage(filter, old, change.after(), is_update, |test| self.old_rows.have(oid, test.place, old))
    }

    /// Handles the insert or the delete that stands for an update across a row filter.
    fn crossed(&mut self, lsn: u64, message: &Bytes) -> Result<()> {
        match Message::parse(message)? {
            Message::Insert(oid, new) => self.change(lsn, message, oid, Change::Insert(new)),
            Message::Delete(oid, old) => self.change(lsn, message, oid, Change::Delete(old)),
            _ => Ok(()),
        }
    }

    /// Has a table repaired, because its row filter cannot decide one of its changes (invariant 17).
    fn missed(&mut self, oid: u32, table: &Table) {
        let now_ms = self.capture.output.emitter.now_micros() / 1000;

        match table.mirrored.as_ref().map(|own| own.source) {
            None => self.capture.output.note(&table.id, StreamEvent::Unlogged(Unlogged::Unfiltered)),
            // A read has the change, or will.
            Some(RowSource::Skipped) => {}
            Some(_) => {
                self.capture.planner.copies.unlogged(oid.into(), Unlogged::Unfiltered, now_ms);
                self.capture.ledger.owes_offset = true;
                if let Some(mirror) = &mut self.mirror {
                    mirror.wake();
                }
            }
        }
    }

    /// Tells the topic of a change log about a plan, before its first event.
    fn announce_plan(&mut self, oid: u32, table: &Table) {
        if self.capture.announcements.announcer.is_unchecked(&table.topic, &table.value_schema) {
            self.capture.announce_change(table, self.relations.info(oid));
        }
    }

    /// Emits the events of a change. A mirror sends a column as text once it has a value that its schema cannot hold. If
    /// that does not help, only this table stops: its resynchronization fails on the same row, and reports it.
    fn emit(
        &mut self,
        oid: u32,
        change: Change<'_>,
        mut table: Arc<Table>,
        owner: &Bytes,
        moment: &EventTime,
    ) -> Result<()> {
        let records = self.capture.output.batch.records.len();
        let bytes = self.capture.output.batch.bytes;

        self.announce_plan(oid, &table);
        while let Err(error) = change.emit(&mut self.capture, &table, owner, moment) {
            let Some((mirror, own)) = self.mirror.as_mut().zip(table.mirrored.as_ref()) else {
                if let Some(relaxed) = self.relations.relax(&self.capture, oid, &error) {
                    table = relaxed;
                    self.announce_plan(oid, &table);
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
