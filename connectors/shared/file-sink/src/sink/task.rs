//! The storage sink's task. It assigns records to files, passes files to the writer threads, and commits offsets.

pub(super) mod preview;

use super::{
    Nulls, Settings, Target,
    announcements::is_announcement,
    consumed::Consumed,
    early_groups::FooterBudget,
    ledger::{Folders, Ledger},
    open_files::OpenFile,
    partition::{Arrival, Partition},
    partitions::Partitions,
    probe::Probe,
    refill::Refills,
    spill::Spill,
    typing::Typing,
    writers::{Failure, WriterContext, Writers},
};
use levada_connector_api::{
    Committed, Config, ConnectorError, ErrorKind, Preset, Projection, Result, SinkRecord, SinkTask, SinkTaskContext,
    TopicPartition,
    block::{RecordRef, SinkBlock},
    extension::{Extension, Response, respond},
};
use levada_connector_support::{CheckTable, serve_target_check};
use levada_table_format::records::{TakesAnnouncements, TakesRefillEnds};
use std::{
    cell::RefCell,
    cmp::Reverse,
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

/// The longest wait for memory in one call.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait in one call for the check of the target.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest wait for files when the task stops. Files that are still incomplete are written again later.
const LAST_WAIT: Duration = Duration::from_secs(10);

/// The open files that are passed to the writer threads as they grow. Each needs its own encoder.
const MAX_STREAMS: usize = 4;
/// The streams that a [wide](super::batch::Batch::is_wide) file counts for, because its encoder holds a whole page unencoded.
const WIDE_STREAMS: usize = 2;
/// The buffered bytes from which a schemaless file that is already on disk is spilled again.
const SPILL_STEP_BYTES: usize = 256 * 1024;

/// The buffered bytes from which no record is split into columns, unless the task has more memory. A null struct takes memory
/// in each of its columns, so one small batch could otherwise grow without bound (invariant 9).
const MAX_COLUMN_BYTES: usize = 32 << 20;

/// Parses a configuration and opens the target. The flag is set when the task stops, which must end all waits.
pub(crate) type Begin = Box<dyn Fn(&Config, Arc<AtomicBool>) -> Result<(Settings, Box<dyn Target>)> + Send>;

/// Writes the records of its partitions into files.
pub struct FilesTask {
    begin: Begin,
    version: &'static str,
    running: Option<Running>,
}

struct Running {
    settings: Arc<Settings>,
    context: Arc<dyn SinkTaskContext>,
    shared: Arc<WriterContext>,
    writers: Writers,
    ledger: Option<Ledger>,
    probe: RefCell<Probe>,
    /// Whether the sink has `preset=changes`. Any other treats an announcement as a null value.
    is_change_log: bool,
    /// What each partition begins with, if the files mark refills.
    refills: Option<Refills>,
    partitions: Partitions,
    consumed: Consumed,
    /// The partitions whose table has stopped, each with the offset of the first record that is not written.
    stopped: HashMap<TopicPartition, i64>,
    spill: Spill,
    /// Gives a schema to values that have none.
    typing: Typing,
    /// Bytes of records in open and closed files.
    held: usize,
    /// The id of the latest file.
    last_file: u64,
    /// The next scheduled rotation, in milliseconds since the epoch.
    next_tick: Option<i64>,
    /// Whether the warning about closing files early was issued.
    crowded: bool,
}

impl FilesTask {
    /// Creates a task that is not started yet. `version` is the connector's version.
    pub fn new(version: &'static str, begin: Begin) -> Self {
        Self { begin, version, running: None }
    }

    fn running(&mut self) -> Result<&mut Running> {
        let running = self.running.as_mut().ok_or_else(|| ConnectorError::fatal("the task has not been started"))?;
        running.writers.resume()?;
        Ok(running)
    }
}

impl SinkTask for FilesTask {
    fn start(&mut self, context: Arc<dyn SinkTaskContext>, config: Config) -> Result<()> {
        let stop = Arc::new(AtomicBool::new(false));
        let (settings, target) = (self.begin)(&config, Arc::clone(&stop))?;
        let settings = Arc::new(settings);
        let has_records = Folders::of(&settings, &config).is_some();
        let shared =
            Arc::new(WriterContext::new(target, Arc::clone(&settings), Arc::clone(&context), stop, has_records));
        shared.problems.set("names", Vec::from_iter(super::keys::shared_names(&settings, &config)));

        self.running = Some(Running {
            ledger: Ledger::new(context.connector(), &settings, &config),
            is_change_log: Preset::Changes.is_selected(&config),
            refills: Refills::new(&settings, &config),
            writers: Writers::start(Arc::clone(&shared))?,
            spill: Spill::new(settings.spill_directory.clone(), settings.spill),
            next_tick: next_tick(&settings, now()),
            typing: Typing::new(&settings)?,
            settings,
            context,
            shared,
            probe: RefCell::default(),
            partitions: Partitions::default(),
            consumed: Consumed::default(),
            stopped: HashMap::new(),
            held: 0,
            last_file: 0,
            crowded: false,
        });
        Ok(())
    }

    fn open(&mut self, added: &[Committed], owned: &[TopicPartition]) -> Result<()> {
        let running = self.running()?;
        running.shared.assigned(owned);

        for committed in added {
            let mut partition = Partition::new(committed, &running.settings, running.refills.clone());
            if let Some(ledger) = &mut running.ledger {
                let topic_id = running.context.topic_id(&committed.partition.topic);
                ledger.open(committed, topic_id, &mut partition, &running.writers, &running.shared);
            }
            if let Some(old) = running.partitions.insert(partition) {
                running.abandon(old);
            }
        }
        if let Some(ledger) = &mut running.ledger {
            ledger.resume(added, &running.writers, &*running.context)?;
        }

        let layout = &running.settings.layout;
        running.writers.clear(added.iter().filter_map(|committed| layout.name_range(&committed.partition)).collect());
        Ok(())
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        self.running()?.put(&records.iter().map(RecordRef::from).collect::<Vec<_>>())
    }

    fn put_block(&mut self, block: &SinkBlock) -> Result<()> {
        self.running()?.put(&block.to_refs())
    }

    fn reads_blocks(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.settings.reads_blocks())
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        let running = self.running()?;
        running.handle_failures()?;
        if running.context.take_commit_demand() {
            running.partitions.update(Partition::close_early);
        }
        running.tick(now());
        for place in running.consumed.replace(consumed) {
            running.partitions.touch(&place);
        }

        let positions = running.positions()?;
        // A boundary that was committed before a crash needs no new commit, so the runtime may not call `committed` for
        // its files.
        running.hand_over();
        // A stopping task gets one last commit, so it waits for the files in flight.
        if running.context.cancelled() && running.shared.is_busy() {
            running.release();
            running.shared.wait_idle(LAST_WAIT);
            return running.positions();
        }
        Ok(positions)
    }

    fn committed(&mut self) -> Result<()> {
        let running = self.running()?;
        running.partitions.changed_mut().for_each(Partition::committed);
        running.spill.release_idle_file();
        running.release();
        Ok(())
    }

    fn close(&mut self, partitions: &[TopicPartition], _lost: bool) -> Result<()> {
        let running = self.running()?;
        for place in partitions {
            running.stopped.remove(place);
            if let Some(ledger) = &mut running.ledger {
                ledger.close(place);
            }
            if let Some(partition) = running.partitions.remove(place) {
                running.abandon(partition);
            }
        }
        Ok(())
    }

    fn projection(&self) -> Projection {
        let reads_keys = self.running.as_ref().is_none_or(|running| running.settings.reads_keys());
        if reads_keys { Projection::ALL } else { Projection::ALL.without_key() }
    }

    fn is_movable(&self) -> bool {
        true
    }

    fn suspend(&mut self) {
        let Some(running) = &mut self.running else { return };
        if !running.shared.is_busy() && running.partitions.files().next().is_none() {
            running.writers.join();
        }
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        let Some(running) = &self.running else { return Ok(None) };
        if name == CheckTable::NAME {
            return respond(request, |CheckTable { partition }| running.has_checked_table(&partition));
        }
        if name == TakesRefillEnds::NAME {
            return respond(request, |TakesRefillEnds {}| Ok(running.refills.is_some()));
        }
        if name == TakesAnnouncements::NAME {
            return respond(request, |TakesAnnouncements {}| Ok(running.is_change_log));
        }
        serve_target_check(name, request, || running.has_checked_target())
    }

    fn stop(&mut self) {
        if let Some(running) = self.running.take() {
            running.shared.stop.store(true, Ordering::Relaxed);
        }
    }

    fn version(&self) -> String {
        self.version.to_owned()
    }
}

impl Running {
    fn put(&mut self, records: &[RecordRef<'_>]) -> Result<()> {
        self.handle_failures()?;

        let runs: Vec<_> = records.chunk_by(|one, other| one.shares_partition(*other)).collect();
        self.wait_for_admission(&runs)?;
        self.wait_for_memory()?;
        // Retriable steps run before any record is accepted, because the runtime then delivers all records again.
        self.enforce_memory_limit()?;
        self.typing.prepare(records, &self.shared)?;
        let now = now();
        self.tick(now);
        for records in runs {
            self.take(records, now)?;
        }
        self.typing.report(&self.shared);
        self.stream_columns();
        // These records are already accepted, so ignore an error here. It recurs before the next records are accepted.
        let _ = self.enforce_memory_limit();
        self.continue_spills();
        self.release();
        Ok(())
    }

    /// Whether the target has responded, and `pre_commit` has applied the outcomes of all admissions.
    fn has_checked_target(&self) -> Result<bool> {
        // The report of a stopped table already has the target's response.
        if self.stopped.is_empty() {
            self.probe.borrow_mut().poll(&self.shared)?;
        }

        let has_consumed = |place: &TopicPartition| self.consumed.get(place).is_some();
        Ok(!self.ledger.as_ref().is_some_and(|ledger| ledger.is_checking(has_consumed)))
    }

    /// Stops the tables whose files could not be written, or returns the error that fails the task.
    fn handle_failures(&mut self) -> Result<()> {
        for Failure { file, error } in self.shared.take_failures() {
            let Some(origin) = file else { return Err(error) };
            let mut places =
                self.partitions.places().chain(self.stopped.keys()).filter(|own| own.topic == origin.topic);
            let Some(place) = places.next().cloned() else {
                // Its offset was not committed, so the partition's next owner writes the file again (invariant 7).
                tracing::warn!(%error, "a file of a partition that has moved was not written");
                continue;
            };

            // A table has one partition.
            if places.any(|other| *other != place) {
                return Err(error);
            }
            drop(places);

            self.context.stop_table(&place, origin.start, error)?;

            // As after a crash, the next task writes everything from the committed offset again (invariant 7).
            if let Some(partition) = self.partitions.remove(&place) {
                self.abandon(partition);
            }
            self.stopped.insert(place, origin.start);
        }
        Ok(())
    }

    /// Waits until the target has been checked for the partition of each run of records (invariant 20).
    fn wait_for_admission(&mut self, runs: &[&[RecordRef<'_>]]) -> Result<()> {
        let Some(ledger) = &mut self.ledger else { return Ok(()) };

        let mut requested = Vec::new();
        for &records in runs {
            let Some(&first) = records.first() else { continue };
            let place = partition_of(first);

            if self.stopped.contains_key(&place) {
                continue;
            }

            self.partitions.touch(&place);
            ledger.request(&place, records, &self.writers);
            requested.push((place, first, records));
        }

        let deadline = Instant::now() + ADMISSION_TIMEOUT;
        for (place, first, records) in requested {
            let Some(partition) = self.partitions.get_mut(&place).filter(|_| !self.stopped.contains_key(&place)) else {
                continue;
            };
            let Err(error) = ledger.wait(partition, records, &self.writers, deadline) else { continue };

            if ledger.is_blocked_alone(&place) && error.kind == ErrorKind::Retriable {
                self.context.stop_table(&place, first.offset(), unfit_folder()).or(Err(error))?;
            } else if error.kind == ErrorKind::Retriable {
                return Err(error);
            } else {
                self.context.stop_table(&place, first.offset(), error)?;
            }
            self.stopped.insert(place, first.offset());
        }
        Ok(())
    }

    /// Whether the check of a reopened partition has ended. `pre_commit` applies its outcome, and stops the table at an error.
    fn has_checked_table(&self, place: &TopicPartition) -> Result<bool> {
        let Some(ledger) = &self.ledger else { return Ok(true) };

        if let Some(offset) = ledger.blocked_offset(place)
            && !self.stopped.contains_key(place)
        {
            self.context.stop_table(place, offset, unfit_folder())?;
        }
        Ok(!ledger.is_running(place))
    }

    /// Takes records of one topic partition.
    fn take(&mut self, records: &[RecordRef<'_>], now: i64) -> Result<()> {
        let Some(first) = records.first() else { return Ok(()) };
        let place = partition_of(*first);
        if self.stopped.contains_key(&place) {
            return Ok(());
        }
        let Some(partition) = self.partitions.get_mut(&place) else {
            let text = format!("a record of {}-{} came, which the task does not own", place.topic, place.partition);
            return Err(ConnectorError::fatal(text));
        };
        let shifted = self.ledger.as_mut().and_then(|ledger| ledger.prepare(partition, records));
        let shifted: Option<Vec<_>> = shifted.as_ref().map(|shifted| shifted.iter().map(RecordRef::from).collect());

        // Returns how many of the `later` records were taken with this one.
        let mut take_run = |record: RecordRef<'_>, later: &[RecordRef<'_>]| -> Result<usize> {
            let report = |error: ConnectorError| self.context.report(&record.unpack(), error).map(|()| 0);
            let name = || format!("record {} of {}-{}", record.offset(), place.topic, place.partition);

            let mut tombstone = None;
            if record.value().is_null() {
                if self.is_change_log && is_announcement(record) {
                    partition.follow_announcement(&self.settings, record, now, &mut self.last_file);
                    return Ok(0);
                }

                match &self.settings.nulls {
                    Nulls::Keep => {}
                    Nulls::Write(path) => tombstone = Some(path.as_str()),
                    Nulls::Ignore(reported) => {
                        if *reported {
                            // The record is skipped even without error tolerance or a dead letter queue.
                            let _ = report(ConnectorError::data("the record has a null value"));
                        }
                        return Ok(0);
                    }
                    Nulls::Fail => {
                        let text =
                            format!("{} has a null value; set behavior.on.null.values to ignore or write", name());
                        return report(ConnectorError::data(text));
                    }
                }
            }

            self.settings.typing.check_applies_to(record)?;
            let mut replacement = match self.typing.apply(record) {
                Ok(replacement) => replacement,
                Err(error) => return report(ConnectorError::data(format!("{}: {error}", name()))),
            };

            let warn = |column: &str| {
                self.context.warn(&format!(
                    "column {column} of topic {} is text in new files, because its type there cannot hold all its values",
                    place.topic
                ));
            };
            match partition.with_text_columns(replacement.as_ref().map_or(record, RecordRef::from), warn) {
                Ok(None) => {}
                Ok(textual) => replacement = textual,
                Err(error) => return report(error.into()),
            }

            let column_room_bytes = self.settings.memory.max(MAX_COLUMN_BYTES).saturating_sub(self.held);
            // If this record was replaced, those like it need a replacement too.
            let later = if replacement.is_none() { later } else { &[] };
            let arrival = Arrival { now, tombstone, column_room_bytes, later };
            let taken = replacement.as_ref().map_or(record, RecordRef::from);
            match partition.put(&self.settings, taken, arrival, &mut self.last_file) {
                Ok(taken) => {
                    self.held = self.held.saturating_add_signed(taken.bytes);
                    Ok(taken.followers)
                }
                Err(error) => report(error.into()),
            }
        };

        let mut rest = shifted.as_deref().unwrap_or(records);
        while let [record, later @ ..] = rest {
            match take_run(*record, later) {
                Ok(followers) => rest = &later[followers..],
                Err(error) => {
                    self.context.stop_table(&place, record.offset(), error)?;
                    self.stopped.insert(place, record.offset());
                    break;
                }
            }
        }
        Ok(())
    }

    fn tick(&mut self, now: i64) {
        let scheduled = self.next_tick.is_some_and(|next| now >= next);
        if scheduled {
            self.next_tick = next_tick(&self.settings, now);
        }
        self.partitions.update(|partition| partition.tick(&self.settings.rotation, now, scheduled));
    }

    /// The positions that differ from the committed ones.
    fn positions(&mut self) -> Result<Vec<(TopicPartition, i64, String)>> {
        self.partitions.update(|partition| partition.has_new_files());

        let mut positions = Vec::new();
        for partition in self.partitions.changed_mut() {
            let place = &partition.place().clone();

            // The stamp of an idle partition can change too.
            let idle = self.ledger.as_ref().and(partition.committed_offset());
            let Some(next) = self.consumed.get(place).or(idle) else { continue };

            let taken = self.stopped.get(place).map_or(next, |rejected| next.min(*rejected));
            let mut stop_table = |error: ConnectorError| {
                if error.kind == ErrorKind::Retriable {
                    return Err(error);
                }
                self.context.stop_table(place, taken, error)?;
                self.stopped.insert(place.clone(), taken);
                Ok(())
            };

            let has_history =
                self.ledger.as_mut().map_or(Ok(true), |ledger| ledger.store_history(partition, &self.writers));
            if !has_history.or_else(|error| stop_table(error).map(|()| false))? {
                partition.withhold_position();
                continue;
            }

            let complete_below = partition.complete_below(taken, now());
            if let Some(ledger) = &mut self.ledger {
                ledger.advance(partition, complete_below, &self.writers).or_else(stop_table)?;
            }

            if let Some((offset, metadata)) = partition.pre_commit(complete_below) {
                positions.push((place.clone(), offset, metadata));
            }
        }

        self.partitions.settle(|place| self.ledger.as_ref().is_some_and(|ledger| ledger.is_running(place)));
        Ok(positions)
    }

    /// Passes files whose boundary is committed to the writer threads, and requests a commit if one is due.
    fn release(&mut self) {
        self.hand_over();
        if self.partitions.changed_mut().any(|partition| partition.needs_commit()) {
            self.context.request_commit();
        } else if self.partitions.changed_mut().any(|partition| partition.has_new_files()) {
            // No writer thread reports a boundary that has no file.
            self.shared.note_completion();
        }
        self.shared.request_commit_if_due();
    }

    fn hand_over(&mut self) {
        for partition in self.partitions.changed_mut() {
            for released in partition.take_released() {
                self.held = self.held.saturating_sub(released.files.iter().map(|file| file.batch.bytes()).sum());
                self.writers.finish(released);
            }
        }
    }

    fn abandon(&mut self, partition: Partition) {
        for file in partition.into_files() {
            self.held = self.held.saturating_sub(file.batch.bytes());
            self.writers.abandon(&file);
        }
    }

    /// Applies backpressure: no record is accepted while too many bytes are in flight.
    fn wait_for_memory(&self) -> Result<()> {
        if self.shared.pool.wait_below(self.settings.memory / 4, MEMORY_TIMEOUT) {
            return Ok(());
        }
        let transient_error = self.shared.transient_error().unwrap_or_else(|| "they are written too slowly".to_owned());
        Err(ConnectorError::retriable(format!("records wait to be written: {transient_error}")))
    }

    fn free_streams(&mut self) -> usize {
        let streams = self.partitions.open_files().filter(|file| file.streaming);
        MAX_STREAMS.saturating_sub(streams.map(|file| streams_of(file)).sum())
    }

    /// The footers of early row groups share a quarter of the memory.
    fn footer_budget(&self) -> FooterBudget {
        let used = self.partitions.files().map(|(_, file)| file.footer_bytes).sum();
        FooterBudget { free_bytes: (self.settings.memory / 4).saturating_sub(used) }
    }

    /// Passes the columns of large Parquet files to their encoders.
    fn stream_columns(&mut self) {
        let large = self.settings.stream_bytes();
        if self.held < large {
            return;
        }

        let mut free = self.free_streams();
        for file in self.partitions.open_files() {
            let bytes = file.batch.bytes();
            let needed = if file.streaming { 0 } else { streams_of(file) };
            if bytes < large || !file.batch.is_columnar() || needed > free {
                continue;
            }

            free -= needed;
            self.writers.stream(file);
            self.held = self.held.saturating_sub(bytes);
        }
    }

    /// Spills the new records of large schemaless files while they are still in the CPU's cache. Such a file cannot be
    /// streamed, so they would be spilled later anyway.
    fn continue_spills(&mut self) {
        if self.spill.used() == 0 || self.spill.is_failing {
            return;
        }

        for file in self.partitions.open_files() {
            let is_due = file.is_inferred && file.batch.has_spilled() && file.batch.bytes() >= SPILL_STEP_BYTES;

            // If the disk has no room, the records stay in memory until `enforce_memory_limit` handles that.
            if is_due && let Ok(Some(freed)) = file.batch.spill(&mut self.spill) {
                self.held = self.held.saturating_sub(freed);
            }
        }
    }

    /// Keeps buffered records within a quarter of the memory. Another quarter is for records in flight, and the rest is
    /// for the encoders' buffers.
    fn enforce_memory_limit(&mut self) -> Result<()> {
        let max = self.settings.memory / 4;
        if self.held <= max {
            return Ok(());
        }
        let mut free = self.free_streams();
        let mut footers = self.footer_budget();
        let mut files: Vec<_> =
            self.partitions.files().map(|(place, file)| (file.batch.bytes(), place.clone(), file.id)).collect();
        files.sort_unstable_by_key(|(bytes, ..)| Reverse(*bytes));
        for (bytes, place, id) in files {
            if self.held <= max / 2 || bytes == 0 {
                break;
            }
            let Some(partition) = self.partitions.get_mut(&place) else { continue };
            let latest_only = self.settings.latest_only;
            let Some(file) = partition.file(id) else { continue };
            // Stream a large file to its encoder. Only a few files can be streamed, because each holds a whole row group
            // there. The others end their row group early, or are spilled.
            let is_large = bytes >= self.settings.stream_bytes();
            let needed = if file.streaming { 0 } else { streams_of(file) };
            if !file.is_inferred && (file.streaming || (needed <= free && is_large && !latest_only)) {
                free -= needed;
                self.writers.stream(file);
                self.held = self.held.saturating_sub(bytes);
            } else if let Some(columns) = file.batch.column_count()
                && let Some(footer_bytes) = footers.admit(bytes, columns, file.footer_bytes)
                && self.shared.target.takes_early_row_groups()
            {
                file.footer_bytes = footer_bytes;
                self.writers.write_row_group(file);
                self.held = self.held.saturating_sub(bytes);
            } else if let Some(freed) = file.batch.spill(&mut self.spill)? {
                self.held = self.held.saturating_sub(freed);
            } else if partition.close_early() && !self.crowded {
                self.crowded = true;
                self.context.warn(
                    "files are closed early, and so are smaller than configured: their records are past \
                     buffer.spill.max.bytes",
                );
            }
        }
        Ok(())
    }
}

fn unfit_folder() -> ConnectorError {
    ConnectorError::config("its folder does not fit the sink, as another report explains")
}

fn streams_of(file: &OpenFile) -> usize {
    if file.batch.is_wide() { WIDE_STREAMS } else { 1 }
}

fn partition_of(record: RecordRef<'_>) -> TopicPartition {
    TopicPartition { topic: Arc::clone(record.original_topic()), partition: record.partition() }
}

fn now() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

/// The next scheduled rotation, counted from midnight in the configured zone.
fn next_tick(settings: &Settings, now: i64) -> Option<i64> {
    const DAY: i64 = 86_400_000;
    let interval = settings.rotation.schedule_ms?;
    let local = now + settings.rotation.zone.offset_ms(now);
    let midnight = local.div_euclid(DAY) * DAY;
    let next = midnight.saturating_add(((local - midnight) / interval + 1).saturating_mul(interval));
    Some(next.saturating_add(now - local))
}
