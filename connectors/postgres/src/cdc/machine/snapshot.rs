//! The steps of an initial or a blocking snapshot: select the tables, plan each, read them, and finish.
//!
//! The shell opens the snapshot's transaction and starts with [`Snapshot::begin`]. Each command names the method that
//! takes its result, and that method returns the next command.
//!
//! A table that is rewritten before its turn looks empty to the transaction. Such tables are left for the end, where the same
//! steps read them in a new transaction.

pub(super) mod full_read;

use self::full_read::FullRead;
use super::{
    events::output::Notice,
    now::{Now, WallTime},
    ranges::TablePlan,
    reads::denied,
    state::capture::Capture,
};
use crate::{
    catalog::{TableId, TableInfo},
    error::{Error, Result},
    event::{EventTime, SnapshotMark},
    lsn::Lsn,
    offset::{Covered, DeniedRead},
    read_access::{Denial, RestrictedTable},
    signal::TableRequest,
    table::Table,
};
use levada_connector_debezium::{announcements::Reading, signal::rejected_condition};
use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::Arc,
};

/// Where the stream starts after an initial snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotSlot {
    /// At this position of an existing slot. The snapshot may also contain later changes.
    Existing(Lsn),
    /// At a slot that is created for the snapshot. The snapshot reads exactly the state at the slot's start.
    New,
    /// Nothing is streamed, so no slot is created: it would never advance.
    Unused,
}

/// How the transaction of an initial snapshot relates to the WAL.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotOpening {
    /// A transaction id for the events; a standby has none.
    pub tx_id: Option<i64>,
    /// Where the stream begins.
    pub start: Lsn,
    /// The position up to which the transaction sees everything.
    pub sees_upto: Lsn,
    /// Whether a stream follows that may repeat changes which the transaction sees.
    pub overlaps_stream: bool,
}

/// What the shell has to do next in the snapshot's transaction.
#[derive(Debug)]
pub(crate) enum SnapshotCommand {
    /// Look these tables up in the catalog: [`Snapshot::postpone_denied`], and then [`Snapshot::described`].
    Describe(Vec<u32>),
    /// Query which transactions the snapshot sees, and where the WAL ends: [`Snapshot::commits_listed`].
    ListSeenCommits,
    /// Read the transaction's xmin, and lock these tables: [`Snapshot::locked`].
    Lock(Vec<TableId>),
    /// Load the types of this table, and plan its rows: [`Snapshot::planned`].
    Plan(Box<TableInfo>),
    /// Read a position after all commits that the snapshot sees: [`Snapshot::log_end_read`].
    ReadLogEnd,
    /// Have the server check the plan's query or condition, and estimate the rows: [`Snapshot::checked`].
    Check(Box<TablePlan>),
    /// Read the tables as the [`FullRead`] says: [`Snapshot::copied`].
    Copy(Box<FullRead>),
    /// Begin a new transaction, which locks these tables before it takes its snapshot: [`Snapshot::reopened`].
    Reopen(Vec<TableId>),
    /// Hand the batch with an offset to the task, and continue with the command.
    Checkpoint(Box<Self>),
    /// The snapshot is over.
    End,
}

/// The state that only the initial snapshot has.
#[derive(Clone, Copy, Debug)]
struct First {
    opening: SnapshotOpening,
    /// Whether an earlier attempt has read rows.
    is_resumed: bool,
}

/// A snapshot from its open transaction to its end.
pub(crate) struct Snapshot {
    first: Option<First>,
    moment: EventTime,
    version: u32,
    xmin: u64,
    /// The OIDs of the tables to read.
    chosen: Vec<u32>,
    /// The filters that signals have given them.
    filters: HashMap<u32, String>,
    /// The tables whose policies apply to the role, and show all rows.
    with_open_policy: HashSet<u32>,
    unplanned: VecDeque<TableInfo>,
    plans: VecDeque<TablePlan>,
    /// The read, while its outdated tables are planned again.
    unfinished: Option<Box<FullRead>>,
    /// Those tables, until the new transaction has begun.
    outdated: Vec<TablePlan>,
}

impl Snapshot {
    /// The first snapshot, or the rest of an interrupted one, on a server of this `version`.
    pub(crate) fn first(
        capture: &mut Capture,
        captured: &[(u32, TableId)],
        opening: &SnapshotOpening,
        version: u32,
        time: WallTime,
    ) -> Self {
        let first = First { opening: *opening, is_resumed: capture.ledger.tables.has_whole_progress() };
        let moment = capture.ledger.begin_snapshot(opening.start, opening.tx_id, time);
        Self { first: Some(first), ..Self::new(capture, captured, moment, version) }
    }

    /// A snapshot of the tables that signals have requested, while the stream is paused at `moment`.
    pub(crate) fn blocking(
        capture: &mut Capture,
        captured: &[(u32, TableId)],
        moment: EventTime,
        tx_id: Option<i64>,
        version: u32,
    ) -> Self {
        Self::new(capture, captured, EventTime { tx_id, origin: None, mark: SnapshotMark::Snapshot, ..moment }, version)
    }

    fn new(capture: &mut Capture, captured: &[(u32, TableId)], moment: EventTime, version: u32) -> Self {
        let tables = capture.ledger.tables.choose_whole(captured, capture.config.snapshot.includes());
        let chosen: Vec<_> = tables.iter().map(|(oid, _)| *oid).collect();
        narrow_covered(capture, captured, &chosen);
        let filters = tables.into_iter().filter_map(|(oid, filter)| Some((oid, filter?))).collect();
        let unplanned = VecDeque::new();
        let plans = VecDeque::new();
        Self {
            first: None,
            moment,
            version,
            xmin: 0,
            chosen,
            filters,
            with_open_policy: HashSet::new(),
            unplanned,
            plans,
            unfinished: None,
            outdated: Vec::new(),
        }
    }

    /// The first command. Its offset says that the snapshot has begun.
    pub(crate) fn begin(&self) -> SnapshotCommand {
        SnapshotCommand::Checkpoint(Box::new(SnapshotCommand::Describe(self.chosen.clone())))
    }

    /// Removes the tables of which the role cannot read all rows, before any truncation. The stream has them read later.
    pub(crate) fn postpone_denied(
        &mut self,
        capture: &mut Capture,
        tables: &mut Vec<TableInfo>,
        restricted: &[RestrictedTable],
    ) -> Result<()> {
        let mut denied = HashSet::new();
        for table in restricted {
            if let Some(denial) = table.denial {
                self.postpone(capture, table, denial)?;
                denied.insert(table.oid);
            } else {
                self.with_open_policy.insert(table.oid);
            }
        }
        tables.retain(|info| !denied.contains(&info.oid));

        // An earlier attempt may have left out a table that this one reads.
        if self.first.is_some() && !capture.ledger.denied.is_empty() {
            let names: HashSet<_> = tables.iter().map(|info| info.id.to_string()).collect();
            capture.ledger.denied.retain(|read| !names.contains(&read.request.table));
        }
        Ok(())
    }

    /// Fails if nothing would read the table later, or if it has joined, which is retried as a whole.
    fn postpone(&mut self, capture: &mut Capture, table: &RestrictedTable, denial: Denial) -> Result<()> {
        let Capture { config, ledger, .. } = capture;
        let name = table.id.to_string();
        let error = Error::Denied(format!("table {name} can't be read: {denial}"));
        if !config.streams() || ledger.members.is_reading() {
            return Err(error);
        }

        if self.first.is_some() {
            // No row replaces its changes.
            if let Some(covered) = &mut ledger.covered {
                Arc::make_mut(&mut covered.tables).remove(&table.oid);
            }
            if config.resyncs_new_tables() {
                ledger.members.request(std::iter::once(name));
                return Ok(());
            }
        }

        let request = TableRequest { table: name, filter: self.filters.remove(&table.oid) };
        if denied::postpone(ledger, DeniedRead { request, is_blocking: true }) { Ok(()) } else { Err(error) }
    }

    /// Receives the catalog entries of the selected tables that still exist.
    pub(crate) fn described(&mut self, capture: &mut Capture, mut tables: Vec<TableInfo>) -> SnapshotCommand {
        if self.first.is_none() && capture.load_limits.is_some() && !capture.ledger.members.is_reading() {
            self.leave_keyless_to_loads(capture, &mut tables);
        }

        capture.config.snapshot.put_in_order(&mut tables, |info| info.rows);
        self.unplanned = tables.into();

        // The new transaction sees everything that the first one saw, so the coverage stays valid.
        if self.unfinished.is_some() {
            return self.lock();
        }
        // A resumed snapshot sees everything that its first attempt saw, so the coverage of that attempt stays valid.
        if let Some(First { opening, is_resumed: false }) = self.first {
            capture.ledger.covered = None;
            if opening.overlaps_stream {
                return SnapshotCommand::ListSeenCommits;
            }
        }
        // A table without a key would get the rows twice that were inserted after the stream was paused.
        if capture.joined_table().is_some() && !capture.ledger.was_interrupted {
            return SnapshotCommand::ListSeenCommits;
        }
        self.lock()
    }

    /// Without a key, the rows of a blocking snapshot would add to those in a log of changes. A load replaces them.
    fn leave_keyless_to_loads(&self, capture: &mut Capture, tables: &mut Vec<TableInfo>) {
        let Capture { planner, ledger, output, .. } = capture;

        for info in tables.extract_if(.., |info| planner.key_of(info).is_empty()) {
            let name = info.id.to_string();
            if self.filters.contains_key(&info.oid) {
                let report = rejected_condition(&name);
                output.warn(report.message.clone());
                output.notices.push(Notice::Problems("signals", vec![report]));
            } else {
                ledger.members.request(std::iter::once(name));
            }
        }
    }

    /// Records which changes of an older slot the snapshot already contains: those that are visible to its database
    /// snapshot, up to the end of the WAL. A standby cannot report this. A table of which only some rows are read is
    /// not covered, because the changes of its other rows must be sent.
    pub(crate) fn commits_listed(&self, capture: &mut Capture, seen: Option<(String, Lsn)>) -> SnapshotCommand {
        let has_all_rows = |info: &&TableInfo| {
            !self.filters.contains_key(&info.oid) && capture.planner.override_of(&info.id).is_none()
        };
        let tables = Arc::new(self.unplanned.iter().filter(has_all_rows).map(|info| info.oid).collect());
        capture.ledger.covered = seen.map(|(snapshot, until)| Covered { snapshot, until: until.0, tables });
        self.lock()
    }

    fn lock(&self) -> SnapshotCommand {
        SnapshotCommand::Lock(self.unplanned.iter().map(|info| info.id.clone()).collect())
    }

    /// Receives the snapshot's xmin, which is the oldest transaction that may still be running for it.
    pub(crate) fn locked(&mut self, capture: &Capture, xmin: u64, now: Now) -> SnapshotCommand {
        self.xmin = xmin;

        // A change log can get `consistency=transaction` while its stream is still behind this snapshot.
        let preset = &capture.config.preset;
        if preset.is_changes() || preset.marks_boundaries() {
            SnapshotCommand::ReadLogEnd
        } else {
            self.plan_next(capture, now)
        }
    }

    /// Receives the position before which the stream marks no boundary, because the rows may be newer (invariant 19).
    pub(crate) fn log_end_read(&mut self, capture: &mut Capture, end: Lsn, now: Now) -> SnapshotCommand {
        capture.ledger.read_until = Some(end.0);
        self.plan_next(capture, now)
    }

    fn plan_next(&mut self, capture: &Capture, now: Now) -> SnapshotCommand {
        if let Some(info) = self.unplanned.pop_front() {
            return SnapshotCommand::Plan(Box::new(info));
        }
        let plans = std::mem::take(&mut self.plans);
        if let Some(mut read) = self.unfinished.take() {
            read.continue_with(plans);
            return SnapshotCommand::Copy(read);
        }

        let sessions = capture.sessions();
        SnapshotCommand::Copy(Box::new(FullRead::new(
            plans,
            sessions,
            self.moment.clone(),
            self.xmin,
            self.version,
            now,
        )))
    }

    /// Receives a table's plan. The initial snapshot announces the table's schema here. For a blocking snapshot, the
    /// stream announces it when it reaches the schema change.
    pub(crate) fn planned(
        &mut self,
        capture: &mut Capture,
        info: TableInfo,
        table: Table,
        time: WallTime,
    ) -> SnapshotCommand {
        if let Some(First { opening, .. }) = self.first {
            let Capture { table_schemas, planner, output, .. } = capture;
            output.emitter.set_time(time.0);
            table_schemas.before_snapshot(&info, opening.sees_upto.0, &self.moment, planner, output);
        }
        if capture.ledger.members.take_truncation(&info.id.to_string()) {
            let moment = EventTime { micros: time.micros(), ..self.moment.clone() };
            capture.output.emitter.set_time(time.0);
            capture.begin_refill(&table, &info, &moment, false);
        } else {
            let is_first = self.first.is_some() || capture.ledger.members.is_reading();
            let running = capture.ledger.running_read(&info.id.to_string(), info.oid);
            capture.announce_read(
                &table,
                &info,
                running.unwrap_or(if is_first { Reading::First } else { Reading::Resend }),
            );
        }
        let filter = self.filters.remove(&info.oid);
        let has_open_policy = self.with_open_policy.contains(&info.oid);
        let plan = TablePlan { has_open_policy, ..TablePlan::new(info, table, filter, &capture.planner) };

        let check = SnapshotCommand::Check(Box::new(plan));
        if capture.output.is_full() { SnapshotCommand::Checkpoint(Box::new(check)) } else { check }
    }

    /// Takes a plan that the server accepts, and the estimate of its rows.
    pub(crate) fn checked(&mut self, capture: &Capture, plan: TablePlan, estimate: u64, now: Now) -> SnapshotCommand {
        self.plans.push_back(TablePlan { estimate, ..plan });
        self.plan_next(capture, now)
    }

    /// Called when the transaction has ended. Ends only an initial snapshot: the stream ends a blocking snapshot, whether it
    /// succeeds or fails.
    pub(crate) fn copied(&mut self, capture: &mut Capture, mut read: FullRead, time: WallTime) -> SnapshotCommand {
        self.outdated = read.take_outdated();
        if !self.outdated.is_empty() {
            self.unfinished = Some(Box::new(read));
            return SnapshotCommand::Reopen(self.outdated.iter().map(|plan| plan.info.id.clone()).collect());
        }

        read.end(capture);
        if self.first.is_none() {
            return SnapshotCommand::End;
        }
        capture.ledger.end_snapshot(time);
        SnapshotCommand::Checkpoint(Box::new(SnapshotCommand::End))
    }

    /// Receives the position up to which the new transaction sees everything, and the tables that are `captured` now. An
    /// outdated table is found by its name, because another table may have replaced it.
    pub(crate) fn reopened(
        &mut self,
        capture: &mut Capture,
        captured: &[(u32, TableId)],
        sees_upto: Lsn,
    ) -> SnapshotCommand {
        if let Some(first) = &mut self.first {
            first.opening.sees_upto = sees_upto;

            // As after an interruption, the stream repeats the inserts between the two transactions.
            capture.ledger.was_interrupted |= capture.config.streams();
        }

        let mut oids = Vec::new();
        for plan in self.outdated.drain(..) {
            let Some((oid, _)) = captured.iter().find(|(_, id)| *id == plan.info.id) else { continue };
            self.filters.extend(plan.filter.map(|filter| (*oid, filter)));
            oids.push(*oid);
        }
        SnapshotCommand::Describe(oids)
    }
}

/// Removes the tables that the snapshot no longer reads in full from the covered set, so that their changes are sent.
/// This is needed if the configuration has changed since an interrupted initial snapshot began.
fn narrow_covered(capture: &mut Capture, captured: &[(u32, TableId)], chosen: &[u32]) {
    let Capture { ledger, planner, .. } = capture;
    if ledger.is_in_snapshot()
        && let Some(covered) = &mut ledger.covered
    {
        let finished: HashSet<_> = ledger.tables.whole_finished().collect();
        let chosen: HashSet<_> = chosen.iter().collect();
        let all_rows = captured.iter().filter(|(oid, id)| {
            finished.contains(id.to_string().as_str()) || (chosen.contains(oid) && planner.override_of(id).is_none())
        });
        covered.tables = Arc::new(all_rows.map(|(oid, _)| *oid).filter(|oid| covered.tables.contains(oid)).collect());
    }
}
