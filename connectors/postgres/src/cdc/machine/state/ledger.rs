//! Everything that a restart needs to know. [`SourceProgress::position`] builds every offset.

use super::{
    members::{Member, Members},
    tables::Tables,
};
use crate::{
    cdc::machine::now::WallTime,
    event::{EventTime, SnapshotMark, TransactionCount},
    lsn::Lsn,
    offset::{Covered, DeniedRead, Load, LogPosition, Position, Resume, Resync},
    table_schema::Origin,
};
use levada_connector_debezium::{announcements::Reading, refills::Refills};
use levada_table_sync::source::scheduler::Purpose;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The WAL position, and the state of each table.
#[derive(Debug, Default)]
pub(crate) struct SourceProgress {
    /// How far the WAL is processed.
    pub log: LogPosition,
    /// Which rows still have to be read.
    pub tables: Tables,
    /// The reads that wait until the role may read all rows.
    pub denied: Vec<DeniedRead>,
    /// Which members of the publication were read.
    pub members: Members,
    /// The names of the members that cannot be read yet, because their changes may still go to the wrong topic.
    pub withheld: BTreeSet<String>,
    /// The OIDs of the tables whose blocking read has met a new name before any scan, and so has missed their topics.
    pub misread: BTreeSet<u32>,
    /// The refills that still need their end markers.
    pub refills: Refills,
    /// The upcoming changes that the initial snapshot already contains.
    pub covered: Option<Covered>,
    /// See [`Position::read_until`].
    pub read_until: Option<u64>,
    /// The next offset in each partition of the signal topic.
    pub signals: BTreeMap<i32, i64>,
    /// The id of the last repair whose events are all in the output.
    pub repaired: Option<String>,
    /// The position before which a mirror has seen every change of the catalog.
    pub scanned: u64,
    /// The position that a verification waits for `scanned` to reach, or 0.
    pub awaited_scan: u64,
    /// The reported reads that nobody should wait for.
    pub stuck: BTreeSet<Purpose>,
    /// The OID of a mirror's database.
    pub database: Option<u32>,
    /// See [`Position::started_micros`].
    pub started_micros: Option<i64>,
    /// See [`Position::standby_started_micros`].
    pub standby_started_micros: Option<i64>,
    /// Whether an offset is due even if the server is idle, as on another timeline or after a skipped gap.
    pub owes_offset: bool,
    /// Whether the full read continues in a later transaction than it began in, as after a restart. Its end resets this.
    pub was_interrupted: bool,
    /// The latest resynchronization.
    pub resync: Option<Resync>,
    /// Whether the first snapshot is complete. `None` before it begins, and once the stream runs.
    snapshot: Option<bool>,
    /// The stored count of a transaction's events, until the stream takes it over.
    stored_count: Option<TransactionCount>,
    server: Option<Origin>,
    publication: Option<u32>,
    /// The names of the renamed members that this state has followed, by their OIDs.
    followed_names: BTreeMap<u32, String>,
}

impl SourceProgress {
    /// Resumes from a stored position, on this server and with this publication.
    pub(crate) fn restore(stored: Position, server: Origin, publication: Option<u32>) -> Self {
        Self {
            tables: Tables::restore(&stored),
            was_interrupted: stored.progress.is_some(),
            denied: stored.denied,
            members: Members(stored.loaded),
            withheld: BTreeSet::new(),
            misread: BTreeSet::new(),
            refills: stored.refills,
            log: stored.log,
            covered: stored.covered,
            read_until: stored.read_until,
            signals: stored.signals,
            repaired: None,
            scanned: 0,
            awaited_scan: 0,
            stuck: BTreeSet::new(),
            database: None,
            started_micros: None,
            standby_started_micros: None,
            owes_offset: false,
            resync: stored.resync,
            snapshot: stored.snapshot,
            stored_count: stored.transaction,
            server: Some(server),
            publication,
            followed_names: BTreeMap::new(),
        }
    }

    /// The position to store, with the event count of the open transaction and the OIDs of the published tables.
    pub(crate) fn position(
        &self,
        transaction: Option<TransactionCount>,
        published: Option<Arc<BTreeSet<u32>>>,
    ) -> Position {
        let mut position = Position {
            log: self.log.clone(),
            denied: self.denied.clone(),
            loaded: self.members.0.clone(),
            refills: self.refills.clone(),
            snapshot: self.snapshot,
            covered: self.covered.clone(),
            read_until: self.read_until,
            signals: self.signals.clone(),
            resync: self.resync.clone(),
            system: self.server.as_ref().map(|server| server.system.clone()),
            timeline: self.server.as_ref().map(|server| server.timeline),
            started_micros: self.started_micros,
            standby_started_micros: self.standby_started_micros,
            database: self.database,
            publication: self.publication,
            published,
            transaction,
            ..Position::default()
        };
        self.tables.store(&mut position);
        if let Some(loaded) = &mut position.loaded {
            loaded.is_loading = loaded.loads.keys().any(|oid| !self.stuck.contains(&Purpose::Load((*oid).into())));
        }
        position
    }

    /// Takes a timeline that the server has reached. Returns the server if that is a later one.
    pub(super) fn advance_timeline(&mut self, timeline: i64) -> Option<&Origin> {
        let server = self.server.as_mut().filter(|server| server.timeline < timeline)?;
        server.timeline = timeline;
        self.owes_offset = true;
        Some(server)
    }

    /// Takes the publication's members before anything else does. The reads of a renamed one continue under its present name.
    pub(crate) fn follow_renames(&mut self, present: &[Member]) {
        for member in present.iter().filter(|member| member.has_other_topic) {
            // Its topic has the rows of another name, which a read has to replace.
            self.members.use_name(&member.name);
        }

        let renamed = present.iter().filter(|member| !member.former_names.is_empty());
        let followed = renamed.clone().map(|member| (member.oid, member.name.clone())).collect();
        let before = std::mem::replace(&mut self.followed_names, followed);

        for member in renamed.filter(|member| before.get(&member.oid) != Some(&member.name)) {
            let Member { oid, name, token, former_names, .. } = member;
            if let Some(loaded) = self.members.0.as_mut().filter(|_| self.misread.remove(oid)) {
                Arc::make_mut(&mut loaded.members).remove(token);
            }

            for former in former_names.iter().filter(|former| present.iter().all(|other| other.name != **former)) {
                self.members.rename(former, name);
                self.tables.rename(former, name);
                self.refills.rename(former, name);

                for denied in self.denied.iter_mut().filter(|denied| denied.request.table == *former) {
                    denied.request.table.clone_from(name);
                }
            }
        }
    }

    /// Takes the publication's members. Requests a refill again if no read is left to end it, as after a snapshot that a
    /// new `snapshot.mode` has abandoned.
    pub(crate) fn settle_refills(&mut self, present: &[Member]) {
        if self.members.has_pending_reads() || self.tables.has_named_whole() || !self.withheld.is_empty() {
            return;
        }

        self.refills.settle();
        self.refills.retain(|name| present.iter().any(|member| member.name == name));
        self.members.request(self.refills.open().cloned());
    }

    /// Takes the publication's members, before they get their loads. The topic of one that was replaced or published again
    /// lacks changes, so its refill is no longer in step.
    pub(crate) fn forbid_in_step_for_new(&mut self, present: &[Member]) {
        if self.refills.in_step().is_empty() {
            return;
        }

        let is_known = |member: &&Member| self.members.0.as_ref().is_some_and(|it| it.members.contains(&member.token));
        let known: BTreeSet<_> = present.iter().filter(is_known).map(|member| member.name.as_str()).collect();
        self.refills.retain_in_step(|table| known.contains(table));
    }

    /// The state of a table that has a refill or a load, or is in the first snapshot.
    pub(crate) fn running_read(&self, name: &str, oid: u32) -> Option<Reading> {
        if self.refills.is_open(name) {
            return Some(Reading::Refill);
        }

        match self.members.load(oid) {
            Some(Load::Replacing) => Some(Reading::Awaited),
            Some(_) => Some(Reading::First),
            None => self.is_in_snapshot().then_some(Reading::First),
        }
    }

    /// Withholds a member, if the source reads those that join. It counts as unread from now on, also after a restart.
    pub(crate) fn withhold(&mut self, member: &Member) {
        let Some(loaded) = &mut self.members.0 else { return };

        Arc::make_mut(&mut loaded.members).remove(&member.token);
        self.withheld.insert(member.name.clone());
    }

    /// Notes that an incremental snapshot has skipped a table.
    pub(crate) fn note_unread(&mut self, table: String) {
        if let Some(resync) = &mut self.resync {
            resync.note_unread(table);
        }
    }

    /// Notes that the read of a table has failed, with the cause as a clause.
    pub(crate) fn note_failed(&mut self, table: String, cause: &str) {
        if let Some(resync) = &mut self.resync {
            resync.note_failed(table, cause);
        }
    }

    /// Moves to `lsn`, with no transaction open.
    pub(crate) fn jump_to(&mut self, lsn: Lsn, time: WallTime) {
        self.log.jump_to(lsn.0, time.micros());
        self.stored_count = None;
    }

    /// Starts the initial snapshot at `start`, or resumes an interrupted one at its own position. Returns the moment of
    /// its rows.
    pub(crate) fn begin_snapshot(&mut self, start: Lsn, tx_id: Option<i64>, time: WallTime) -> EventTime {
        if self.tables.request_all() {
            self.jump_to(start, time);
        }
        (self.log.tx_id, self.snapshot) = (tx_id, Some(false));
        EventTime {
            micros: time.micros(),
            tx_id,
            lsn: self.log.lsn,
            last_commit: None,
            xmin: None,
            origin: None,
            mark: SnapshotMark::Snapshot,
        }
    }

    /// Whether the first snapshot has begun and is not complete.
    pub(crate) fn is_in_snapshot(&self) -> bool {
        self.snapshot == Some(false)
    }

    /// Ends the first snapshot.
    pub(crate) fn end_snapshot(&mut self, time: WallTime) {
        self.tables.end_whole();
        self.members.end_read(true);
        (self.snapshot, self.log.micros) = (Some(true), time.micros());
    }

    /// Removes the initial snapshot's state from all further offsets.
    pub(crate) fn leave_snapshot(&mut self) {
        self.snapshot = None;
    }

    /// Where the stream resumes.
    pub(crate) fn resume(&self) -> Resume {
        self.log.resume(true)
    }

    /// Starts the stream at [`Self::resume`]. Returns the stored event count of the transaction that was open.
    pub(crate) fn begin_stream(&mut self) -> Option<TransactionCount> {
        self.leave_snapshot();
        // An offset needs a commit position to distinguish an open transaction from earlier ones.
        self.log.commit = Some(self.resume().from);
        self.stored_count.take()
    }
}
