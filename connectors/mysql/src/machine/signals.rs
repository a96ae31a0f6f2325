//! Connects the shared [`SignalExecutor`] to this source: decodes the signal table, and applies effects to the offset.

use super::{
    capture::{Capture, Notice},
    command::{Channel, Command, Listed},
    incremental, read_requests,
    reads::Reads,
    topics,
};
use crate::{
    error::Result,
    table::{Scope, Table},
};
use levada_connector_api::{TaskSignal, Value};
use levada_connector_debezium::signal::{
    Gathering, RequestContext, SignalColumns, SignalEffect, SignalExecutor, TableRequest,
};
use levada_table_sync::source::scheduler::Purpose;

/// The signals of one machine.
#[derive(Debug, Default)]
pub(super) struct Signals {
    executor: SignalExecutor,
    /// Whether the next list of tables is for [`Self::check_selection`].
    is_checking_selection: bool,
}

impl Signals {
    /// Whether a signal has been taken, but the offset does not have its effect yet.
    pub(super) fn is_busy(&self) -> bool {
        self.is_checking_selection || self.executor.is_busy()
    }

    /// Lists the captured tables at the start, for the guardrail and for `snapshot.new.tables`.
    pub(super) fn check_selection(&mut self, capture: &mut Capture) {
        self.is_checking_selection = true;
        capture.commands.push_back(Command::ListTables);
    }

    /// Queues a row of the signal table.
    pub(super) fn row(&mut self, table: &Table, row: &[Value]) {
        let columns = SignalColumns::new(table.columns.iter().map(|column| column.name.as_str()));

        self.executor.row_inserted(columns, |index| match row.get(index) {
            Some(Value::String(text)) => Some(text.as_str()),
            _ => None,
        });
    }

    /// Queues the signals of a channel.
    pub(super) fn fetched(&mut self, channel: Channel, signals: Vec<TaskSignal>, capture: &mut Capture) {
        self.executor.fetched(channel, signals, &mut capture.offset.signals);
    }

    /// Takes the response to [`Command::ListTables`].
    pub(super) fn tables_listed(&mut self, tables: &[Listed], capture: &mut Capture) -> Result<()> {
        if std::mem::take(&mut self.is_checking_selection) {
            capture.check_table_count(tables)?;
            request_new_tables(tables, capture);
            return Ok(());
        }

        let Capture { config, offset, history, planner, .. } = capture;
        let mut names: Vec<_> = tables.iter().map(|table| table.name.to_string()).collect();
        names.retain(|name| !planner.scope.is_signal_table(name));

        let blocking = offset.blocking.iter().flat_map(|blocking| &blocking.tables);
        let context = RequestContext {
            config: &config.snapshot,
            gathering: Gathering::after(offset.incremental.tables.iter().chain(blocking)),
            resync: &mut history.resync,
            copies: history.tracker.copies.as_mut(),
            redaction: &planner.scope.filters.redaction,
        };
        if self.executor.tables_listed(&names, context) {
            planner.scope.forget_decisions();
            capture.discard_plans();
        }
        Ok(())
    }

    /// Applies the effects of the queued signals, until one needs the list of captured tables.
    pub(super) fn apply(&mut self, capture: &mut Capture, reads: &mut Reads) {
        let mut acknowledged = None;

        while let Some(effect) = self.executor.next_effect() {
            match effect {
                SignalEffect::ListTables => return capture.commands.push_back(Command::ListTables),
                SignalEffect::ReadInChunks(tables) => incremental::request(capture, tables),
                SignalEffect::ReadBlocking(tables) => read_requests::request_whole(capture, tables),
                SignalEffect::ReplaceRows(tables) => read_requests::request_refills(capture, tables),
                SignalEffect::ResyncRequested => capture.history.request_scan(),
                SignalEffect::RetryReads => reads.parts.scheduler.retry_all(),
                SignalEffect::StopChunks(patterns) => {
                    reads.parts.cancel(capture, |purpose, _| purpose == Purpose::Incremental);
                    incremental::stop(capture, |table| {
                        patterns.as_ref().is_none_or(|patterns| patterns.matches(table))
                    });
                }
                SignalEffect::SetPaused(is_paused) => incremental::pause(capture, is_paused),
                SignalEffect::Repair(id, repair) => capture.repairs.push(id, repair),
                // The binlog shows when a scan is needed.
                SignalEffect::Scan(_) => {}
                SignalEffect::SuspectRestore(suspicion) => {
                    let now_ms = capture.now_ms();
                    capture.history.tracker.take_suspicion(&suspicion, now_ms);
                }
                SignalEffect::EndRepair(end) => {
                    capture.announcer.repair_ended(capture.history.tracker.histories(), end);
                }
                SignalEffect::Announce(request) => {
                    capture.announcer.request(capture.history.tracker.histories(), request);
                }
                SignalEffect::Forget(signal) => topics::forget(&signal, capture),
                SignalEffect::ReturnToNamedTopics(tables) => {
                    for table in &tables {
                        topics::return_to_named_topic(table, capture);
                    }
                }
                SignalEffect::Inform(text) => capture.inform(text),
                SignalEffect::Warn(text) => capture.warn(text),
                SignalEffect::Report(reports) => capture.notices.push(Notice::Problems("signals", reports)),
                SignalEffect::Acknowledge(channel) => acknowledged = Some(channel),
            }
        }

        capture.commands.push_back(Command::Deliver);
        capture.commands.extend(acknowledged.map(Command::ForgetSignals));
    }
}

/// With `snapshot.new.tables=incremental`, requests the tables that the offset's lists did not select.
fn request_new_tables(tables: &[Listed], capture: &mut Capture) {
    let selection = (capture.config.snapshot.new_tables == "incremental").then(|| Scope::stored_form(&capture.config));
    let earlier = std::mem::replace(&mut capture.offset.selection, selection);
    let Some(earlier) = earlier.filter(|_| capture.offset.selection.is_some()) else { return };
    let was_selected = Scope::of_stored(&earlier);
    let new = tables.iter().filter(|table| !was_selected(&table.name)).map(|table| table.name.to_string());
    let new = new.filter(|table| !capture.awaits_snapshot(table)).map(|table| TableRequest { table, filter: None });
    let new = new.collect();
    incremental::request(capture, new);
}
