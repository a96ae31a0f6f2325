//! Turns the signals of all channels into their effects on a source, in order. Pure.

use super::{
    columns::SignalColumns,
    parse::{Gathering, Repair, Request, Signal, TableRequest},
    resolve::resolve,
    worker::JsonSignal,
};
use crate::{
    config::SnapshotConfig, kinds::SIGNAL_IGNORED, pattern::Patterns, redaction::Redaction, resync::Resync,
    unmatched::qualification,
};
use levada_connector_api::{Diagnostic, TaskSignal};
use levada_table_format::records::DeleteLimit;
use levada_table_sync::{
    AnnouncementRequest, ForgetTables, LogRepair, RepairEnd, RestoreSuspicion, Resumption,
    source::{Copies, Resync as CopyResync},
};
use std::collections::{BTreeMap, VecDeque};

/// The limits on the failures that the health shows (invariant 9).
const MAX_REPORTS: usize = 5;
const MAX_REPORT_CHARS: usize = 500;

/// A source of signals other than the signal table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channel {
    /// The worker: its REST interface and the signal topic.
    Worker,
    /// The file that `signal.file` names.
    File,
}

/// What a source has to do for a signal.
#[derive(Debug)]
pub enum SignalEffect {
    /// List the captured tables, and pass them to [`SignalExecutor::tables_listed`].
    ListTables,
    /// Add tables to the incremental snapshot.
    ReadInChunks(Vec<TableRequest>),
    /// Add tables to the blocking snapshot.
    ReadBlocking(Vec<TableRequest>),
    /// Send a truncation for each of these tables, and then its rows. Each has the limit on the rows that a copy may lose.
    ReplaceRows(Vec<(String, DeleteLimit)>),
    /// A copy waits for a resynchronization now. One that was stopped gets its table from the next scan of the catalog.
    ResyncRequested,
    /// Attempt the reads that have failed at once.
    RetryReads,
    /// Remove the matching tables from the incremental snapshot, or all of them.
    StopChunks(Option<Patterns>),
    /// Pause or resume the incremental snapshot.
    SetPaused(bool),
    /// Queue the repair with this id.
    Repair(String, Repair),
    /// Scan a mirror's catalog, unless a scan has begun after this log position.
    Scan(u64),
    /// Add a suspicion to a table's history, or withdraw it.
    SuspectRestore(RestoreSuspicion),
    /// Pass this to the source's `Announcer`.
    EndRepair(RepairEnd),
    /// Pass this to the source's `Announcer`.
    Announce(AnnouncementRequest),
    /// Pass this to the source's `Announcer`.
    Forget(ForgetTables),
    /// Give these tables the topics of their names, if those are free. A user has requested that with
    /// `--rename-topic`. Their [`Self::ReplaceRows`] follows.
    ReturnToNamedTopics(Vec<String>),
    /// Write to the log.
    Inform(String),
    /// Add to the task's warnings.
    Warn(String),
    /// Replace what the health says about signals.
    Report(Vec<Diagnostic>),
    /// Deliver an offset with the effects so far, and only then remove the signals from their channel.
    Acknowledge(Channel),
}

/// The state of a source that a request for tables depends on.
#[derive(Debug)]
pub struct RequestContext<'a> {
    /// The source's configuration.
    pub config: &'a SnapshotConfig,
    /// The room that the waiting tables leave in the offset.
    pub gathering: Gathering,
    /// The latest `levada resync`.
    pub resync: &'a mut Option<Resync>,
    /// The copies, if the source is a mirror.
    pub copies: Option<&'a mut Copies>,
    /// The source's rules. A user's resynchronization confirms the new column of a row filter.
    pub redaction: &'a Redaction,
}

/// A request that waits for the list of captured tables.
#[derive(Debug)]
struct UnresolvedRequest {
    id: String,
    request: Request,
    is_blocking: bool,
}

/// The signals that a source has received. After each input, the source applies every [`Self::next_effect`].
#[derive(Debug, Default)]
pub struct SignalExecutor {
    /// The signals that are not executed yet, with their ids.
    queue: VecDeque<(String, Signal)>,
    /// The channel that they came from, unless that is the signal table.
    channel: Option<Channel>,
    unresolved: Option<UnresolvedRequest>,
    effects: VecDeque<SignalEffect>,
    /// The failures since the last request that found all its tables. A sender gets no other response.
    reports: Vec<Diagnostic>,
}

impl SignalExecutor {
    /// Whether a signal has been received, but has not had all its effects.
    pub fn is_busy(&self) -> bool {
        !self.queue.is_empty() || !self.effects.is_empty() || self.unresolved.is_some() || self.channel.is_some()
    }

    /// Receives a new row of the signal table. `text_of` returns the text in the column with an index.
    pub fn row_inserted<'a>(&mut self, columns: SignalColumns, text_of: impl Fn(usize) -> Option<&'a str>) {
        let [id, kind, data] = columns.0.map(|index| text_of(index?));

        match kind {
            Some(kind) => self.receive(id.unwrap_or_default().to_owned(), kind, data),
            None => self.report(
                "a row of the signal table is ignored: it needs text in the columns id, type and data".to_owned(),
            ),
        }
    }

    /// Receives the signals of a channel, and advances the source's `topic_offsets` in the signal topic.
    pub fn fetched(&mut self, channel: Channel, signals: Vec<TaskSignal>, topic_offsets: &mut BTreeMap<i32, i64>) {
        self.channel = Some(channel);

        for TaskSignal { id, text, next } in signals {
            match JsonSignal::parse(&text) {
                // The worker repeats it until it sees that the stream has resumed.
                Some(json) if json.kind == Resumption::SIGNAL_TYPE => {}
                Some(json) => self.receive(json.id.unwrap_or(id), &json.kind, json.data.as_deref()),
                // An empty signal only conveys the start offset of the signal topic.
                None if text.is_empty() => {}
                None => self.report(format!("signal {id} is ignored: it is not a JSON object with type and data")),
            }
            topic_offsets.extend(next);
        }
    }

    fn receive(&mut self, id: String, kind: &str, data: Option<&str>) {
        match Signal::parse(kind, data) {
            Ok(Some(signal)) => self.queue.push_back((id, signal)),
            // Debezium writes its watermarks to a signal table that it shares with this source.
            Ok(None) if kind.starts_with("snapshot-window-") => {}
            Ok(None) => self.report(format!("signal {id} is ignored: signals of type {kind} do not exist")),
            Err(reason) => self.report(format!("signal {id} ({kind}) is ignored: {reason}")),
        }
    }

    /// The next effect. `None` if all signals are executed, or while one waits for [`Self::tables_listed`].
    pub fn next_effect(&mut self) -> Option<SignalEffect> {
        if let Some(effect) = self.effects.pop_front() {
            return Some(effect);
        }
        if self.unresolved.is_some() {
            return None;
        }

        let Some((id, signal)) = self.queue.pop_front() else {
            return self.channel.take().map(SignalEffect::Acknowledge);
        };

        let is_blocking = matches!(signal, Signal::Block(_));
        Some(match signal {
            Signal::Execute(request) | Signal::Block(request) => {
                self.unresolved = Some(UnresolvedRequest { id, request, is_blocking });
                SignalEffect::ListTables
            }
            Signal::Stop(names) if names.is_empty() => SignalEffect::StopChunks(None),
            Signal::Stop(names) => SignalEffect::StopChunks(Some(Patterns::new(&names))),
            Signal::Pause => SignalEffect::SetPaused(true),
            Signal::Resume => SignalEffect::SetPaused(false),
            Signal::Repair(repair) => SignalEffect::Repair(id, repair),
            Signal::Scan(position) => SignalEffect::Scan(position),
            Signal::SuspectRestore(suspicion) => SignalEffect::SuspectRestore(suspicion),
            Signal::EndRepair(end) => SignalEffect::EndRepair(end),
            Signal::Announce(request) => SignalEffect::Announce(request),
            Signal::Forget(tables) => SignalEffect::Forget(tables),
            Signal::Log(text) => SignalEffect::Inform(format!("signal: {text}")),
        })
    }

    /// Takes the qualified names of the `captured` tables other than the signal table, and executes the waiting
    /// request. Returns whether that resumes a stopped table, whose changes the stream has skipped so far.
    pub fn tables_listed(&mut self, captured: &[String], context: RequestContext<'_>) -> bool {
        let Some(signal) = self.unresolved.take() else { return false };

        // The worker repeats its signal until an offset confirms it.
        if !Resync::accept(context.resync, &signal.id) {
            return false;
        }

        let mut resumed = Vec::new();
        if signal.request.confirmation.is_some() {
            resumed = context.redaction.confirm_filters(&Patterns::new(&signal.request.tables));
        }

        let has_resumed = !resumed.is_empty();
        resumed.retain(|table| !captured.contains(table));
        self.execute(&signal, &[captured, &resumed].concat(), context);
        has_resumed
    }

    fn execute(&mut self, signal: &UnresolvedRequest, captured: &[String], context: RequestContext<'_>) {
        let RequestContext { config, gathering, resync, copies, .. } = context;
        let id = &signal.id;
        let is_resync = resync.as_ref().is_some_and(|latest| latest.id == *id);

        let resolved = match resolve(&signal.request, captured, gathering) {
            Ok(resolved) => resolved,
            Err(rejection) => {
                self.report(format!("signal {id} is ignored: {rejection}"));
                if is_resync {
                    *resync = None;
                }
                return;
            }
        };

        for name in &resolved.unknown {
            let fix = qualification(name, captured).map(|fix| format!("; {fix}")).unwrap_or_default();
            let message = format!("signal {id}: no captured table is called {name}{fix}");

            // The worker requests only known tables, so this one was just dropped or renamed. Its history reports that.
            // A renamed table keeps its changes, which must not count as corrected.
            if is_resync && let Some(resync) = resync.as_mut() {
                resync.note_unmatched(name);
                self.effects.push_back(SignalEffect::Warn(message));
            } else {
                self.report(message);
            }
        }
        if resolved.unknown.is_empty() {
            self.reports.clear();
            self.effects.push_back(SignalEffect::Report(Vec::new()));
        }

        let read = if let Some(copies) = copies {
            SignalEffect::ReadInChunks(self.request_copies(signal, resolved.tables, copies, resync))
        } else if is_resync && config.resyncs_new_tables() && signal.request.log_repair != Some(LogRepair::Overwrite) {
            // No repair reaches a log of changes, so only a truncation removes the rows that a table has lost.
            if signal.request.renames_topics {
                let tables = resolved.tables.iter().map(|request| request.table.clone());
                self.effects.push_back(SignalEffect::ReturnToNamedTopics(tables.collect()));
            }

            let confirmation = signal.request.confirmation.as_ref();
            let with_limit = |request: TableRequest| {
                let limit = confirmation.map(|confirmation| confirmation.limit(&request.table));
                (request.table, limit.unwrap_or_default())
            };
            SignalEffect::ReplaceRows(resolved.tables.into_iter().map(with_limit).collect())
        } else if signal.is_blocking {
            SignalEffect::ReadBlocking(resolved.tables)
        } else {
            SignalEffect::ReadInChunks(resolved.tables)
        };
        self.effects.extend([read, SignalEffect::RetryReads]);
    }

    /// Returns the tables of a mirror that are read in chunks. The others are resynchronized, without their conditions.
    fn request_copies(
        &mut self,
        signal: &UnresolvedRequest,
        tables: Vec<TableRequest>,
        copies: &mut Copies,
        resync: &mut Option<Resync>,
    ) -> Vec<TableRequest> {
        let mut in_chunks = Vec::new();

        for request in tables {
            match copies.request(&request.table, signal.request.confirmation.as_ref(), signal.is_blocking) {
                CopyResync::InPlace => in_chunks.push(request),
                CopyResync::WholeRead => self.effects.push_back(SignalEffect::ResyncRequested),
                CopyResync::Rejected => {
                    let warning = format!("table {} is not read: only `levada resync` confirms that", request.table);
                    self.effects.push_back(SignalEffect::Warn(warning));
                    if let Some(resync) = resync {
                        resync.note_unread(request.table);
                    }
                }
            }
        }

        in_chunks
    }

    /// Shows a signal's failure in the log and in the health.
    fn report(&mut self, message: String) {
        if self.reports.len() == MAX_REPORTS {
            self.reports.remove(0);
        }
        self.reports.push(ignored_signal(&message));

        self.effects.extend([SignalEffect::Warn(message), SignalEffect::Report(self.reports.clone())]);
    }
}

/// The report for a snapshot of some rows of a table without a key, which a log of changes would then have twice.
pub fn rejected_condition(table: &str) -> Diagnostic {
    ignored_signal(&format!(
        "the snapshot of table {table} is skipped: without a key, the rows of its condition would be duplicated; \
         omit the condition, or run `levada resync`"
    ))
}

fn ignored_signal(message: &str) -> Diagnostic {
    let text: String = message.chars().take(MAX_REPORT_CHARS).collect();

    // Dismissing one failure must not hide the next, whose id may differ only in a number.
    Diagnostic::note(text.clone()).with_kind(SIGNAL_IGNORED).with_occurrence(text)
}
