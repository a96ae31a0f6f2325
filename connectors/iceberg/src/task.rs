//! The task: routes records to tables, decides when to commit, and reports which group offsets are safe (invariant 7).

mod calls;
mod feed;

pub(crate) use calls::IcebergTask;

use crate::{
    assignment::{AFTER_DELETE, Assignment, Owned, Previous, Slot},
    config::Routing,
    error::{self, Failure, restart},
    event::{Action, Event},
    gone_tables,
    lane::{self, Lane, Lanes},
    moments::{Moments, Occasion},
    round::{Rewind, Round, TABLES_AT_A_TIME},
    schedule::Schedule,
    table::{Maintainer, Services, Writer, detached, seek_unapplied},
    upkeep::Upkeep,
};
use feed::Feed;
use levada_connector_api::{
    Committed, ConnectorError, Diagnostic, Done, ErrorKind, Gauge, ItemProgress, Progress, Result, TopicPartition,
    block::RecordRef,
};
use levada_connector_support::problems::Problems;
use levada_iceberg::parallel;
use levada_table_format::{
    calls::{EndpointFault, StopReporter, StoppedTable},
    records::TableAnnouncement,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

/// With more tables, their metadata is not kept between commits.
const MAX_CACHED_TABLES: usize = 64;
/// The names of missing tables are evicted each time this many more have accumulated (invariant 9).
const MAX_MISSING_TABLES: usize = 1024;
/// After a round of commits with fewer records, the task has time to spare. It then waits for the maintenance of its
/// tables for a moment, so that an idle table is usually maintained when the group's offsets advance.
const SMALL_ROUND: usize = 10_000;
const MAINTENANCE_WAIT: Duration = Duration::from_secs(2);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Within a partition, the clock is read only after this many rows, and for announcements.
const RECORDS_PER_CLOCK_READ: usize = 64;

/// Notes what a record of a change log shows about its source table. Its table rejects an invalid announcement.
#[inline]
fn note_source_table(owned: &mut Owned, event: &Event<'_>, is_replay: bool) {
    let offset = event.record.offset();
    if event.action != Action::Announce {
        return owned.announced.note_change(offset);
    }

    if !is_replay && let Ok(Some(announcement)) = event.announcement() {
        owned.announced.is_start_known = !owned.may_lack_start();
        owned.announced.note_description(&announcement.description, offset);
    }
}

struct Running {
    services: Arc<Services>,
    maintainer: Maintainer,
    problems: Arc<Problems>,
    assignment: Assignment,
    feed: Feed,
    tables: Lanes,
    schedule: Schedule,
    moments: Moments,
    upkeep: Upkeep,
    stop_reporter: StopReporter,
    /// While this is set, records are ignored and no offset advances.
    rewind: Option<Rewind>,
    /// The result of the last `pre_commit`.
    offered: Vec<(Slot, i64)>,
    snapshots: u64,
}

impl Running {
    /// The tables that a topic may feed.
    fn lanes_of(&mut self, topic: &str) -> impl Iterator<Item = &mut Lane> + use<'_> {
        self.tables.range_mut::<str, _>(self.feed.keys_of(topic)).map(|(_, lane)| lane)
    }

    fn add(&mut self, added: &Committed) -> Slot {
        self.forget(&added.partition);
        self.lanes_of(&added.partition.topic).for_each(|lane| lane.writer.mark_stale());
        let slot = self.assignment.add(added, self.services.context.topic_id(&added.partition.topic));
        if let Some(owned) = self.assignment.get(slot) {
            self.feed.assign(&mut self.tables, owned, &self.services);
        }
        slot
    }

    fn forget(&mut self, partition: &TopicPartition) {
        let Some(slot) = self.assignment.remove(partition) else { return };
        self.lanes_of(&partition.topic).for_each(|lane| lane.forget(slot));
        self.feed.revoke(&mut self.tables, &partition.topic, &self.services, &self.assignment);
        self.offered.clear();
        if let Some(rewind) = &mut self.rewind {
            rewind.offsets.retain(|(other, _)| *other != slot);
        }
    }

    /// Resumes from the group's offsets. Every table contains all records before them, and skips the later records that
    /// it already contains.
    fn open(&mut self, added: &[Committed]) -> Result<()> {
        let slots: Vec<Slot> = added.iter().map(|added| self.add(added)).collect();
        self.drop_moved_tables();
        self.report_stops()?;
        self.continue_histories(&slots)?;
        seek_unapplied(&slots, &self.services, &mut self.assignment)?;

        if !self.feed.is_fixed(&self.services) || slots.is_empty() {
            return Ok(());
        }
        let mut seeks = BTreeMap::<Slot, i64>::new();
        let has_several = self.has_several_tables();
        for (name, lane) in &mut self.tables {
            match lane.writer.load(&self.services, &self.assignment) {
                Ok(()) => {}
                Err(Failure::Rewind(offsets)) => {
                    self.services
                        .context
                        .warn(&format!("table {name} was rolled back; the records that it lost are written again"));
                    for (slot, offset) in offsets.into_iter().filter(|(slot, _)| slots.contains(slot)) {
                        seeks.entry(slot).and_modify(|least| *least = offset.min(*least)).or_insert(offset);
                    }
                }
                // Returning the error from `open` would fail the task. The table is loaded again for its first record.
                Err(Failure::Task(error)) if error.kind == ErrorKind::Retriable => break,
                Err(Failure::Task(error)) if has_several && error::is_confined(&error) => {}
                Err(failure) => return Err(failure.of_table(name)),
            }
        }
        let is_routed = !matches!(self.services.settings.routing, Routing::All(_));
        for slot in slots {
            let Some(owned) = self.assignment.get_mut(slot) else { continue };
            // If the group has lost its offset, the tables' offsets take precedence over `auto.offset.reset`.
            let stored = || self.tables.values().map(|lane| lane.writer.committed_offset(slot)).min().flatten();
            let offset = seeks.get(&slot).copied().or_else(|| stored().filter(|_| owned.group.is_none() && !is_routed));
            if let Some(offset) = offset {
                self.services.context.seek(&owned.partition, offset)?;
                (owned.start, owned.previous) = (Some(offset), Previous::Delete(None));
            }
        }
        Ok(())
    }

    /// Leaves the maintenance and the reports of a table to the task that has its topic now. This waits for the next
    /// assignment, so that a table which returns keeps its key index.
    fn drop_moved_tables(&mut self) {
        if !self.feed.is_logged() {
            return;
        }

        let moved = self.tables.extract_if(.., |topic, _| self.assignment.of_topic(Some(topic)).is_empty());
        let idents: BTreeSet<_> = moved.map(|(_, lane)| lane.writer.ident().clone()).collect();
        if !idents.is_empty() {
            self.maintainer.forget(&idents);
            self.report_status();
        }
    }

    /// Seeks to the end of an earlier sink's history in the new partitions that have lost records. The worker then knows
    /// whether any has expired unread, even if no other record ever arrives.
    fn continue_histories(&mut self, slots: &[Slot]) -> Result<()> {
        for &slot in slots {
            let Some(owned) = self.assignment.get(slot).filter(|owned| owned.is_trimmed) else { continue };
            let Some(lane) = self.tables.get_mut(&owned.partition.topic) else { continue };

            // The table is loaded again for its first record, which reports the error.
            match lane.writer.load(&self.services, &self.assignment) {
                Ok(()) => {}
                Err(Failure::Task(error)) if error.kind == ErrorKind::Retriable => break,
                Err(_) => continue,
            }

            let offset = lane.writer.log_end_offset(owned);
            if let Some((offset, owned)) = offset.zip(self.assignment.get_mut(slot)) {
                self.services.context.seek(&owned.partition, offset)?;
                owned.start = Some(offset);
            }
        }
        Ok(())
    }

    fn put(&mut self, records: &[RecordRef<'_>]) -> Result<()> {
        if self.is_full() {
            self.report_stops()?;
            self.commit_tables(Some(Occasion::FullBuffer), true)?;
            self.services.context.request_commit();
            // Failing tables must leave the others enough room for commits of a useful size.
            let is_crowded = self.buffered_bytes() as i64 >= self.services.settings.keys.buffer_bytes / 2;
            if is_crowded && self.has_several_tables() {
                self.tables.values_mut().for_each(Lane::shed);
            }
            if self.is_full() && self.rewind.is_none() {
                let outage = self.tables.values().find_map(|lane| lane.outage.as_ref());
                return Err(ConnectorError::retriable(outage.map_or(
                    "the buffer is full of records that wait for the delete event of a key change in another partition; \
                     raise buffer.memory.bytes, or set the source table's REPLICA IDENTITY to FULL",
                    |outage| outage.message.as_str(),
                )));
            }
        }
        if self.feed.is_logged() && self.rewind.is_none() {
            self.open_histories(records);
        }

        // A preset creates and alters its tables here, which can take long with many of them.
        let mut reported_at = self.feed.is_by_topic().then(Instant::now);
        for (done, record) in records.iter().enumerate() {
            let begins_partition = done > 0 && !records[done - 1].shares_partition(*record);
            let reads_clock =
                begins_partition || record.value().is_null() || done.is_multiple_of(RECORDS_PER_CLOCK_READ);
            if reads_clock && reported_at.is_some_and(|at| at.elapsed() >= PROGRESS_INTERVAL) {
                self.services.report_step("writing", done, records.len());
                reported_at = Some(Instant::now());
            }
            if self.rewind.is_some() {
                self.services.context.request_commit();
                return Ok(());
            }
            self.put_record(*record)?;
        }
        self.check_stopped()?;

        for last in records.chunk_by(|one, other| one.shares_partition(*other)).filter_map(<[_]>::last) {
            let slot = self.assignment.find(last.original_topic(), last.partition());
            if let Some(owned) = slot.and_then(|slot| self.assignment.get_mut(slot)) {
                owned.acknowledged = last.offset() + 1;
            }
        }
        Ok(())
    }

    /// Loads or creates the tables of a batch, several at a time. What fails here is repeated for the table's first
    /// record, which reports the error.
    fn open_histories(&mut self, records: &[RecordRef<'_>]) {
        let services = &*self.services;
        let mut firsts = BTreeMap::new();
        for run in records.chunk_by(|one, other| one.shares_partition(*other)) {
            let topic = run[0].original_topic();
            let is_closed = |lane: &Lane| lane.writer.is_closed() && lane.outage.is_none() && !lane.is_skipping();
            if !self.tables.get(topic).is_none_or(is_closed) {
                continue;
            }

            let slot = self.assignment.find(topic, run[0].partition());
            let Some(owned) = slot.and_then(|slot| self.assignment.get(slot)) else { continue };
            let is_new = |record: &&RecordRef<'_>| record.offset() >= owned.next.max(owned.replay_end);
            if let Some(first) = run.iter().filter(is_new).find(|record| !record.value().is_null()) {
                let earlier = run.iter().filter(is_new).take_while(|record| record.offset() < first.offset());
                let announcement = earlier.filter(|record| TableAnnouncement::of(record.headers()).is_some()).last();
                firsts.entry(topic).or_insert((*first, announcement.copied()));
            }
        }
        if firsts.len() < 2 {
            return;
        }

        for (topic, (first, _)) in &firsts {
            if !self.tables.contains_key(*topic)
                && let Ok(writer) = Writer::of_changes(topic, first.topic(), services)
            {
                self.tables.insert(Arc::clone(topic), Lane::new(writer));
            }
        }

        let lanes = self.tables.iter_mut().filter_map(|(topic, lane)| {
            let (first, announcement) = firsts.get(topic)?;
            Some((lane, detached(&first.unpack()), announcement.map(|record| detached(&record.unpack()))))
        });
        let (assignment, total) = (&self.assignment, firsts.len());
        let _ = parallel::try_map(lanes.enumerate(), TABLES_AT_A_TIME, |(done, (lane, record, announcement))| {
            services.report_step("loading", done, total);
            let Ok(event) = Event::of(&record, &services.settings.keys) else { return Ok(()) };
            let announcement = announcement.as_ref().and_then(|record| Event::of(record, &services.settings.keys).ok());
            match lane.writer.open_ahead((&event, announcement.as_ref()), services, assignment) {
                // While the catalog is unavailable, each remaining table would wait for its own timeout.
                Err(Failure::Task(error)) if error.kind == ErrorKind::Retriable => Err(error),
                _ => Ok(()),
            }
        });
    }

    fn put_record(&mut self, record: RecordRef<'_>) -> Result<()> {
        let partition = || TopicPartition { topic: Arc::clone(record.original_topic()), partition: record.partition() };
        let slot = match self.assignment.find(record.original_topic(), record.partition()) {
            Some(slot) => slot,
            None => self.add(&Committed { partition: partition(), offset: None, metadata: String::new() }),
        };
        let Some(owned) = self.assignment.get_mut(slot) else { return Ok(()) };
        if record.offset() < owned.acknowledged {
            return Err(restart(format!(
                "partition {}-{} went back from offset {} to {}; its topic was recreated or truncated",
                record.original_topic(),
                record.partition(),
                owned.acknowledged,
                record.offset()
            )));
        }
        // A failed `put` is retried from its first record, so skip the records that were already handled.
        if record.offset() < owned.next {
            return Ok(());
        }
        owned.first.get_or_insert(record.offset());
        owned.first_buffered.get_or_insert(record.offset());
        let is_replay = record.offset() < owned.replay_end;
        owned.max_timestamp = owned.max_timestamp.max(Some(record.timestamp()));
        self.schedule.buffered(Instant::now);
        let event = Event::of(record, &self.services.settings.keys);
        let action = event.as_ref().ok().map(|event| event.action);
        let repeats_delete = action == Some(Action::Tombstone)
            && matches!(&owned.previous, Previous::Delete(Some(key)) if *key == record.unpack().key);
        let may_repeat_delete = action == Some(Action::Tombstone) && owned.previous == Previous::Delete(None);
        if let Ok(event) = &event
            && self.feed.is_logged()
        {
            note_source_table(owned, event, is_replay);
        }

        let rejection = match event {
            Ok(event) if event.action == Action::Skip || repeats_delete => None,
            // This tombstone may follow a delete event that was already applied. Applying it again is harmless, and a
            // rejection of it can be ignored.
            Ok(event) => self.distribute(&event, slot, is_replay)?.filter(|_| !may_repeat_delete),
            Err(reason) => (!is_replay).then(|| ConnectorError::data(reason.to_string())),
        };
        if let Some(error) = rejection {
            self.services.context.report(&record.unpack(), error)?;
        }
        if let Some(owned) = self.assignment.get_mut(slot) {
            owned.next = record.offset() + 1;
            let is_delete = action == Some(Action::Delete);
            owned.previous =
                if is_delete { Previous::Delete(Some(record.unpack().key.clone())) } else { Previous::Other };
        }
        Ok(())
    }

    /// Gives an event to each of its tables. Returns the first reason for which one of them rejects it. A record that is
    /// read again goes only to the tables that have missed it.
    fn distribute(&mut self, event: &Event<'_>, slot: Slot, is_replay: bool) -> Result<Option<ConnectorError>> {
        let (services, has_several) = (&*self.services, self.has_several_tables());
        let is_logged = self.feed.is_logged();
        let names = match self.feed.route(event, services) {
            Ok(names) => names,
            Err(reason) => return Ok((!is_replay).then(|| ConnectorError::data(reason.to_string()))),
        };
        let mut rejection = None;
        for name in names {
            let mut lane = self.tables.get_mut(name);
            if lane.is_none() && !is_replay {
                if !is_logged && self.tables.len().is_multiple_of(MAX_MISSING_TABLES) {
                    self.tables.retain(|_, lane| {
                        lane.writer.exists() || lane.uncommitted().next().is_some() || lane.is_replaying()
                    });
                }
                let writer = if is_logged {
                    feed::writer_of_changes(event, self.assignment.get(slot), services)
                } else {
                    Writer::plain(name, services).map_err(Failure::Record)
                };
                match writer {
                    Ok(writer) => drop(self.tables.insert(Arc::clone(name), Lane::new(writer))),
                    Err(Failure::Task(error)) => return Err(error),
                    Err(failure) => rejection = rejection.or_else(|| Some(failure.of_table(name))),
                }
                lane = self.tables.get_mut(name);
            }

            let Some(lane) = lane else { continue };
            if !lane.admits(slot, event.record, is_replay) {
                continue;
            }
            let Err(failure) = lane.accept(event, slot, services, &self.assignment) else { continue };
            let table = lane.writer.name(name);
            match failure {
                Failure::Record(_) => rejection = rejection.or_else(|| Some(failure.of_table(table))),
                Failure::Rewind(offsets) => {
                    self.rewind = Some(Rewind::of_table(&table, offsets));
                    services.context.request_commit();
                    return Ok(None);
                }
                Failure::Table(_) | Failure::Task(_) => {
                    let (error, failing) =
                        (failure.of_table(table), self.tables.values().filter(|it| it.is_skipping()).count());
                    let is_confined = has_several && error::is_confined(&error) && failing < MAX_MISSING_TABLES;
                    let Some(lane) = self.tables.get_mut(name).filter(|_| is_confined) else { return Err(error) };
                    tracing::warn!(connector = services.context.connector(), %error, "a table skips its records");
                    lane.block(slot, event.record);
                    lane.fail(error, Instant::now(), services);
                    services.report_step("loading", failing + 1, self.tables.len());
                }
            }
        }
        Ok(rejection)
    }

    /// Whether anything is gained if the task continues without one of its tables.
    fn has_several_tables(&self) -> bool {
        self.tables.len() > 1 || !self.feed.is_fixed(&self.services)
    }

    /// Fails the task if every table has an error that a retry is unlikely to fix. A task with histories continues,
    /// because the topics of its other tables may not exist yet.
    fn check_stopped(&self) -> Result<()> {
        if self.feed.is_logged() {
            return Ok(());
        }

        let stopped =
            self.tables.values().map(|lane| lane.outage.as_ref().filter(|it| it.kind != ErrorKind::Retriable));
        match stopped.collect::<Option<Vec<_>>>().as_deref() {
            Some([first, ..]) if !self.tables.values().all(Lane::is_searching) => {
                Err(ConnectorError::new(first.kind, first.message.clone()).with_rejection(first.rejection))
            }
            _ => Ok(()),
        }
    }

    fn is_full(&self) -> bool {
        self.buffered_bytes() as i64 >= self.services.settings.keys.buffer_bytes
    }

    fn buffered_bytes(&self) -> usize {
        self.tables.values().map(|lane| lane.writer.buffered_bytes()).sum()
    }

    /// Whether a table that is not failing has buffered records.
    fn has_committable(&self) -> bool {
        self.tables.values().any(|lane| lane.outage.is_none() && lane.writer.buffered_records() > 0)
    }

    /// Commits the working tables if there is an `occasion`, and then retries the failing tables whose backoff has passed.
    fn commit_tables(&mut self, occasion: Option<Occasion>, maintains: bool) -> Result<()> {
        if self.rewind.is_some() {
            return Ok(());
        }
        let started = Instant::now();
        let is_due = occasion.is_some();
        let ends_at_cut = occasion
            .is_some_and(|occasion| self.moments.begin(occasion, &mut self.tables, &self.services, &self.assignment));
        let keeps_metadata = self.tables.len() <= MAX_CACHED_TABLES;
        let is_wanted = |lane: &Lane| {
            lane.is_retry_due(started) || (lane.outage.is_none() && is_due && lane.writer.eligible_records() > 0)
        };
        let lanes: Vec<_> = self.tables.iter_mut().filter(|(_, lane)| is_wanted(lane)).collect();
        let is_small = lanes.iter().map(|(_, lane)| lane.writer.buffered_records()).sum::<usize>() < SMALL_ROUND;
        let waits = is_small && self.maintainer.is_idle();

        let outcome = Round { services: &self.services, assignment: &self.assignment, keeps_metadata }.run(lanes);
        self.snapshots += outcome.snapshots;
        self.rewind = outcome.rewind;
        self.moments.end(
            outcome.error.is_none() && self.rewind.is_none(),
            &mut self.tables,
            &self.services,
            &self.assignment,
        );
        if let Some(error) = outcome.error {
            return Err(error);
        }
        if self.rewind.is_some() {
            return Ok(());
        }

        if maintains {
            self.maintain_tables();
        }
        if waits {
            self.maintainer.wait(MAINTENANCE_WAIT);
        }

        self.problems.set("request", Vec::new());
        self.report_stops()?;
        if is_due {
            self.schedule.succeeded(Instant::now(), started.elapsed(), ends_at_cut || !self.has_committable());
        }
        if ends_at_cut {
            self.schedule.buffered(Instant::now);
        }
        self.assignment.values_mut().for_each(|owned| owned.first_buffered = None);
        // These records belong to failing tables, or wait for the delete event of a key change.
        for (slot, offset) in self.tables.values().flat_map(Lane::uncommitted) {
            if let Some(owned) = self.assignment.get_mut(slot) {
                owned.first_buffered = Some(owned.first_buffered.map_or(offset, |first| first.min(offset)));
            }
        }
        self.check_stopped()
    }

    /// Queues the steps of maintenance that are due.
    fn maintain_tables(&mut self) {
        if !self.services.context.cancelled() {
            self.tables.values_mut().for_each(|lane| lane.writer.maintain(&mut self.maintainer, &self.assignment));
        }
    }

    /// Reads the records again that tables have skipped, if those tables work again.
    fn resume_tables(&mut self) -> Result<()> {
        let missed: Vec<_> = self.tables.values_mut().flat_map(|lane| lane.resume(&self.assignment)).collect();
        for (slot, offset) in missed {
            if let Some(owned) = self.assignment.get_mut(slot).filter(|owned| offset < owned.next) {
                self.services.context.seek(&owned.partition, offset)?;
                owned.start = owned.start.min(Some(offset));
                owned.replay_end = owned.replay_end.max(owned.next);
                (owned.next, owned.acknowledged, owned.previous) = (offset, offset, Previous::Delete(None));
            }
        }
        Ok(())
    }

    /// Passes the failing tables to the worker, which reports them and decides when each is retried.
    fn report_stops(&mut self) -> Result<()> {
        let listed = |(key, lane): (&Arc<str>, &mut Lane)| {
            let failure = lane.outage.as_mut()?.unreported.take();
            Some(StoppedTable { table: self.feed.table_id(key), failure })
        };
        let stopped = self.tables.iter_mut().filter_map(listed).collect();
        let retries = self.stop_reporter.report(&*self.services.context, stopped, self.tables.len())?;

        let now = Instant::now();
        for (outage, retry) in self.tables.values_mut().filter_map(|lane| lane.outage.as_mut()).zip(retries) {
            outage.follow(retry, now);
        }
        Ok(())
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        for (partition, offset) in consumed {
            let slot = self.assignment.find(&partition.topic, partition.partition);
            if let Some(owned) = slot.and_then(|slot| self.assignment.get_mut(slot)) {
                owned.consumed = *offset;
            }
        }

        if self.feed.is_by_topic() {
            lane::check_after_outage(&mut self.tables, &self.assignment);
        }
        self.report_stops()?;

        let is_stopping = self.services.context.cancelled();
        // Records that were all skipped or rejected need no table commit, so the group need not wait for one.
        let is_trivial = self.schedule.has_records() && !self.has_committable();
        let now = Instant::now();
        let is_demanded = self.services.context.take_commit_demand() || is_stopping;
        let may_step = !is_demanded && self.rewind.is_none();
        let step = if may_step { self.moments.step(&self.tables, &self.services, &self.assignment) } else { None };

        let longest_wait = self.moments.longest_wait(&self.services);
        let is_due = is_trivial || step.is_some() || self.schedule.is_due(now, longest_wait, is_demanded);
        let occasion = if is_demanded { Occasion::Demand } else { step.unwrap_or(Occasion::Interval) };
        if is_due || (!is_stopping && self.tables.values().any(|lane| lane.is_retry_due(now))) {
            self.commit_tables(is_due.then_some(occasion), true)?;
        }
        if !is_due && self.rewind.is_none() && self.moments.is_search_due(&self.services) && !self.has_committable() {
            self.moments.advance_without_commit(&self.tables, &self.services, &self.assignment);
        }
        self.moments.check(self.rewind.is_some(), &self.services);
        if self.rewind.is_none() {
            self.maintain_tables();
            self.upkeep.run(&mut self.tables, &mut self.maintainer, &self.services, &self.assignment);
        }
        self.report_status();
        gone_tables::withdraw_reports(&self.tables, &self.services, &mut self.assignment);
        if self.rewind.is_some() {
            return self.offer_rewind();
        }
        Upkeep::end_vain_waits(&mut self.tables, &self.services, &self.assignment);

        // Whoever sees the group's next offsets must find the descriptions of those records.
        for lane in self.tables.values_mut().filter(|lane| lane.outage.is_none()) {
            lane.writer.report_descriptions(&self.services);
        }
        gone_tables::release(&mut self.tables, &self.maintainer, &self.services, &self.assignment);

        self.resume_tables()?;
        self.offered.clear();
        let mut offsets = Vec::new();
        for (partition, consumed) in consumed {
            let Some(slot) = self.assignment.find(&partition.topic, partition.partition) else { continue };
            let Some(owned) = self.assignment.get_mut(slot) else { continue };
            let consumed = if owned.next < owned.replay_end { owned.next.min(*consumed) } else { *consumed };
            let safe = owned.first_buffered.map_or(consumed, |first| first.min(consumed));

            // A refill can end without a record.
            let is_published = |lane: &Lane| lane.writer.exists() && lane.writer.open_refill().is_none();
            let names_ended_refill =
                owned.refill.is_some() && self.tables.get(&partition.topic).is_some_and(is_published);

            // So can the wait for a table's announced columns.
            let words = owned.announced.words(safe);
            if let Some(lane) = self.tables.get(&partition.topic) {
                lane.writer.note_announced(&mut owned.announced);
            }

            if owned.group != Some(safe) || names_ended_refill || words != owned.announced.words(safe) {
                let lanes = self.tables.range::<str, _>(self.feed.keys_of(&partition.topic));
                let mut loaded = Vec::new();
                for (_, lane) in lanes {
                    let Some(offset) = lane.writer.table_offset(slot) else { continue };
                    owned.table_offsets.extend([offset]);
                    loaded.push(&lane.writer);
                }

                // A table that has not been loaded is as the last commit has described it.
                if !loaded.is_empty() {
                    owned.refill = loaded.iter().find_map(|table| table.open_refill());
                }
                if let Some(report) = owned.untracked_tables() {
                    self.problems.set("untracked tables", vec![report]);
                }
                offsets.push((partition.clone(), safe, owned.metadata(safe)));
                self.offered.push((slot, safe));
            }
        }
        Ok(offsets)
    }

    /// Returns the lowered group offsets to commit. If there are none, fails so that the task restarts immediately.
    fn offer_rewind(&mut self) -> Result<Vec<(TopicPartition, i64, String)>> {
        // A restored catalog rolls many tables back at once. Finding them one by one would cost a restart for each.
        let mut offsets: Vec<_> = self.rewind.iter().flat_map(|rewind| rewind.offsets.clone()).collect();
        let total = self.tables.len();
        for (done, lane) in self.tables.values_mut().enumerate() {
            self.services.report_step("loading", done, total);
            lane.writer.mark_stale();
            match lane.writer.load(&self.services, &self.assignment) {
                Err(Failure::Rewind(more)) => offsets.extend(more),
                Err(Failure::Task(error)) if error.kind == ErrorKind::Retriable => break,
                _ => {}
            }
        }
        offsets.sort_unstable();
        offsets.dedup_by_key(|(slot, _)| *slot);
        let lowered = offsets.iter().filter_map(|(slot, offset)| {
            let owned = self.assignment.get(*slot).filter(|owned| owned.group > Some(*offset))?;
            // After a seek in `open`, the runtime accepts no offset beyond the records consumed since that seek.
            let allowed = if owned.acknowledged > 0 { owned.acknowledged } else { i64::MAX };
            Some((owned.partition.clone(), allowed.min(*offset), AFTER_DELETE.to_owned()))
        });
        let lowered: Vec<_> = lowered.collect();
        match self.rewind.as_ref() {
            Some(rewind) if lowered.is_empty() => Err(restart(rewind.message.clone())),
            _ => Ok(lowered),
        }
    }

    fn committed(&mut self) -> Result<()> {
        if let Some(rewind) = &self.rewind {
            return Err(restart(rewind.message.clone()));
        }
        for (slot, offset) in self.offered.drain(..) {
            if let Some(owned) = self.assignment.get_mut(slot) {
                owned.group = Some(offset);
            }
        }
        Ok(())
    }

    /// Commits the tables, because the last `pre_commit` before a rebalance cannot be distinguished from any other. The
    /// next owner reads the committed records again and skips them, and writes the records that could not be committed
    /// here.
    fn close(&mut self, partitions: &[TopicPartition], lost: bool) -> Result<()> {
        let closed: BTreeSet<_> = partitions.iter().collect();
        let has_buffered = self
            .assignment
            .iter()
            .any(|(_, owned)| owned.first_buffered.is_some() && closed.contains(&owned.partition));
        let result = if has_buffered && !lost && self.has_committable() {
            self.commit_tables(Some(Occasion::Demand), false)
        } else {
            Ok(())
        };
        for partition in partitions {
            self.forget(partition);
        }
        result.and(self.report_stops())
    }

    fn report_status(&self) {
        let tables = || self.tables.iter().map(|(name, lane)| (name, &lane.writer));
        let failed = self.maintainer.failures().into_iter().map(|error| {
            let text = format!("compaction or snapshot expiry failed, and is tried again later: {error}");
            EndpointFault::Maintenance.mark(Diagnostic::note(text))
        });
        let unerased = self.maintainer.failed_erasures();
        let notes = tables().flat_map(|(_, table)| table.notes()).chain(self.maintainer.unreadable());
        self.problems.set(
            "tables",
            notes.chain(failed).chain(unerased).chain(self.upkeep.notes(&self.services.settings)).collect(),
        );
        let item = |(name, lane): (&Arc<str>, &Lane)| {
            let table = &lane.writer;
            let (done, buffered) = (table.committed_records(), table.buffered_records() as u64);
            ItemProgress {
                name: lane.writer.name(name).into_owned(),
                rows: Done { done, total: Some(done + buffered) },
                finished: buffered == 0,
            }
        };
        let items: Vec<_> = self.tables.iter().filter(|(_, lane)| lane.writer.exists()).map(item).collect();
        let gauges = [
            ("iceberg_buffered_records", tables().map(|(_, table)| table.buffered_records()).sum::<usize>() as u64),
            ("iceberg_buffered_bytes", self.buffered_bytes() as u64),
            ("iceberg_key_index_bytes", self.services.pages.size_bytes()),
            ("iceberg_commits", self.snapshots),
        ];
        let gauge =
            |(name, value): (&str, u64)| Gauge { name: name.to_owned(), labels: Vec::new(), value: value as i64 };
        self.services.report_status(Progress {
            phase: "streaming".to_owned(),
            rows: Some(Done { done: items.iter().map(|item| item.rows.done).sum(), total: None }),
            items,
            gauges: gauges.map(gauge).into(),
            ..Progress::default()
        });
    }
}
