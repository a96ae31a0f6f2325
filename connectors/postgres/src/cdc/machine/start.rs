//! The start of a reader, from the inspection of the server to the open stream.
//!
//! The shell starts with [`StartCommand::FindHolder`]. Each command names the method that takes its result, and that
//! method returns the next command. The methods are in the order in which a start calls them.

pub(super) mod decision;
pub(super) mod gap;
pub(super) mod restore;

use self::{
    decision::{course, mirror_course, recovery},
    gap::{GapDecision, ServerFacts, end_of_timeline, evaluate},
};
use super::{
    handover::Restart,
    now::{Now, WallTime},
    snapshot::{Snapshot, SnapshotOpening, SnapshotSlot},
    state::{
        capture::Capture,
        commits::PendingCommits,
        ledger::SourceProgress,
        members::{Member, Members},
        start_plan::StartPlan,
    },
    stream::{Stream, throttle::ReadThrottle},
};
use crate::{
    catalog::{Holder, SlotState, TableId, TableInfo},
    config::MismatchStrategy,
    datatype::TYPE_RULES,
    doctor,
    error::{Error, Result},
    lsn::Lsn,
    offset::{Load, Position},
    signal::TableRequest,
    table::Table,
    table_schema::Origin,
};
use levada_connector_api::{Remedy, SourceOffset, SourcePartition};
use levada_connector_debezium::gap_wait::FoundGap;
use levada_table_sync::{Continuity, StreamGap, source::Copies};
use std::{collections::HashSet, sync::Arc, time::Duration};

/// The interval between checks for commits that wait for a standby.
const HELD_COMMIT_PAUSE: Duration = Duration::from_millis(200);
/// SQLSTATE of a slot that another session streams.
const IN_USE: &str = "55006";
/// SQLSTATE of a slot that was dropped between the inspection and the stream.
const UNDEFINED_OBJECT: &str = "42704";

/// What the shell has to do next before the stream runs.
#[derive(Debug)]
pub(crate) enum StartCommand {
    /// Find the session that reads the slot: [`Start::holder_found`].
    FindHolder,
    /// Compare the server with [`Start::stored`]: [`Start::inspected`].
    Inspection,
    /// Read the stored offsets of these partitions: [`Start::schemas_loaded`].
    LoadSchemas(Vec<SourcePartition>),
    /// Read the history file of this timeline: [`Start::history_read`].
    ReadHistory(i64),
    /// Create or alter the publication so that it has these tables: [`Start::published`].
    Publish(Vec<TableId>),
    /// List the commits that wait for a synchronous standby: [`Start::held_commits_listed`].
    ListHeldCommits,
    /// Create the slot: [`Start::slot_created`].
    CreateSlot {
        /// Whether a slot that exists is dropped first.
        replace: bool,
    },
    /// Look these tables up in the catalog, and plan them: [`Start::tables_planned`].
    PlanTables(Vec<u32>),
    /// Open the first snapshot's transaction, and read the tables as [`Start::snapshot_opened`] says: [`Start::snapshot_read`].
    ReadWhole(SnapshotSlot),
    /// Wait for this long, and continue with the command.
    Sleep(Duration, Box<Self>),
    /// Wait until the slot is free, but at most for this long, and continue with the command.
    AwaitFreeSlot(Duration, Box<Self>),
    /// Hand an offset to the task, and continue with the command.
    Checkpoint(Box<Self>),
    /// Have the server stream from this position: [`Start::into_stream`], or [`Start::stream_rejected`].
    OpenStream(Lsn),
    /// Wait until the task stops, because all configured work is done.
    Idle,
}

/// The state of the server at the start.
#[derive(Clone, Debug)]
pub(crate) struct Inspection {
    /// The server's identity, and how it differs from the stored position.
    pub server: ServerFacts,
    /// The slot, if there is one.
    pub slot: Option<SlotState>,
    /// The OID and name of every captured table.
    pub captured: Vec<(u32, TableId)>,
    /// The server's version: 150004.
    pub version: u32,
    /// Whether the server is a standby.
    pub is_standby: bool,
}

/// The publication's settings, once it has the captured tables.
#[derive(Clone, Debug, Default)]
pub(crate) struct PublicationFacts {
    /// Its OID.
    pub number: Option<u32>,
    /// Whether it has stored generated columns.
    pub has_generated: bool,
    /// Whether it publishes partitioned tables instead of their partitions.
    pub is_by_root: bool,
    /// Its captured tables.
    pub members: Arc<[Member]>,
}

/// A reader before its stream.
pub(crate) struct Start {
    /// The state that the snapshot and the stream continue with.
    pub capture: Capture,
    restart: Restart,
    connector: String,
    /// Empty until [`Self::inspected`].
    inspection: Inspection,
    /// [`StartPlan::Nothing`] until the plan is decided.
    course: StartPlan,
    /// Whether changes are missing after a complete snapshot.
    has_gap: bool,
    /// The gap after which the worker or a user has let a change log resume.
    resumed_after: Option<StreamGap>,
    /// The stored position, if it is one of this slot's stream. The slot may be held far behind it.
    streamed_to: Option<Lsn>,
    /// The commits that a standby held back at the first check, and still holds back.
    held_commits: Option<Vec<u32>>,
    /// How often the slot was found in use.
    slot_tries: i32,
    /// See [`Self::may_alter_database`].
    is_slot_free: bool,
    /// The publication's members. Empty until [`Self::published`].
    members: Arc<[Member]>,
}

impl Start {
    /// The start of a reader of this `connector`.
    pub(crate) fn new(mut capture: Capture, mut restart: Restart, connector: &str) -> Self {
        capture.planner.copies = Copies::load(std::mem::take(&mut restart.copies)).with_types(TYPE_RULES);
        let inspection = Inspection {
            server: ServerFacts::default(),
            slot: None,
            captured: Vec::new(),
            version: 0,
            is_standby: false,
        };
        let connector = connector.to_owned();
        Self {
            capture,
            restart,
            connector,
            inspection,
            course: StartPlan::Nothing,
            has_gap: false,
            resumed_after: None,
            streamed_to: None,
            held_commits: None,
            slot_tries: 0,
            is_slot_free: false,
            members: Arc::default(),
        }
    }

    /// The position that the reader resumes from.
    pub(crate) fn stored(&self) -> Option<&Position> {
        self.restart.position.as_ref()
    }

    /// How the coming events relate to the earlier ones, once the plan is decided.
    pub(crate) fn continuity(&self) -> Continuity {
        match self.course {
            _ if self.has_gap => Continuity::Gap,
            StartPlan::Snapshot { keep_progress: false, .. } => Continuity::Snapshot,
            _ => Continuity::Streamed,
        }
    }

    /// The new tables that `snapshot.new.tables=incremental` reads at this start. `None` unless an earlier stream is resumed.
    pub(crate) fn tables_read_on_resume(&self) -> Option<Vec<TableId>> {
        let stored = self.stored().filter(|_| self.continuity() != Continuity::Snapshot)?;
        let known = stored.tables.as_ref().filter(|_| self.capture.config.snapshot.new_tables == "incremental");

        let new = self.inspection.captured.iter().filter(|(oid, _)| known.is_some_and(|known| !known.contains(oid)));
        let signals = self.capture.config.signal_table();
        Some(new.map(|(_, id)| id.clone()).filter(|id| Some(id) != signals.as_ref()).collect())
    }

    /// Whether the plan resumes on a server that has restarted or was promoted since the stored position.
    pub(crate) fn resumes_after_interruption(&self) -> bool {
        let resumes = matches!(self.course, StartPlan::Resume) || self.resumed_after.is_some();
        let Some(stored) = self.stored().filter(|_| resumes) else { return false };
        let server = &self.inspection.server;
        server.switched.is_some() || server.has_started_since(stored)
    }

    /// Whether the plan resumes on a server that looks restored. Only a preset has its tables compared.
    pub(crate) fn suspects_restore(&self) -> bool {
        let has_preset = self.capture.config.preset.name.is_some();
        has_preset && self.inspection.server.may_be_restored && matches!(self.course, StartPlan::Resume)
    }

    /// The server that the start has inspected.
    pub(crate) fn server(&self) -> &ServerFacts {
        &self.inspection.server
    }

    /// Whether a user has let the stream resume on a server that may be older or another one.
    pub(crate) fn has_diverged(&self) -> bool {
        self.resumed_after == Some(StreamGap::Diverged)
    }

    /// Whether a standby is involved, and the server may not be the one that has sent the stored position. That one may only be
    /// restarting, and a new slot here would give up the changes that it retains.
    fn is_elsewhere(&self, stored: &Position) -> bool {
        let Inspection { server, is_standby, .. } = &self.inspection;
        let has_other_hosts = self.capture.config.connection.hostname.contains(',');

        match stored.standby_started_micros {
            Some(started) => started != server.started_micros && (has_other_hosts || !is_standby),
            None => *is_standby,
        }
    }

    /// Whether the publication and the replica identities may be changed. They belong to the slot's holder (invariant 14).
    pub(crate) fn may_alter_database(&self) -> bool {
        self.is_slot_free
    }

    /// Waits while any session holds the slot. One with this connector's name may belong to another cluster. A source that
    /// does not stream needs no slot, and continues without altering the database.
    pub(crate) fn holder_found(&mut self, holder: Option<Holder>) -> Result<StartCommand> {
        self.is_slot_free = holder.is_none();
        let Some(holder) = holder.filter(|_| self.capture.config.streams()) else {
            self.slot_tries = 0;
            self.capture.output.stall("slot", None);
            return Ok(StartCommand::Inspection);
        };

        // The server notices late that this connector's last session has ended. That must not fail the task, and is
        // reported only if it lasts.
        let may_be_stale = holder.may_be(&self.connector);
        let text = doctor::in_use(&self.capture.config, &holder);
        if !may_be_stale || self.slot_tries > 0 {
            self.capture.output.stall("slot", Some(format!("slot.name: {text}")));
        }

        match self.try_slot_again(StartCommand::FindHolder) {
            Some(command) => Ok(command),
            None if may_be_stale => Err(Error::server("slot.name", IN_USE, &text)),
            None => Err(Error::Setup(format!("slot.name: {text}"))),
        }
    }

    /// Repeats `command` after a wait for the slot, unless `slot.max.retries` is exhausted.
    fn try_slot_again(&mut self, command: StartCommand) -> Option<StartCommand> {
        let config = &self.capture.config.streaming;
        self.slot_tries = self.slot_tries.saturating_add(1);
        (self.slot_tries <= config.slot_max_retries)
            .then(|| StartCommand::AwaitFreeSlot(config.slot_retry_delay, Box::new(command)))
    }

    /// Takes the result of the inspection.
    pub(crate) fn inspected(&mut self, inspection: Inspection, time: WallTime) -> Result<StartCommand> {
        // A standby's snapshots do not show which of the streamed transactions they have seen.
        if inspection.is_standby {
            self.capture.load_limits = None;
        }

        self.inspection = inspection;

        let server = &self.inspection.server;
        let restarted = self.stored().filter(|at| server.has_restarted_since(at));
        if restarted.is_some_and(|at| self.restart.mismatch == Some(server.mismatch(at))) {
            self.inspection.server.was_behind = true;
        }

        match self
            .capture
            .table_schemas
            .partitions(&self.capture.config.capture.topic_prefix, &self.inspection.captured)
        {
            Some(partitions) => Ok(StartCommand::LoadSchemas(partitions)),
            None => self.decide(time),
        }
    }

    /// Takes the stored schema of each captured table.
    pub(crate) fn schemas_loaded(&mut self, stored: Vec<Option<SourceOffset>>, time: WallTime) -> Result<StartCommand> {
        let stored = self.inspection.captured.iter().zip(stored).filter_map(|((oid, _), offset)| Some((*oid, offset?)));
        self.capture.table_schemas.load(stored.chain(self.restart.table_schemas.clone()));
        let before = self.stored().and_then(|at| Some(Origin { system: at.system.clone()?, timeline: at.timeline? }));
        if self.capture.table_schemas.set_server(self.origin(), before.as_ref()) {
            return Ok(StartCommand::ReadHistory(self.inspection.server.timeline));
        }
        self.history_read("", time)
    }

    /// Takes the timeline history, against which the positions of the table schemas are checked.
    pub(crate) fn history_read(&mut self, history: &str, time: WallTime) -> Result<StartCommand> {
        self.capture
            .table_schemas
            .check_positions(self.inspection.server.end, |timeline| end_of_timeline(history, timeline));
        self.decide(time)
    }

    fn origin(&self) -> Origin {
        Origin { system: self.inspection.server.system.clone(), timeline: self.inspection.server.timeline }
    }

    /// Decides on the plan. Fails if changes are missing, and nothing allows the source to continue without them.
    fn decide(&mut self, time: WallTime) -> Result<StartCommand> {
        let config = &self.capture.config;
        let Inspection { server, slot, .. } = &self.inspection;
        let name = &config.streaming.slot_name;
        let is_mirror = config.preset.is_mirror();
        let strategy = if is_mirror { MismatchStrategy::TrustSlot } else { config.streaming.mismatch };
        let decision = self.stored().map(|at| evaluate(name, at, slot.as_ref(), server, strategy, time.micros()));
        if is_mirror {
            // No row is sent before the slot exists.
            let has_run = slot.is_some() || decision.is_some();
            self.capture.planner.copies.note_recoveries(self.capture.recoveries, time.millis());
            if decision != Some(GapDecision::Continue) {
                let has_diverged = matches!(decision, Some(GapDecision::Gap { .. }));
                self.capture.planner.copies.lose_changes(has_diverged, time.millis());
            }
            let follows_removal = decision.is_none() && self.capture.is_successor;
            if follows_removal || (has_run && self.capture.is_at_least_once) {
                self.capture.planner.copies.assume_sent_rows();
            }
            self.course = mirror_course(decision, server.republished.is_some());
            if self.suspects_restore() {
                self.capture.planner.copies.suspect_restore(time.millis());
            }
            return Ok(self.publish());
        }
        self.has_gap = decision.as_ref().is_some_and(|decision| *decision != GapDecision::Continue)
            && self.stored().is_some_and(|at| !at.in_snapshot());

        let is_same_stream = matches!(
            decision,
            Some(GapDecision::Continue | GapDecision::Gap { recreate_slot: false, foreign: false, .. })
        );
        self.streamed_to =
            self.stored().filter(|at| is_same_stream && !at.in_snapshot()).map(|at| Lsn(at.resume().from));

        // A standby that lags catches up with the same changes.
        let is_behind = |at: &&Position| server.was_behind || server.ends_before(at);
        let behind = self.stored().filter(|_| !self.inspection.is_standby).filter(is_behind);
        let mismatch = behind.map(|at| server.mismatch(at));

        let recovery = self
            .stored()
            .and_then(|at| recovery(config, at, slot.as_ref(), server, self.is_elsewhere(at), time.micros()));
        let mut plan = None;
        if let Some(recovery) = recovery {
            if !recovery.found.is_covered_by(self.restart.resumption) {
                return Err(Error::AwaitsResumption(FoundGap { mismatch, ..recovery.found }));
            }
            self.resumed_after = Some(recovery.found.gap);
            plan = recovery.plan;
        }

        let plan = plan.map_or_else(|| course(config, self.stored(), slot.is_some(), decision, self.restart.again), Ok);
        self.course = match (plan, mismatch) {
            (Err(Error::Gap(text)), Some(mismatch)) => return Err(Error::Restored(text, mismatch)),
            (plan, _) => plan?,
        };
        Ok(self.publish())
    }

    /// Sets up the publication. This must follow the gap check. Otherwise, if this start failed, the next one would
    /// mistake the newly created publication for one that had always existed.
    fn publish(&self) -> StartCommand {
        let mut tables: Vec<_> = self.inspection.captured.iter().map(|(_, id)| id.clone()).collect();
        tables.extend(self.capture.config.signal_table().filter(|id| !tables.contains(id)));
        StartCommand::Publish(tables)
    }

    /// Takes the publication, and starts to execute the plan.
    pub(crate) fn published(&mut self, publication: PublicationFacts, time: WallTime) -> StartCommand {
        self.capture.planner.publishes_generated = publication.has_generated;
        self.capture.planner.publishes_roots = publication.is_by_root;
        let has_run = self.stored().is_some() || self.inspection.slot.is_some();
        let stored = self.restart.position.take().unwrap_or_default();
        let mut ledger = SourceProgress::restore(stored, self.origin(), publication.number);
        ledger.database = self.inspection.server.database;

        // A restored dump can have a table's OID without its dropped columns, and a restored backup has another timeline.
        let Origin { system, timeline } = self.origin();
        self.capture.announcements.announcer.set_server(format!("{system} {timeline} {:?}", ledger.database));

        let started = self.inspection.server.started_micros;
        ledger.started_micros = (started > 0 && !self.inspection.is_standby).then_some(started);
        ledger.standby_started_micros = self.inspection.is_standby.then_some(started);
        if self.resumed_after.is_some() {
            // Both rely on the stream having every change since they began.
            ledger.covered = None;
            ledger.members.restart_loads();
            // It may be a position on another server.
            ledger.read_until = None;
        }
        let replaces_rows = has_run || self.capture.config.preset.replaces_targets;
        let reads_all_again = replaces_rows && matches!(self.course, StartPlan::Snapshot { .. });
        if self.capture.config.resyncs_new_tables() && (reads_all_again || self.resumed_after.is_some()) {
            ledger.refills.note_gap();
        }
        ledger.follow_renames(&publication.members);
        if self.capture.load_limits.is_none() {
            self.convert_loads(&mut ledger, &publication.members);
        }
        self.track_members(&mut ledger.members, &publication.members, has_run);
        self.members = publication.members;
        self.capture.start(ledger, &self.course, &self.inspection.captured);
        let delayed = |command| StartCommand::Sleep(self.capture.config.snapshot.delay, Box::new(command));
        match (self.course.clone(), self.usable_slot()) {
            (StartPlan::Resume, _) => self.open_stream(),
            (StartPlan::StreamFromSlot, Some(confirmed)) => self.slot_created(confirmed, time),
            (StartPlan::StreamFromSlot, None) => StartCommand::CreateSlot { replace: false },
            (StartPlan::SkipGap { to, warning }, _) => {
                self.capture.output.warn(warning);
                match to {
                    // The position is unchanged. Jumping to it would discard the count of events already sent from an
                    // open transaction.
                    Some(to) if to.0 == self.capture.ledger.resume().from => self.open_stream(),
                    Some(to) => self.slot_created(to, time),
                    None => StartCommand::CreateSlot { replace: true },
                }
            }
            (StartPlan::Snapshot { stream: true, .. }, Some(_)) => delayed(StartCommand::ListHeldCommits),
            (StartPlan::Snapshot { stream: true, .. }, None)
                if self.begins_with_loads() || self.reads_while_streaming() =>
            {
                delayed(StartCommand::CreateSlot { replace: true })
            }
            (StartPlan::Snapshot { stream: true, .. }, None) => delayed(StartCommand::ReadWhole(SnapshotSlot::New)),
            (StartPlan::Snapshot { stream: false, .. }, _) => {
                let command = delayed(StartCommand::ReadWhole(SnapshotSlot::Unused));
                self.warn_of_unused_slot();
                command
            }
            (StartPlan::Nothing, _) => {
                self.warn_of_unused_slot();
                StartCommand::Idle
            }
        }
    }

    /// Leaves unfinished loads to blocking snapshots, because the configuration no longer allows them.
    fn convert_loads(&self, ledger: &mut SourceProgress, present: &[Member]) {
        let tables = ledger.members.take_loads(present).into_iter();
        ledger.refills.retain_in_step(|_| false);

        // A new snapshot reads all tables anyway.
        if matches!(self.course, StartPlan::Snapshot { .. }) {
            return;
        }

        if self.capture.config.resyncs_new_tables() {
            ledger.members.request(tables);
        } else {
            ledger.tables.request_whole(tables.map(|table| TableRequest { table, filter: None }).collect());
        }
    }

    /// Whether loads replace the initial snapshot. A snapshot that has begun is finished as one.
    fn begins_with_loads(&self) -> bool {
        self.capture.load_limits.is_some() && matches!(self.course, StartPlan::Snapshot { keep_progress: false, .. })
    }

    /// Prepares `snapshot.new.tables=reload`. A snapshot skips the tables that are not published: they are read when they join.
    fn track_members(&mut self, members: &mut Members, present: &[Member], has_run: bool) {
        if !self.capture.config.resyncs_new_tables() {
            *members = Members::default();
            return;
        }
        let oids: HashSet<_> = present.iter().map(|member| member.oid).collect();
        self.inspection.captured.retain(|(oid, _)| oids.contains(oid));
        match self.course {
            StartPlan::Snapshot { keep_progress: false, .. } => {
                // A table may have been published since the inspection.
                let oids: HashSet<_> = self.inspection.captured.iter().map(|(oid, _)| *oid).collect();
                let read: Vec<_> = present.iter().filter(|member| oids.contains(&member.oid)).cloned().collect();
                let truncates = has_run || self.capture.config.preset.replaces_targets;
                members.begin_all(&read, truncates && !self.begins_with_loads());

                if self.begins_with_loads() {
                    let is_included = self.capture.config.snapshot.includes();
                    for member in read.iter().filter(|member| is_included(&member.name)) {
                        members.set_load(member.oid, if truncates { Load::Replacing } else { Load::First });
                    }
                    // The topics are empty, so a name counts as used only from its first record on.
                    if !truncates {
                        return;
                    }
                }
            }
            StartPlan::Resume if members.0.is_some() => {
                // An at-least-once worker may have sent rows of a load without their offset.
                for member in present {
                    if members.load(member.oid).is_some() {
                        members.use_name(&member.name);
                    }
                }
                return;
            }
            _ => members.track(present),
        }
        for member in present {
            members.use_name(&member.name);
        }
    }

    /// Where the slot's unsent changes begin, if the plan can use the existing slot.
    fn usable_slot(&self) -> Option<Lsn> {
        if matches!(self.course, StartPlan::Snapshot { recreate_slot: true, .. }) {
            return None;
        }

        let confirmed = self.inspection.slot.as_ref()?.confirmed?;
        Some(self.streamed_to.filter(|sent| *sent > confirmed).unwrap_or(confirmed))
    }

    /// Whether the initial snapshot reads its tables in chunks. The slot then retains no WAL for the duration of the
    /// snapshot, and changes are not delayed.
    fn reads_while_streaming(&self) -> bool {
        self.capture.config.initial.while_streaming
            && !self.capture.ledger.members.owes_truncations()
            && matches!(self.course, StartPlan::Snapshot { keep_progress: false, .. })
    }

    /// Warns about a slot that is not streamed from, because it never advances.
    fn warn_of_unused_slot(&mut self) {
        if self.inspection.slot.is_some() {
            let name = &self.capture.config.streaming.slot_name;
            let remedy = Remedy::sql("Unless somebody else uses it, run", doctor::dropping_slot(name));
            self.capture.output.warn(format!(
                "replication slot {name} exists, and nothing is streamed from it with this snapshot.mode: the server keeps \
                 its log for it until the disk is full. {remedy}"
            ));
        }
    }

    /// Waits for the commits that a synchronous standby held back at the first check. An earlier stream may have sent
    /// them and moved the slot past them, so a snapshot that does not see them would leave their rows stale.
    pub(crate) fn held_commits_listed(&mut self, listed: &[u32], time: WallTime) -> StartCommand {
        let has_waited = self.held_commits.is_some();
        let held = self.held_commits.get_or_insert_with(|| listed.to_vec());
        held.retain(|xid| listed.contains(xid));
        if has_waited {
            let text = "the snapshot waits for commits that no synchronous standby has confirmed: start the standby, or \
                        change synchronous_standby_names. Without pg_read_all_stats, it also waits for the open \
                        transactions of other roles";
            self.capture.output.stall("standby", held.first().map(|_| text.to_owned()));
        }
        if !held.is_empty() {
            return StartCommand::Sleep(HELD_COMMIT_PAUSE, Box::new(StartCommand::ListHeldCommits));
        }
        self.usable_slot()
            .map_or(StartCommand::CreateSlot { replace: true }, |confirmed| self.slot_created(confirmed, time))
    }

    /// Continues once the slot exists. The stream starts at `start`.
    pub(crate) fn slot_created(&mut self, start: Lsn, time: WallTime) -> StartCommand {
        if !matches!(self.course, StartPlan::Snapshot { .. }) {
            self.capture.ledger.jump_to(start, time);

            // An idle server sends nothing that would store this position, and a comparison waits for it.
            self.capture.ledger.owes_offset |= self.has_gap;
            return self.open_stream();
        }
        if self.begins_with_loads() {
            self.capture.ledger.jump_to(start, time);
            self.capture.ledger.leave_snapshot();
            return StartCommand::Checkpoint(Box::new(self.open_stream()));
        }
        if self.reads_while_streaming()
            && let Some(oids) = self.capture.tables_while_streaming(&self.inspection.captured)
        {
            self.capture.ledger.jump_to(start, time);
            return StartCommand::PlanTables(oids);
        }
        StartCommand::ReadWhole(SnapshotSlot::Existing(start))
    }

    /// Queues the tables for chunked reads. Those that cannot be read in chunks are read in full before the stream.
    pub(crate) fn tables_planned(&mut self, tables: Vec<(TableInfo, Table)>) -> StartCommand {
        if self.capture.begin_while_streaming(tables) {
            return StartCommand::ReadWhole(SnapshotSlot::Existing(Lsn(self.capture.ledger.resume().from)));
        }
        StartCommand::Checkpoint(Box::new(self.snapshot_read()))
    }

    /// Starts the initial snapshot, or resumes an interrupted one.
    pub(crate) fn snapshot_opened(&mut self, opening: &SnapshotOpening, time: WallTime) -> Snapshot {
        Snapshot::first(&mut self.capture, &self.inspection.captured, opening, self.inspection.version, time)
    }

    /// Continues once all tables that precede the stream are read.
    pub(crate) fn snapshot_read(&self) -> StartCommand {
        match self.course {
            StartPlan::Snapshot { stream: false, .. } => StartCommand::Idle,
            _ => StartCommand::Sleep(self.capture.config.streaming.streaming_delay, Box::new(self.open_stream())),
        }
    }

    fn open_stream(&self) -> StartCommand {
        StartCommand::OpenStream(Lsn(self.capture.ledger.resume().from))
    }

    /// Switches to the open stream. `commits` has the running transactions, and `is_local` says that the server is on
    /// this machine.
    pub(crate) fn into_stream(mut self, commits: PendingCommits, is_local: bool, now: Now) -> Stream {
        // A change log's freshness begins with the first offset that this reader sees committed.
        self.capture.ledger.owes_offset |= self.capture.config.resyncs_new_tables();

        Stream::new(
            self.capture,
            &self.connector,
            &self.members,
            commits,
            self.inspection.server.end,
            ReadThrottle::new(is_local),
            now,
        )
    }

    /// Retries if another session holds the slot. Fails on any other error.
    pub(crate) fn stream_rejected(&mut self, error: Error) -> Result<StartCommand> {
        if error.code() == Some(IN_USE)
            && let Some(command) = self.try_slot_again(self.open_stream())
        {
            self.capture.output.inform(format!("the slot is in use and is retried: {error}"));
            return Ok(command);
        }
        if !is_gone(&error) {
            return Err(error);
        }
        Err(Error::Gap(format!(
            "{error}: changes after {} are missing. Set snapshot.mode=when_needed to take a new snapshot, and \
             max_slot_wal_keep_size on the server so that it does not happen again",
            Lsn(self.capture.ledger.resume().from)
        )))
    }
}

/// Whether the error means that the slot no longer has the requested WAL. These errors have no SQLSTATE of their own,
/// so this is the one place that decodes their messages.
fn is_gone(error: &Error) -> bool {
    let Error::Server { code, message, .. } = error else { return false };
    let lost = ["has already been removed", "can no longer get changes", "invalidated", "has been lost"];
    code == UNDEFINED_OBJECT || lost.iter().any(|text| message.contains(text))
}
