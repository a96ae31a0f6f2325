//! One table of a task with its failures, which stop only that table.
//!
//! A failing table keeps its buffer, and is retried when the worker finds it due. If it cannot take a record, or its memory is
//! needed, it skips its records and remembers the first one of each partition. The consumer group's offsets stay below
//! those (invariant 7). Once the table works again, the task reads from there, and only this table gets the records.

use crate::{
    assignment::{Assignment, Slot},
    error::{Failure, TableGone, endpoint_fault},
    event::Event,
    table::{Services, Writer, detached},
};
use levada_connector_api::{ConnectorError, ErrorKind, Fix, Remedy, SinkRecord, block::RecordRef};
use levada_table_format::calls::{FailureClass, Retry, TableFailure};
use levada_table_sync::target::follower::Stop;
use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Instant};

/// Until this many failures in a row, a full buffer holds back the task instead of being dropped.
const FAILURES_BEFORE_SHEDDING: u32 = 3;

/// The lanes of a task, by table name, or by topic with a preset.
pub(crate) type Lanes = BTreeMap<Arc<str>, Lane>;

/// Why a table makes no progress.
pub(crate) struct Outage {
    pub kind: ErrorKind,
    /// With the table's name.
    pub message: String,
    pub rejection: Option<levada_connector_api::Rejection>,
    /// The last failure, until the worker has got it.
    pub unreported: Option<TableFailure>,
    /// The failures in a row, as the worker has counted them.
    failures: u32,
    /// When the worker first found the next attempt due.
    due_since: Option<Instant>,
}

impl Outage {
    /// Takes the worker's decision.
    pub(crate) fn follow(&mut self, retry: Retry, now: Instant) {
        self.failures = retry.failures;
        self.due_since = retry.is_due.then(|| self.due_since.unwrap_or(now));
    }
}

/// A table and its position in the task's records.
pub(crate) struct Lane {
    pub writer: Writer,
    /// Whether the table has to be loaded even if no record arrives.
    pub needs_check: bool,
    /// Whether its outage has begun since [`check_after_outage`] last ran.
    has_new_outage: bool,
    pub outage: Option<Outage>,
    /// The first skipped offset of each partition. While there is one, the table skips all records.
    missed: BTreeMap<Slot, i64>,
    /// The record that the table could not take. It is offered again at each retry.
    blocked: Option<(Slot, SinkRecord)>,
    /// The records that are read again for this table.
    replays: BTreeMap<Slot, Range<i64>>,
}

impl Lane {
    pub(crate) fn new(writer: Writer) -> Self {
        Self {
            writer,
            needs_check: false,
            has_new_outage: false,
            outage: None,
            missed: BTreeMap::new(),
            blocked: None,
            replays: BTreeMap::new(),
        }
    }

    /// Gives an event to the table. If that needs earlier records first, it skips all until those are read again.
    pub(crate) fn accept(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        if let Some(earlier_offset) = self.writer.accept(event, slot, services, assignment)? {
            self.miss(slot, earlier_offset);
        }
        Ok(())
    }

    /// The search for a resynchronization that supersedes the blocked record.
    fn stop(&self) -> Option<&Stop> {
        self.writer.mirror()?.stop.as_deref()
    }

    fn unblock(&mut self) {
        self.blocked = None;
        if let Some(mirror) = self.writer.mirror_mut() {
            mirror.stop = None;
        }
    }

    /// Whether the table takes a record now. If it skips the record, that is noted.
    pub(crate) fn admits(&mut self, slot: Slot, record: RecordRef<'_>, is_replay: bool) -> bool {
        let offset = record.offset();
        if is_replay {
            match self.replays.get_mut(&slot).filter(|range| range.contains(&offset)) {
                Some(range) => range.start = offset,
                None => return false,
            }
        }
        if !self.missed.is_empty() {
            self.miss(slot, offset);
            self.search(slot, record);
        }
        self.missed.is_empty()
    }

    /// Gives a skipped record to the search for a resynchronization.
    fn search(&mut self, slot: Slot, record: RecordRef<'_>) {
        let is_blocked = self.blocked.as_ref().is_some_and(|(own, _)| *own == slot);
        let Some(stop) = self.writer.mirror_mut().and_then(|mirror| mirror.stop.as_mut()).filter(|_| is_blocked) else {
            return;
        };
        stop.search(&record.unpack());
        self.skip_superseded();
    }

    /// If a resynchronization supersedes the blocked record, the table resumes at its beginning.
    fn skip_superseded(&mut self) {
        if let Some(stop) = self.writer.mirror_mut().and_then(|mirror| mirror.stop.take_if(|stop| stop.is_superseded()))
            && let Some((slot, _)) = self.blocked.take()
        {
            self.missed.insert(slot, stop.resume_offset());
            self.outage = None;
        }
    }

    /// Whether the records that are still to come may end the outage.
    pub(crate) fn is_searching(&self) -> bool {
        self.stop().is_some_and(|stop| stop.search_offset().is_some() && !stop.is_final())
    }

    fn miss(&mut self, slot: Slot, offset: i64) {
        self.missed.entry(slot).and_modify(|first| *first = offset.min(*first)).or_insert(offset);
    }

    /// Begins to skip records, with one that the table could not take.
    pub(crate) fn block(&mut self, slot: Slot, record: RecordRef<'_>) {
        self.miss(slot, record.offset());
        self.blocked = Some((slot, detached(&record.unpack())));
    }

    /// Records a failure of an attempt that began at `started`.
    pub(crate) fn fail(&mut self, error: ConnectorError, started: Instant, services: &Services) {
        let failures = self.outage.as_ref().map_or(0, |outage| outage.failures);
        if let Some((mirror, (_, record))) = self.writer.mirror_mut().zip(self.blocked.as_ref()) {
            mirror.block(record, &error);
        }
        self.has_new_outage |=
            error.kind == ErrorKind::Fatal && self.outage.as_ref().is_none_or(|it| it.kind != error.kind);

        let failure = TableFailure {
            fault: endpoint_fault(&error),
            blocked_ms: started.elapsed().as_millis() as u64,
            commit_interval_ms: Some(services.settings.keys.commit_interval.as_millis() as u64),
            ..self.stop().map_or_else(|| failure_of(&error, services), |stop| stop.failure(FailureClass::Target))
        };
        self.outage = Some(Outage {
            kind: error.kind,
            rejection: error.rejection(),
            message: self.stop().map_or(error.message, |stop| stop.cause().to_string()),
            unreported: Some(failure),
            failures,
            due_since: None,
        });
        self.skip_superseded();
    }

    /// Whether [`Self::commit`] has work that does not depend on new records.
    pub(crate) fn is_retry_due(&self, now: Instant) -> bool {
        if self.outage.is_some() {
            return self.due_since().is_some();
        }

        self.needs_check || self.writer.due_at().is_some_and(|due_at| due_at <= now)
    }

    /// `None` unless the table is failing, and its next attempt is due.
    pub(crate) fn due_since(&self) -> Option<Instant> {
        self.outage.as_ref()?.due_since
    }

    /// Whether records have been read again for this table.
    pub(crate) fn is_replaying(&self) -> bool {
        !self.replays.is_empty()
    }

    /// Releases the memory of a table that keeps failing.
    pub(crate) fn shed(&mut self) {
        if self.outage.as_ref().is_some_and(|outage| outage.failures >= FAILURES_BEFORE_SHEDDING) {
            for (slot, offset) in self.writer.shed() {
                // The blocked record no longer follows the buffered ones.
                self.unblock();
                self.miss(slot, offset);
            }
        }
    }

    /// Commits the buffer and offers the blocked record again. Returns whether a snapshot was created.
    pub(crate) fn commit(&mut self, services: &Services, assignment: &Assignment) -> Result<bool, Failure> {
        if self.needs_check {
            self.writer.check(self.is_skipping(), services, assignment)?;
            self.needs_check = false;
        }

        let has_committed = self.writer.commit(services, assignment)?;
        if let Some((slot, record)) = self.blocked.clone() {
            match self.accept(&Event::of(&record, &services.settings.keys)?, slot, services, assignment) {
                // A rejection is reported when the record is read again.
                Ok(()) | Err(Failure::Record(_)) => {}
                Err(failure) => return Err(failure),
            }
        }

        self.outage = None;
        self.unblock();
        Ok(has_committed)
    }

    /// If the table works again, returns the offsets from which it needs the records that it has skipped.
    pub(crate) fn resume(&mut self, assignment: &Assignment) -> BTreeMap<Slot, i64> {
        let missed = if self.outage.is_none() { std::mem::take(&mut self.missed) } else { BTreeMap::new() };
        for (slot, first) in &missed {
            let end = assignment.get(*slot).map_or(0, |owned| owned.next.max(owned.replay_end));
            self.replays.insert(*slot, *first..end);
        }
        missed
    }

    /// The offsets of the buffered records, and of the first skipped ones.
    pub(crate) fn uncommitted(&self) -> impl Iterator<Item = (Slot, i64)> {
        self.writer.buffered_offsets().chain(self.missed.iter().map(|(slot, offset)| (*slot, *offset)))
    }

    pub(crate) fn is_skipping(&self) -> bool {
        !self.missed.is_empty()
    }

    /// Whether it has nothing to do until its next record.
    pub(crate) fn is_at_rest(&self) -> bool {
        let has_records = self.is_skipping() || self.writer.buffered_records() > 0;
        !has_records && self.outage.is_none() && !self.needs_check && !self.writer.has_open_work()
    }

    /// Forgets a partition, with its buffered and skipped records.
    pub(crate) fn forget(&mut self, slot: Slot) {
        self.writer.forget(slot);
        self.missed.remove(&slot);
        self.replays.remove(&slot);
        if self.blocked.as_ref().is_some_and(|(own, _)| *own == slot) {
            self.unblock();
        }
        if self.uncommitted().next().is_none() {
            self.outage = None;
        }
    }
}

/// The failure of a table that no resynchronization can pass. A record that does not fit is retried too, because the table
/// can be altered.
fn failure_of(error: &ConnectorError, services: &Services) -> TableFailure {
    let message = error.message.as_str();
    if !TableGone::marks(error) {
        return TableFailure::new(FailureClass::Target, message);
    }

    let restart = Fix::Restart { connector: services.context.connector().to_owned() };
    let remedy = Remedy::fix("Unless you put the table back, have all its rows written again with", restart);
    TableFailure { remedies: vec![remedy], ..TableFailure::new(FailureClass::Table, message) }
}

/// Has the working tables loaded again after one has failed. If their bucket is lost, the idle ones would look complete.
pub(crate) fn check_after_outage(lanes: &mut Lanes, assignment: &Assignment) {
    if !lanes.values().any(|lane| lane.has_new_outage) {
        return;
    }

    for (topic, lane) in lanes {
        lane.has_new_outage = false;

        // A lane outlives its partition, and then belongs to another task.
        if lane.outage.is_none() && lane.writer.exists() && !assignment.of_topic(Some(topic)).is_empty() {
            lane.writer.mark_stale();
            lane.needs_check = true;
        }
    }
}
