//! Connects the shared [`SignalExecutor`] to this source: decodes the signal table, and applies effects to the ledger.

use super::boundary;
use crate::{
    catalog::TableId,
    cdc::machine::{
        command::{Channel, Command, Query},
        events::output::Notice,
        reads::{Reads, loads::Loads},
        state::{capture::Capture, tables::Method},
    },
    error::Result,
    pgoutput::{Cell, Relation, Tuple},
    signal::{Gathering, RequestContext, SignalColumns, SignalEffect, SignalExecutor},
};
use levada_connector_api::TaskSignal;
use levada_table_format::records::DeleteLimit;
use levada_table_sync::source::scheduler::Purpose;
use std::collections::BTreeSet;

/// The signals of one stream.
#[derive(Debug, Default)]
pub(crate) struct Signals {
    executor: SignalExecutor,
    /// The OID and the columns of the signal table.
    table: Option<(u32, SignalColumns)>,
}

impl Signals {
    /// Records the signal table when the server announces it.
    pub(crate) fn announce(&mut self, relation: &Relation, signal_table: Option<&str>) {
        if signal_table == Some(&format!("{}.{}", relation.schema, relation.name)) {
            let names = relation.columns.iter().map(|column| column.name.as_str());
            self.table = Some((relation.oid, SignalColumns::new(names)));
        }
    }

    /// Queues an inserted row if it belongs to the signal table, and returns whether it does.
    pub(crate) fn row(&mut self, oid: u32, mut row: Tuple<'_>) -> Result<bool> {
        let Some((_, columns)) = self.table.filter(|(own, _)| *own == oid) else { return Ok(false) };

        let mut cells = Vec::new();
        while let Some(cell) = row.next()? {
            cells.push(match cell {
                Cell::Text(text) => Some(String::from_utf8_lossy(text)),
                _ => None,
            });
        }

        self.executor.row_inserted(columns, |index| cells.get(index)?.as_deref());
        Ok(true)
    }

    /// Queues the signals of a channel.
    pub(crate) fn fetched(&mut self, capture: &mut Capture, channel: Channel, signals: Vec<TaskSignal>) {
        self.executor.fetched(channel, signals, &mut capture.ledger.signals);
    }

    /// Takes the response to [`Query::Captured`].
    /// Returns whether a signal has resumed a stopped table.
    pub(super) fn captured_listed(&mut self, capture: &mut Capture, captured: &[(u32, TableId)]) -> bool {
        let Capture { config, ledger, planner, .. } = capture;

        let mut names: Vec<_> = captured.iter().map(|(_, id)| id.to_string()).collect();
        names.retain(|name| Some(name) != config.snapshot.signal_table.as_ref());

        let waiting = ledger.tables.waiting(Method::InChunks).chain(ledger.tables.waiting(Method::Whole));
        let redaction = planner.filters().redaction.clone();
        let context = RequestContext {
            redaction: &redaction,
            config: &config.snapshot,
            gathering: Gathering::after(waiting),
            resync: &mut ledger.resync,
            copies: config.preset.is_mirror().then_some(&mut planner.copies),
        };
        self.executor.tables_listed(&names, context)
    }

    /// Applies the effects of the queued signals, and returns the commands for those that need the shell.
    pub(crate) fn apply(&mut self, capture: &mut Capture, reads: &mut Reads) -> Vec<Command> {
        let mut commands = Vec::new();

        while let Some(effect) = self.executor.next_effect() {
            let Capture { announcements, ledger, output, .. } = &mut *capture;
            match effect {
                SignalEffect::ListTables => commands.push(Command::Query(Query::Captured)),
                SignalEffect::ReadInChunks(tables) => ledger.tables.request_in_chunks(tables),
                SignalEffect::ReadBlocking(tables) => ledger.tables.request_whole(tables),
                SignalEffect::ReplaceRows(tables) => request_refills(capture, &reads.loads, tables),
                // The mirror scans its catalog periodically.
                SignalEffect::ResyncRequested => {}
                SignalEffect::RetryReads => reads.scheduler.retry_all(),
                SignalEffect::StopChunks(patterns) => {
                    let is_stopped = |table: &str| patterns.as_ref().is_none_or(|patterns| patterns.matches(table));
                    if ledger.tables.stop_chunks(is_stopped) {
                        reads.scheduler.parts.cancel(|part| part.plan.purpose == Purpose::Incremental);
                    }
                }
                SignalEffect::SetPaused(is_paused) => ledger.tables.set_paused(is_paused),
                SignalEffect::Repair(id, repair) => reads.chunks.repairs.push(id, repair),
                SignalEffect::Scan(position) => ledger.awaited_scan = ledger.awaited_scan.max(position),
                SignalEffect::SuspectRestore(suspicion) => output.notices.push(Notice::SuspectedRestore(suspicion)),
                SignalEffect::EndRepair(end) => {
                    announcements.with(|announcer, histories| announcer.repair_ended(histories, end));
                }
                SignalEffect::Announce(request) => {
                    announcements.with(|announcer, histories| announcer.request(histories, request));
                }
                SignalEffect::Forget(signal) => {
                    announcements.changing(|announcer, histories| announcer.forget(histories, &signal));
                }
                SignalEffect::ReturnToNamedTopics(tables) => return_to_named_topics(capture, &tables),
                SignalEffect::Inform(text) => output.inform(text),
                SignalEffect::Warn(text) => output.warn(text),
                SignalEffect::Report(reports) => output.notices.push(Notice::Problems("signals", reports)),
                SignalEffect::Acknowledge(channel) => {
                    commands.extend([Command::Checkpoint, Command::ForgetSignals(channel)]);
                }
            }
        }

        commands
    }
}

/// Gives renamed tables the topics of their names. The next listing plans them again, before their reads begin.
fn return_to_named_topics(capture: &mut Capture, tables: &[String]) {
    let Capture { announcements, output, planner, .. } = capture;
    let now_ms = output.emitter.now_micros() / 1000;

    announcements.changing(|announcer, histories| {
        for table in tables {
            if histories.return_to_named_topic(table, now_ms) {
                planner.filters().topics.follow(histories);
                announcer.await_scan(histories);
            }
        }
    });
}

/// Requests a truncation and all rows of each table. The refill of a table that is right so far may be in step.
fn request_refills(capture: &mut Capture, loads: &Loads, tables: Vec<(String, DeleteLimit)>) {
    // A blocking snapshot's rows are ahead of the stream.
    let has_loads = capture.load_limits.is_some() && loads.is_listed;
    let copying: BTreeSet<_> = boundary::copying(&capture.ledger, loads).cloned().collect();

    for (table, limit) in &tables {
        let is_vouched = capture.announcements.with(|announcer, histories| announcer.vouches_for(histories, table));

        let refills = &mut capture.ledger.refills;
        let lacks_rows = copying.contains(table) || (refills.is_open(table) && !refills.is_in_step(table));

        refills.request(table, *limit);
        if has_loads && is_vouched && !lacks_rows {
            refills.allow_in_step(table);
        } else {
            refills.forbid_in_step(table);
        }
    }
    capture.ledger.members.request(tables.into_iter().map(|(table, _)| table));
}
