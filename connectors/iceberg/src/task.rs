//! The task: routes records to tables, decides when to commit, and reports which group offsets are safe (invariant 7).

use crate::{
    assignment::{AFTER_DELETE, Assignment, Previous, Slot},
    config::{Routing, Settings},
    error::{Failure, restart},
    event::{Action, Event},
    index::Pages,
    route::Router,
    schedule::Schedule,
    table::{Services, TableSink},
};
use levada_connector_api::{
    Committed, Config, ConnectorError, Done, ErrorKind, Gauge, ItemProgress, Problem, Progress, Result, SinkRecord,
    SinkTask, SinkTaskContext, TopicPartition,
};
use levada_connector_kit::problems::Problems;
use levada_iceberg::{catalog::Catalog, storage::Observer};
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// With more tables, their metadata is not kept between commits.
const MAX_CACHED_TABLES: usize = 64;
/// The names of missing tables are evicted each time this many more have accumulated (invariant 9).
const MAX_MISSING_TABLES: usize = 1024;
/// Once a commit of all tables has taken this long, the remaining tables are not maintained in that round.
const MAX_MAINTENANCE: Duration = Duration::from_secs(30);

/// A task that may not be started yet.
#[derive(Default)]
pub(crate) struct IcebergTask {
    /// Replaces the configured catalog, so that tests can inject faults.
    catalog: Option<Arc<dyn Catalog>>,
    running: Option<Running>,
}

impl IcebergTask {
    #[cfg(test)]
    pub(crate) fn with_catalog(catalog: Arc<dyn Catalog>) -> Self {
        Self { catalog: Some(catalog), running: None }
    }

    fn running(&mut self) -> Result<&mut Running> {
        self.running.as_mut().ok_or_else(|| ConnectorError::fatal("the task is not started"))
    }
}

/// Reports stalled requests as problems, and ends their retries when the task stops.
struct Watch {
    context: Arc<dyn SinkTaskContext>,
    problems: Arc<Problems>,
}

impl Observer for Watch {
    fn stalled(&self, message: &str) {
        self.problems.set("request", vec![Problem::stalled(message)]);
    }

    fn resumed(&self) {
        self.problems.set("request", Vec::new());
    }

    fn cancelled(&self) -> bool {
        self.context.cancelled()
    }
}

impl SinkTask for IcebergTask {
    fn start(&mut self, context: Arc<dyn SinkTaskContext>, config: Config) -> Result<()> {
        let settings = Settings::read(&config)?;
        let reporter = Arc::clone(&context);
        let problems = Arc::new(Problems::new(move |problems| reporter.set_problems(problems)));
        let catalog = match self.catalog.take() {
            Some(catalog) => catalog,
            None => settings
                .catalog
                .open(Arc::new(Watch { context: Arc::clone(&context), problems: Arc::clone(&problems) }))?,
        };
        let pages = Arc::new(Pages::new(settings.spill_directory()));
        let services = Services { settings, catalog, context, pages, names: parking_lot::Mutex::default() };
        let mut tables = BTreeMap::new();
        for name in &services.settings.keys.tables {
            let table = TableSink::new(name, &services).map_err(|reason| ConnectorError::config(reason.to_string()))?;
            tables.insert(Arc::from(name.as_str()), table);
        }
        self.running = Some(Running {
            services,
            problems,
            assignment: Assignment::default(),
            router: Router::default(),
            tables,
            schedule: Schedule::default(),
            rewind: None,
            offered: Vec::new(),
            snapshots: 0,
        });
        Ok(())
    }

    fn open(&mut self, added: &[Committed], _owned: &[TopicPartition]) -> Result<()> {
        self.running()?.open(added)
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        let running = self.running()?;
        let result = running.put(records);
        // The runtime commits offsets once more before it fails the task, so make the table commit due now.
        if result.as_ref().is_err_and(|error| error.kind == ErrorKind::Data) {
            running.schedule.hurry();
        }
        result
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        self.running()?.pre_commit(consumed)
    }

    fn committed(&mut self) -> Result<()> {
        self.running()?.committed()
    }

    fn close(&mut self, partitions: &[TopicPartition], lost: bool) -> Result<()> {
        self.running()?.close(partitions, lost)
    }

    /// `pre_commit` is cheap unless a table commit is due.
    fn commit_interval(&self) -> Option<Duration> {
        let interval = self.running.as_ref()?.services.settings.keys.commit_interval;
        Some((interval / 4).clamp(Duration::from_millis(50), Duration::from_secs(1)))
    }

    fn is_movable(&self) -> bool {
        true
    }

    fn stop(&mut self) {
        self.running = None;
    }

    fn version(&self) -> String {
        crate::VERSION.to_owned()
    }
}

/// A pending rewind after a table has lost committed records. A task can seek only in `open`, so it lowers the group's
/// offsets and restarts.
struct Rewind {
    offsets: Vec<(Slot, i64)>,
    message: String,
}

struct Running {
    services: Services,
    problems: Arc<Problems>,
    assignment: Assignment,
    router: Router,
    tables: BTreeMap<Arc<str>, TableSink>,
    schedule: Schedule,
    /// While this is set, records are ignored and no offset advances.
    rewind: Option<Rewind>,
    /// The result of the last `pre_commit`.
    offered: Vec<(Slot, i64)>,
    snapshots: u64,
}

impl Running {
    fn add(&mut self, added: &Committed) -> Slot {
        self.forget(&added.partition);
        self.tables.values_mut().for_each(TableSink::mark_stale);
        self.assignment.add(added, self.services.context.topic_id(&added.partition.topic))
    }

    fn forget(&mut self, partition: &TopicPartition) {
        let Some(slot) = self.assignment.remove(partition) else { return };
        self.tables.values_mut().for_each(|table| table.forget(slot));
        self.offered.clear();
        if let Some(rewind) = &mut self.rewind {
            rewind.offsets.retain(|(other, _)| *other != slot);
        }
    }

    /// Resumes from the group's offsets. Every table contains all records before them, and skips the later records that
    /// it already contains.
    fn open(&mut self, added: &[Committed]) -> Result<()> {
        let slots: Vec<Slot> = added.iter().map(|added| self.add(added)).collect();
        if self.services.settings.keys.dynamic || slots.is_empty() {
            return Ok(());
        }
        let mut seeks = BTreeMap::<Slot, i64>::new();
        for (name, table) in &mut self.tables {
            match table.load(&self.services, &self.assignment) {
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
                Err(failure) => return Err(failure.of_table(name)),
            }
        }
        let is_routed = !matches!(self.services.settings.routing, Routing::All(_));
        for slot in slots {
            let Some(owned) = self.assignment.get_mut(slot) else { continue };
            // If the group has lost its offset, the tables' offsets take precedence over `auto.offset.reset`.
            let stored = || self.tables.values().map(|table| table.committed_offset(slot)).min().flatten();
            let offset = seeks.get(&slot).copied().or_else(|| stored().filter(|_| owned.group.is_none() && !is_routed));
            if let Some(offset) = offset {
                self.services.context.seek(&owned.partition, offset)?;
                (owned.start, owned.previous) = (Some(offset), Previous::Delete(None));
            }
        }
        Ok(())
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        if self.is_full() {
            self.commit_tables(true)?;
            self.services.context.request_commit();
            if self.is_full() && self.rewind.is_none() {
                return Err(ConnectorError::retriable(
                    "the buffer is full of records that wait for the delete event of a key change in another partition; \
                     raise buffer.memory.bytes, or set the source table's REPLICA IDENTITY to FULL",
                ));
            }
        }
        for record in records {
            if self.rewind.is_some() {
                self.services.context.request_commit();
                return Ok(());
            }
            self.put_record(record)?;
        }
        let is_same =
            |a: &SinkRecord, b: &SinkRecord| a.partition == b.partition && a.original_topic() == b.original_topic();
        for last in records.chunk_by(is_same).filter_map(<[_]>::last) {
            if let Some(owned) = self.assignment.of_record(last).and_then(|slot| self.assignment.get_mut(slot)) {
                owned.acknowledged = last.offset + 1;
            }
        }
        Ok(())
    }

    fn put_record(&mut self, record: &SinkRecord) -> Result<()> {
        let partition = || TopicPartition { topic: Arc::clone(record.original_topic()), partition: record.partition };
        let slot = match self.assignment.of_record(record) {
            Some(slot) => slot,
            None => self.add(&Committed { partition: partition(), offset: None, metadata: String::new() }),
        };
        let Some(owned) = self.assignment.get_mut(slot) else { return Ok(()) };
        if record.offset < owned.acknowledged {
            return Err(restart(format!(
                "partition {}-{} went back from offset {} to {}; its topic was recreated or truncated",
                record.original_topic(),
                record.partition,
                owned.acknowledged,
                record.offset
            )));
        }
        // A failed `put` is retried from its first record, so skip the records that were already handled.
        if record.offset < owned.next {
            return Ok(());
        }
        owned.first_buffered.get_or_insert(record.offset);
        owned.max_timestamp = owned.max_timestamp.max(Some(record.timestamp));
        self.schedule.buffered(Instant::now);
        let event = Event::of(record, &self.services.settings.keys);
        let action = event.as_ref().ok().map(|event| event.action);
        let repeats_delete = action == Some(Action::Tombstone)
            && matches!(&owned.previous, Previous::Delete(Some(key)) if *key == record.key);
        let may_repeat_delete = action == Some(Action::Tombstone) && owned.previous == Previous::Delete(None);
        let rejection = match event {
            Ok(event) if event.action == Action::Skip || repeats_delete => None,
            // This tombstone may follow a delete event that was already applied. Applying it again is harmless, and a
            // rejection of it can be ignored.
            Ok(event) => self.distribute(&event, slot)?.filter(|_| !may_repeat_delete),
            Err(reason) => Some(ConnectorError::data(reason.to_string())),
        };
        if let Some(error) = rejection {
            self.services.context.report(record, error)?;
        }
        if let Some(owned) = self.assignment.get_mut(slot) {
            owned.next = record.offset + 1;
            let is_delete = action == Some(Action::Delete);
            owned.previous = if is_delete { Previous::Delete(Some(record.key.clone())) } else { Previous::Other };
        }
        Ok(())
    }

    /// Gives an event to each of its tables. Returns the first reason for which one of them rejects it.
    fn distribute(&mut self, event: &Event<'_>, slot: Slot) -> Result<Option<ConnectorError>> {
        let names = match self.router.route(&self.services.settings.routing, event) {
            Ok(names) => names,
            Err(reason) => return Ok(Some(ConnectorError::data(reason.to_string()))),
        };
        let mut rejection = None;
        for name in names {
            let result = match self.tables.get_mut(name) {
                Some(table) => table.accept(event, slot, &self.services, &self.assignment),
                None => TableSink::new(name, &self.services).map_err(Failure::Record).and_then(|table| {
                    if self.tables.len().is_multiple_of(MAX_MISSING_TABLES) {
                        self.tables.retain(|_, table| table.exists());
                    }
                    let table = self.tables.entry(Arc::clone(name)).or_insert(table);
                    table.accept(event, slot, &self.services, &self.assignment)
                }),
            };
            match result {
                Ok(()) => {}
                Err(failure @ Failure::Record(_)) => rejection = rejection.or_else(|| Some(failure.of_table(name))),
                Err(Failure::Rewind(offsets)) => {
                    self.rewind = Some(Rewind { offsets, message: Failure::Rewind(Vec::new()).of_table(name).message });
                    self.services.context.request_commit();
                    return Ok(None);
                }
                Err(failure) => return Err(failure.of_table(name)),
            }
        }
        Ok(rejection)
    }

    fn is_full(&self) -> bool {
        self.buffered_bytes() as i64 >= self.services.settings.keys.buffer_bytes
    }

    fn buffered_bytes(&self) -> usize {
        self.tables.values().map(TableSink::buffered_bytes).sum()
    }

    /// Commits every table that has buffered records. A transient failure of one does not hold back the others.
    fn commit_tables(&mut self, maintains: bool) -> Result<()> {
        if self.rewind.is_some() {
            return Ok(());
        }
        let (started, keeps_metadata) = (Instant::now(), self.tables.len() <= MAX_CACHED_TABLES);
        let mut transient = None;
        for (name, table) in &mut self.tables {
            match table.commit(&self.services, &self.assignment) {
                Ok(false) => {}
                Ok(true) => {
                    self.snapshots += 1;
                    if maintains && !self.services.context.cancelled() && started.elapsed() < MAX_MAINTENANCE {
                        table.maintain(&self.services);
                    }
                }
                Err(Failure::Rewind(offsets)) => {
                    self.rewind = Some(Rewind { offsets, message: Failure::Rewind(Vec::new()).of_table(name).message });
                    return Ok(());
                }
                Err(Failure::Task(error)) if error.kind == ErrorKind::Retriable => {
                    transient.get_or_insert(Failure::Task(error).of_table(name));
                    // Stop early, because while the catalog is unavailable each remaining table would wait for its own
                    // timeout.
                    if started.elapsed() >= self.services.settings.keys.commit_timeout {
                        break;
                    }
                }
                Err(failure) => return Err(failure.of_table(name)),
            }
            if !keeps_metadata {
                table.release_metadata();
            }
        }
        self.problems.set("request", Vec::new());
        let problem = transient.iter().map(|error| Problem::stalled(format!("a commit is retried: {error}")));
        self.problems.set("commit", problem.collect());
        if let Some(error) = transient {
            self.schedule.failed(Instant::now());
            return Err(error);
        }
        let is_complete = self.buffered_bytes() == 0;
        self.schedule.succeeded(Instant::now(), is_complete);
        self.assignment.values_mut().for_each(|owned| owned.first_buffered = None);
        // The records that are still buffered are waiting for the delete event of a key change.
        for (slot, offset) in self.tables.values().flat_map(TableSink::buffered_offsets) {
            if let Some(owned) = self.assignment.get_mut(slot) {
                owned.first_buffered = Some(owned.first_buffered.map_or(offset, |first| first.min(offset)));
            }
        }
        Ok(())
    }

    /// Like [`Self::commit_tables`], for callers that can continue while records stay buffered.
    fn try_commit_tables(&mut self, maintains: bool) -> Result<()> {
        match self.commit_tables(maintains) {
            Err(error) if error.kind == ErrorKind::Retriable => {
                tracing::warn!(connector = self.services.context.connector(), %error, "commit failed; retrying");
                Ok(())
            }
            result => result,
        }
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        let (interval, is_stopping) = (self.services.settings.keys.commit_interval, self.services.context.cancelled());
        // Records that were all skipped or rejected need no table commit, so the group need not wait for one.
        let is_trivial = self.schedule.has_records() && self.buffered_bytes() == 0;
        if is_trivial || self.schedule.is_due(Instant::now(), interval, is_stopping) {
            self.try_commit_tables(true)?;
        }
        self.report_status();
        if self.rewind.is_some() {
            return self.offer_rewind();
        }
        self.offered.clear();
        let mut offsets = Vec::new();
        for (partition, consumed) in consumed {
            let Some(slot) = self.assignment.find(&partition.topic, partition.partition) else { continue };
            let Some(owned) = self.assignment.get_mut(slot) else { continue };
            let safe = owned.first_buffered.map_or(*consumed, |first| first.min(*consumed));
            if owned.group != Some(safe) {
                owned.table_offsets.extend(self.tables.values().filter_map(|table| table.table_offset(slot)));
                offsets.push((partition.clone(), safe, owned.metadata(safe)));
                self.offered.push((slot, safe));
            }
        }
        Ok(offsets)
    }

    /// Returns the lowered group offsets to commit. If there are none, fails so that the task restarts immediately.
    fn offer_rewind(&mut self) -> Result<Vec<(TopicPartition, i64, String)>> {
        let lowered = self.rewind.iter().flat_map(|rewind| &rewind.offsets).filter_map(|(slot, offset)| {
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
        let has_buffered = self
            .assignment
            .iter()
            .any(|(_, owned)| owned.first_buffered.is_some() && partitions.contains(&owned.partition));
        let result =
            if has_buffered && !lost && !self.schedule.is_failing() { self.try_commit_tables(false) } else { Ok(()) };
        for partition in partitions {
            self.forget(partition);
        }
        if self.buffered_bytes() == 0 {
            self.problems.set("commit", Vec::new());
        }
        result
    }

    fn report_status(&self) {
        self.problems.set("tables", self.tables.values().flat_map(TableSink::findings).cloned().collect());
        let item = |(name, table): (&Arc<str>, &TableSink)| {
            let (done, buffered) = (table.committed_records, table.buffered_records() as u64);
            ItemProgress {
                name: name.to_string(),
                rows: Done { done, total: Some(done + buffered) },
                finished: buffered == 0,
            }
        };
        let items: Vec<_> = self.tables.iter().filter(|(_, table)| table.exists()).map(item).collect();
        let gauges = [
            ("iceberg_buffered_records", self.tables.values().map(TableSink::buffered_records).sum::<usize>() as u64),
            ("iceberg_buffered_bytes", self.buffered_bytes() as u64),
            ("iceberg_key_index_bytes", self.services.pages.size_bytes()),
            ("iceberg_commits", self.snapshots),
        ];
        let gauge =
            |(name, value): (&str, u64)| Gauge { name: name.to_owned(), labels: Vec::new(), value: value as i64 };
        self.services.context.set_progress(Progress {
            phase: "streaming".to_owned(),
            rows: Some(Done { done: items.iter().map(|item| item.rows.done).sum(), total: None }),
            items,
            gauges: gauges.map(gauge).into(),
            ..Progress::default()
        });
    }
}
