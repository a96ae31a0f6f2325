//! The state that the parts of the machine share.

use super::{
    command::{Command, JobQueue, Listed},
    history::History,
};
use crate::{
    binlog::TableName,
    config::SourceConfig,
    error::{Error, Result},
    event::{Emitter, EventTime, Origin, SchemaChanges},
    offset::{Offset, WholeReads},
    position::LogPosition,
    table::{Definition, Planner, Table, with_earlier_types},
};
use levada_connector_api::{
    Bytes, Config, Diagnostic, SourceOffset, SourcePartition, SourceRecord, Str, packed::PolledRecord,
};
use levada_connector_debezium::{
    announcements::{Announcer, Reading},
    config::{FailureMode, GuardrailAction},
    envelope::SnapshotMark,
    incremental::IncrementalProgress,
    load::load_limits,
    naming::Naming,
    progress::Copying,
    record_limit::RecordLimits,
    refills::Refills,
    repair::Repairs,
    signal::TableRequest,
};
use levada_table_sync::{
    Histories, Outline, Renames, StreamEvent,
    consistency::Boundary,
    source::reader::{Limits, StreamedKeys},
};
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

/// The size of a full batch. It is small, so that its records are still in the CPU caches when they are converted.
const BATCH_BYTES: usize = 256 << 10;

/// Records for the runtime, and the offset after them.
#[derive(Debug, Default)]
pub(crate) struct Delivery {
    pub records: Vec<PolledRecord>,
    /// `None` if a task could not resume after these records.
    pub offset: Option<SourceOffset>,
    /// The tables' identities and histories that have changed up to that offset.
    pub states: Vec<(SourcePartition, SourceOffset)>,
    /// Set if that offset lies between two transactions, and the mirror keeps them whole.
    pub boundary: Option<Boundary>,
    /// Whether all tables are read, and nothing is streamed.
    pub is_last: bool,
}

/// A message for the operator.
#[derive(Debug)]
pub(crate) enum Notice {
    Warning(String),
    Info(String),
    /// Sets or clears the reason why a table is not read.
    Delay(Option<Box<Diagnostic>>),
    /// Replaces the problems of one part of the task.
    Problems(&'static str, Vec<Diagnostic>),
    /// A snapshot begins, or resumes after `done` tables. The others have these estimated row counts.
    SnapshotBegun {
        done: usize,
        estimates: Vec<u64>,
    },
    TableBegun {
        name: String,
        estimate: u64,
    },
    TableEnded(String),
    SnapshotEnded,
    /// Replaces the progress of a mirror's reads.
    Copying(Copying),
    Incremental(Option<IncrementalProgress>),
}

/// The plan of a table's rows in the stream, and the part of its table map that it was built from.
pub(super) struct StreamPlan {
    /// The server assigns a new id whenever it opens the table again, as after a rename.
    pub table_id: u64,
    pub definition: Bytes,
    pub table: Arc<Table>,
}

/// The shared state.
pub(super) struct Capture {
    pub config: SourceConfig,
    /// The connector's name, for remedies.
    pub connector: String,
    /// The identity of the server.
    pub server: Str,
    /// The state after the records so far.
    pub offset: Offset,
    pub planner: Planner,
    pub history: History,
    /// The limits of the reads, if tables are loaded beside the stream.
    pub load_limits: Option<Limits>,
    /// What the topics of a change log are told about their tables.
    pub announcer: Announcer,
    pub streamed_keys: StreamedKeys,
    /// The plans that a view has made for the waiting loads, by table. Each saves the part that only describes it.
    pub load_plans: HashMap<String, Table>,
    pub repairs: Repairs,
    /// The largest record of each topic that has had a large row.
    pub record_limits: RecordLimits,
    pub emitter: Emitter,
    /// The schema change topic, unless it is disabled.
    pub schema_changes: Option<SchemaChanges>,
    /// The stream's plans, by database and table.
    pub plans: HashMap<(Str, Str), StreamPlan>,
    /// How often all plans were discarded.
    pub plan_epoch: u64,
    /// What the catalog has said for the event that is being handled.
    pub definitions: HashMap<TableName, Option<Definition>>,
    /// The commands that precede any new decision.
    pub commands: VecDeque<Command>,
    pub jobs: JobQueue,
    pub notices: Vec<Notice>,
    /// The changes that were streamed since the shell last asked.
    pub changes: u64,
    /// The queries of `snapshot.select.statement.overrides`, by table.
    overrides: HashMap<String, String>,
    pub is_in_snapshot: Box<dyn Fn(&str) -> bool + Send>,
}

impl Capture {
    pub(super) fn new(
        config: &SourceConfig,
        raw: &Config,
        origin: &Origin,
        server: Str,
        mut offset: Offset,
        history: History,
    ) -> Self {
        // Debezium and earlier releases store only the time of the last transaction.
        let highest = offset.clock.0.or(offset.ts_sec.map(|seconds| seconds.saturating_mul(1_000_000)));
        offset.clock.0 = highest.filter(|_| history.has_preset());

        // A source that has become a mirror reads all its tables again.
        if config.preset.is_mirror() {
            offset.loads.clear();
            offset.refills = Refills::default();
        }
        let mut streamed_keys = StreamedKeys::default();
        for load in offset.loads.values() {
            streamed_keys.watch(&load.table);
        }

        let emitter = Emitter::new(config, origin);
        let (source, transaction) = (Arc::clone(&emitter.source_schema), Arc::clone(&emitter.schemas.transaction));
        let can_hold = config.snapshot.resyncs_new_tables() && !emitter.skips("t");
        let announcer =
            Announcer::new(Naming::new(&config.capture, &config.events), config.preset.is_changes(), can_hold);
        let query = |table: &String| {
            Some((
                table.trim().to_owned(),
                raw.get(&format!("snapshot.select.statement.overrides.{}", table.trim()))?.clone(),
            ))
        };
        Self {
            config: config.clone(),
            connector: raw.get("name").cloned().unwrap_or_default(),
            server,
            offset,
            schema_changes: config.tables.schema_changes.then(|| SchemaChanges::new(config, origin, &source)),
            planner: Planner::new(config, raw, source, transaction),
            emitter,
            plans: HashMap::new(),
            plan_epoch: 0,
            definitions: HashMap::new(),
            commands: VecDeque::new(),
            jobs: JobQueue::default(),
            notices: Vec::new(),
            changes: 0,
            history,
            load_limits: load_limits(raw, &config.snapshot, &config.events),
            announcer,
            streamed_keys,
            load_plans: HashMap::new(),
            repairs: Repairs::default(),
            record_limits: RecordLimits::new(raw),
            overrides: config.snapshot.overrides.iter().flatten().filter_map(query).collect(),
            is_in_snapshot: Box::new(config.snapshot.includes()),
        }
    }

    /// Whether the batch has reached `times` its usual size.
    pub(super) fn is_full(&self, times: usize) -> bool {
        let (records, bytes) = (self.emitter.batch.records.len(), self.emitter.batch.bytes);
        records >= times * self.config.binlog.max_batch as usize || (records > 0 && bytes >= times * BATCH_BYTES)
    }

    pub(super) fn now_ms(&self) -> i64 {
        self.emitter.now / 1_000_000
    }

    /// The stream's position and the present time.
    pub(super) fn moment(&self, mark: SnapshotMark) -> EventTime {
        EventTime::at(self.offset.position.log.clone(), self.offset.clock.read_time(self.emitter.now / 1000), mark)
    }

    pub(super) fn warn(&mut self, text: String) {
        self.notices.push(Notice::Warning(text));
    }

    pub(super) fn inform(&mut self, text: String) {
        self.notices.push(Notice::Info(text));
    }

    /// Notes that the stream has rows with a new plan, of a table that is not mirrored.
    pub(super) fn note_rows(&mut self, table: &Table) {
        let now_ms = self.now_ms();
        let history = &mut self.history;

        let mut scanned = Renames::new();
        if self.announcer.is_enabled() {
            if history.tracker.number_streamed(table) {
                history.request_scan();
            }
            scanned = self.announcer.scanned_names(history.tracker.histories(), &history.tracker.outline(table));
        }
        history.tracker.note_rows(table, &scanned, now_ms);
    }

    /// Emits the announcement that has to precede a change with this plan, or the further rows of a read, if any.
    pub(super) fn announce_change(&mut self, table: &Table) {
        if self.announcer.is_unchecked(&table.topic, &table.value_schema) {
            let reading = reading(&self.offset, &table.name, true);
            self.announce(table, |announcer, histories, outline| announcer.before_change(histories, outline, reading));
        }
    }

    /// Emits the announcement that has to precede a read without a truncation, if any.
    pub(super) fn announce_read(&mut self, table: &Table, is_first: bool) {
        let reading = if is_first { Reading::First } else { reading(&self.offset, &table.name, true) };
        self.announce(table, |announcer, histories, outline| announcer.before_read(histories, outline, reading));
    }

    fn announce(
        &mut self,
        table: &Table,
        decide: impl FnOnce(&mut Announcer, &Histories, &Outline) -> Vec<SourceRecord>,
    ) {
        // The signal table has no history that could store what its topic was told.
        if !self.history.is_change_log || self.planner.scope.is_signal_table(&table.name) {
            return;
        }

        let tracker = &self.history.tracker;
        let outline = with_earlier_types(&self.planner, tracker.histories(), tracker.outline(table));

        for record in decide(&mut self.announcer, tracker.histories(), &outline) {
            self.emitter.batch.push(record);
        }
    }

    /// Emits the truncation that precedes a read of all rows. That of a new mask takes effect at once (invariant 16).
    ///
    /// Only rows that are read `in_parts` have the values of their places in the stream.
    pub(super) fn begin_refill(&mut self, table: &Table, moment: &EventTime, in_parts: bool) {
        // The announcement settles the table's findings.
        if !in_parts || !self.announcer.vouches_for(self.history.tracker.histories(), &table.name) {
            self.offset.refills.forbid_in_step(&table.name);
        }
        self.announce(table, Announcer::before_resync);

        // The snapshot at a start precedes the scan that would show whether a rule is new.
        let is_unscanned = self.offset.initial.is_some() && !self.history.has_observed;
        let is_exposed = self.history.tracker.has_exposed_rows(&table.name)
            || (is_unscanned && self.planner.scope.filters.redaction.hides(table.table_name().parts()));

        let keeps_old_rows = self.announcer.marks_refills() && !is_exposed;
        let mark = self.offset.refills.begin(&table.name, keeps_old_rows);
        self.emitter.truncate(table, self.emitter.source(moment, table), mark);

        let event = if keeps_old_rows { StreamEvent::RefillBegun } else { StreamEvent::Truncated { position: None } };
        let now_ms = self.now_ms();
        self.history.tracker.streamed(&table.name, event, now_ms);
    }

    /// Called when all rows of a table were emitted. Emits the end marker, if its consumers wait for one.
    pub(super) fn end_refill(&mut self, table: &Table) {
        let batch = &self.emitter.batch.records;
        if let Some(marker) = self.offset.refills.end(&table.name, &table.topic, table.key_schema().as_ref(), batch) {
            self.emitter.batch.push(marker);
        }
    }

    /// Reports that a table without a key may have duplicates in its copies. `cause` is a clause.
    pub(super) fn report_repeats(&mut self, table: &str, cause: &str) {
        let now_ms = self.now_ms();
        self.history.tracker.repeated(table, now_ms);
        self.warn(format!("rows of table {table} may be sent twice, because {cause}"));
    }

    /// Handles changes that cannot become events. With a preset, the caller reports their table, which is then repaired,
    /// and the other tables continue.
    pub(super) fn reject(&mut self, cause: String) -> Result<()> {
        if !self.history.has_preset() {
            return self.reject_row(cause);
        }

        self.warn(format!("tables are resynchronized: {cause}"));
        Ok(())
    }

    /// Reports that a change log lacks a row of a table (invariant 17).
    pub(super) fn leave_out(&mut self, table: &str, cause: String, is_read: bool) {
        self.warn(format!("table {table} lacks a row until it is repaired: {cause}"));
        self.history.untried.insert(table.to_owned());

        let now_ms = self.now_ms();
        self.history.tracker.streamed(table, StreamEvent::Unsendable { cause, is_read }, now_ms);
    }

    /// Handles a row that cannot become an event, as `event.processing.failure.handling.mode` says.
    pub(super) fn reject_row(&mut self, cause: String) -> Result<()> {
        match self.config.events.failure {
            FailureMode::Fail => {
                return Err(Error::Data(format!(
                    "{cause}. To skip such changes, set event.processing.failure.handling.mode=warn, and request a snapshot \
                     of the table afterwards"
                )));
            }
            FailureMode::Warn => self.warn(format!("changes are skipped: {cause}")),
            FailureMode::Skip | FailureMode::Ignore => {}
        }
        Ok(())
    }

    /// Whether the catalog has been asked about a table for this event. If not, it is asked now.
    pub(super) fn has_definition(&mut self, name: &TableName) -> bool {
        let is_known = self.definitions.contains_key(name);
        if !is_known {
            self.commands.push_back(Command::Describe(name.clone()));
        }
        is_known
    }

    /// Has all tables planned and scanned again, because more is withheld.
    pub(super) fn discard_plans(&mut self) {
        self.plans.clear();
        self.load_plans.clear();
        self.plan_epoch += 1;
        self.history.tracker.forget_all();
        self.history.held = None;
        self.history.request_scan();
    }

    /// Whether neither a statement nor a scan has shown a table, so that it may be a hidden one under a new name (invariant 16).
    pub(super) fn is_unexplained(&self, name: &TableName) -> bool {
        let scope = &self.planner.scope;
        scope.filters.redaction.has_rules() && self.history.tracker.id_of(name).is_none() && scope.has_history(name)
    }

    /// Whether a table has a name whose topic may be another table's, and no scan has confirmed its own.
    pub(super) fn awaits_topic(&self, name: &TableName) -> bool {
        let tracker = &self.history.tracker;
        let routes = tracker.histories().routes();

        routes.has_moves()
            && self.planner.scope.has_history(name)
            && routes.needs_scan(tracker.id_of(name).unwrap_or(0), &name.to_string(), &self.planner.named_topic(name))
    }

    /// Whether a snapshot may have read a table as it was after the statement at `log`, or will.
    pub(super) fn may_have_read_after(&self, table: &str, log: &LogPosition) -> bool {
        let offset = &self.offset;
        let is_running = offset.initial.iter().chain(&offset.blocking).any(|queue| !queue.omits_rows);

        (is_running || offset.read_until.as_ref().is_some_and(|end| log < end)) && !self.awaits_snapshot(table)
    }

    /// Defers the read of a table that is newer than the stream's position. Masks and exclusions follow the statements in the
    /// stream, so they may not know its present names yet (invariant 16). So do a change log's topics and column numbers.
    pub(super) fn await_statements(&mut self, table: &Table) -> Result<()> {
        let name = table.table_name();
        let tracker = &self.history.tracker;
        let is_unplaced = match tracker.id_of(&name) {
            Some(_) => self.announcer.is_enabled() && !tracker.explains(table),
            None => self.awaits_topic(&name),
        };

        let (scope, history) = (&self.planner.scope, &mut self.history);
        let redaction = &scope.filters.redaction;
        let is_tracked = history.is_enabled && !history.is_fresh && !scope.is_signal_table(&table.name);
        if table.filter.is_undecided && !is_tracked {
            // No statement can explain the columns, so this stops the table.
            self.planner.scope.described(&name, &table.columns);
            return Ok(());
        }

        let is_same = |known: Vec<String>| table.visible_columns().map(|(_, column)| &column.name).eq(&known);
        let has_rules_in_place = !redaction.has_rules()
            || (!table.filter.is_undecided
                && history.tracker.explains(table)
                && redaction.protected_layout(name.parts()).is_none_or(is_same));
        if !is_tracked || (has_rules_in_place && !is_unplaced) {
            return Ok(());
        }
        history.tracker.forget(&name);
        history.request_scan();
        Err(Error::Busy(format!("table {name} was altered or renamed after its view began")))
    }

    /// The user's query for the snapshot of a table.
    pub(super) fn override_of(&self, table: &str) -> Option<&str> {
        self.overrides.get(table).map(String::as_str)
    }

    /// Whether the initial snapshot reads a table's rows.
    pub(super) fn snapshots_rows_of(&self, table: &str) -> bool {
        self.offset.initial.as_ref().is_some_and(|initial| !initial.omits_rows) && (self.is_in_snapshot)(table)
    }

    /// Whether the initial snapshot has yet to read all rows of a table. They will contain the changes that are streamed now.
    pub(super) fn awaits_snapshot(&self, table: &str) -> bool {
        let Some(initial) = &self.offset.initial else { return false };
        let is_waiting = match initial.tables.iter().position(|waiting| waiting.table == table) {
            Some(place) => place > 0 || initial.last.is_none(),
            None => initial.has_in_rest(table),
        };
        is_waiting && self.snapshots_rows_of(table) && self.override_of(table).is_none()
    }

    /// Applies `guardrail.collections.max`.
    pub(super) fn check_table_count(&mut self, tables: &[Listed]) -> Result<()> {
        let max = self.config.capture.max_tables as usize;
        if max > 0 && tables.len() > max {
            let text =
                format!("{} tables are captured, which is more than guardrail.collections.max={max}", tables.len());
            match self.config.capture.max_tables_action {
                GuardrailAction::Fail => return Err(Error::Setup(text)),
                GuardrailAction::Warn => self.warn(text),
            }
        }
        Ok(())
    }
}

/// How far a table has been read. `is_in_snapshots` says that the configuration lets snapshots read it.
pub(super) fn reading(offset: &Offset, table: &str, is_in_snapshots: bool) -> Reading {
    let is_named = |request: &TableRequest| request.table == table;
    let is_awaited = |queue: &WholeReads| queue.rest_from.is_some() || queue.tables.iter().any(is_named);
    let is_first = offset.initial.as_ref().is_some_and(|queue| !queue.truncates_all && !queue.omits_rows);
    let load = offset.loads.values().find(|load| load.table == table);

    if offset.refills.is_open(table) {
        Reading::Refill
    } else if is_first || load.is_some_and(|load| !load.is_trial) {
        Reading::First
    } else if load.is_some() || offset.initial.is_some() || offset.blocking.as_ref().is_some_and(is_awaited) {
        Reading::Awaited
    } else if offset.incremental.tables.iter().any(is_named) {
        Reading::Resend
    } else if is_in_snapshots {
        Reading::Done
    } else {
        Reading::Never
    }
}
