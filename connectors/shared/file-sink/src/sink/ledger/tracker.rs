//! Tracks the admission of each of a task's partitions, and keeps their stamps and target records current.

use super::{
    admission::{Admission, Admitted, First, Outcome, permitted},
    bucket_watch,
    end_record::EndRecord,
    folders::Folders,
    histories,
    replaced_root::{self, Root},
    reports,
    sink::Sink,
};
use crate::sink::{
    Author, Settings,
    announcements::{is_announcement, is_unmarked_announcement},
    change_columns::ChangeColumns,
    descriptions::Tracker,
    partition::Partition,
    published::Published,
    stamp::Stamp,
    writers::{WriterContext, Writers},
};
use const_fnv1a_hash::fnv1a_hash_str_64;
use levada_connector_api::{
    Committed, Config, ConnectorError, Diagnostic, Result, SinkRecord, SinkTaskContext, TopicPartition,
    block::RecordRef,
    cluster::{Cluster, TRIMMED},
};
use levada_connector_support::table::{self, OWNER_HEADER};
use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex,
        mpsc::{self, Receiver, RecvTimeoutError},
    },
    time::{Duration, Instant},
};

/// The longest wait for the ends of an earlier sink's files. The remaining partitions wait for their first record.
const RESUMPTION_TIMEOUT: Duration = Duration::from_secs(60);
/// How often that wait checks whether the task is stopping.
const RESUMPTION_STEP: Duration = Duration::from_millis(100);

enum Stage {
    /// The folder has to be listed, and only a record shows its name.
    NeedsRecord,
    Running(Receiver<Result<Outcome>>),
    /// The next record tries again.
    Blocked,
    Admitted,
}

struct Entry {
    admission: Admission,
    stage: Stage,
    /// The offset at which the repair of incomplete files begins. The worker keeps their report until it has ended.
    repair_start: Option<i64>,
    /// Whether the sink has completed a file in the partition's folder.
    has_files: bool,
    /// The last offset for which an [`EndRecord`] was considered.
    noted_end: Option<i64>,
    /// See [`Admitted::withheld_gap`].
    withheld_gap: Option<Diagnostic>,
    /// The outcome of the last write of the table's history, until that has succeeded.
    history_write: Option<Receiver<Result<()>>>,
}

/// The admissions of one task.
pub(in crate::sink) struct Ledger {
    sink: Arc<Sink>,
    columns: ChangeColumns,
    entries: HashMap<TopicPartition, Entry>,
}

impl Ledger {
    /// `None` under a runtime that does not name its cluster, such as a preview.
    pub(in crate::sink) fn new(name: &str, settings: &Arc<Settings>, config: &Config) -> Option<Self> {
        let cluster = Cluster::of(config)?;
        let sink = Sink {
            name: name.to_owned(),
            acceptance: cluster.acceptance(config),
            cluster,
            folders: Folders::of(settings, config),
            keeps_table: table::is_selected(config),
            settings: Arc::clone(settings),
            bucket_check: Mutex::default(),
        };
        Some(Self { sink: Arc::new(sink), columns: ChangeColumns::of(config), entries: HashMap::new() })
    }

    /// Begins the admission of a partition that was assigned to the task.
    pub(in crate::sink) fn open(
        &mut self,
        committed: &Committed,
        topic_id: Option<String>,
        partition: &mut Partition,
        writers: &Writers,
        shared: &WriterContext,
    ) {
        let recoveries = self.sink.cluster.recoveries;
        let has_folders = self.sink.folders.is_some();
        let mut stamp = match Stamp::decode(&committed.metadata) {
            Some(stamp) if stamp.recoveries < recoveries => Some(Stamp { recoveries, is_behind: true, ..stamp }),
            Some(stamp) => Some(stamp),
            None if has_folders && committed.offset.is_some() => None,
            None => Some(Stamp {
                recoveries,
                is_trimmed: committed.metadata == TRIMMED,
                is_inherited: committed.offset.is_some(),
                ..Stamp::default()
            }),
        };

        let mut is_replaced = false;
        if !has_folders && let Some((stamp, catalog)) = stamp.as_mut().zip(shared.target.catalog()) {
            match replaced_root::check(stamp, catalog, &self.sink) {
                Root::Usable(None) => {}
                Root::Usable(Some(report)) => {
                    shared.context.warn(&report.message);
                    shared.problems.raise(report);
                }
                // Its admission reports that, and checks again for each record.
                Root::Replaced(_) => is_replaced = true,
            }
        }

        let stage = match &stamp {
            Some(stamp) if !has_folders && !stamp.is_behind && !self.sink.begins_table(stamp) => Stage::Admitted,
            _ => Stage::NeedsRecord,
        };
        let has_written = stamp.as_ref().is_none_or(|stamp| stamp.record.is_some());

        let author = Author {
            connector: fnv1a_hash_str_64(&self.sink.name),
            topic_id: topic_id.as_deref().map_or(0, fnv1a_hash_str_64),
            recoveries: stamp.as_ref().map_or(recoveries, |stamp| stamp.recoveries),
        };
        partition.author = author;
        partition.stamp.clone_from(&stamp);

        let place = committed.partition.clone();
        let admission = Admission {
            sink: Arc::clone(&self.sink),
            place,
            topic_id,
            author,
            committed: committed.offset,
            stamp,
            first: None,
        };
        let has_files = admission.stamp.as_ref().and_then(|stamp| stamp.record.as_ref()).is_some_and(|it| it.has_files);
        let mut entry = Entry {
            admission,
            stage,
            repair_start: None,
            has_files,
            noted_end: None,
            withheld_gap: None,
            history_write: None,
        };

        // An idle table's folder is checked too.
        if is_replaced || (has_folders && has_written) {
            entry.begin(writers);
        }
        if let Some((stamp, offset)) = partition.stamp.as_ref().zip(committed.offset) {
            entry.note_end(stamp, offset, writers);
        }
        self.entries.insert(committed.partition.clone(), entry);
    }

    /// Seeks to the end of an earlier sink's files in the new partitions that have lost records. The worker then knows
    /// whether any has expired unread, even if no other record ever arrives.
    pub(in crate::sink) fn resume(
        &mut self,
        added: &[Committed],
        writers: &Writers,
        context: &dyn SinkTaskContext,
    ) -> Result<()> {
        let (sender, resumed) = mpsc::channel();
        for entry in
            added.iter().filter(|one| one.metadata == TRIMMED).filter_map(|one| self.entries.get(&one.partition))
        {
            entry.find_resumption(writers, sender.clone());
        }
        drop(sender);

        let deadline = Instant::now() + RESUMPTION_TIMEOUT;
        while Instant::now() < deadline && !context.cancelled() {
            let (place, first) = match resumed.recv_timeout(RESUMPTION_STEP) {
                Ok(found) => found,
                Err(RecvTimeoutError::Timeout) => continue,
                Err(RecvTimeoutError::Disconnected) => break,
            };
            let Some(entry) = self.entries.get_mut(&place) else { continue };

            context.seek(&place, first.offset)?;
            context.request_commit();
            entry.admission.first = Some(first);
            entry.begin(writers);
        }
        Ok(())
    }

    pub(in crate::sink) fn close(&mut self, place: &TopicPartition) {
        self.entries.remove(place);
    }

    /// Whether a partition's admission has an outcome to come, which [`Self::advance`] applies.
    pub(in crate::sink) fn is_running(&self, place: &TopicPartition) -> bool {
        self.entries.get(place).is_some_and(|entry| matches!(entry.stage, Stage::Running(_)))
    }

    /// Whether any such admission has an offset to check: the group's, or one that the task `has_consumed`.
    pub(in crate::sink) fn is_checking(&self, has_consumed: impl Fn(&TopicPartition) -> bool) -> bool {
        let mut running = self.entries.iter().filter(|(_, entry)| matches!(entry.stage, Stage::Running(_)));
        running.any(|(place, entry)| entry.admission.committed.is_some() || has_consumed(place))
    }

    /// Begins the admission that a partition's next `records` need, unless one is running.
    pub(in crate::sink) fn request(&mut self, place: &TopicPartition, records: &[RecordRef<'_>], writers: &Writers) {
        let Some((entry, &record)) = self.entries.get_mut(place).zip(records.first()) else { return };
        match entry.stage {
            Stage::NeedsRecord => {
                let first_row = records.iter().find(|record| !is_announcement(**record));
                let is_truncation = first_row.is_some_and(|row| self.columns.is_truncation(*row));
                let is_owned = self.sink.keeps_table
                    && record.unpack().headers.iter().any(|header| header.key.as_str() == OWNER_HEADER);

                let topic = Arc::clone(record.topic());
                let awaits_row = first_row.is_none();
                entry.admission.first =
                    Some(First { topic, offset: record.offset(), is_truncation, awaits_row, is_owned });
                entry.begin(writers);
            }
            Stage::Blocked => entry.begin(writers),
            Stage::Running(_) | Stage::Admitted => {}
        }
    }

    /// Waits for a [requested](Self::request) admission. The error is retriable if that may still succeed.
    pub(in crate::sink) fn wait(
        &mut self,
        partition: &mut Partition,
        records: &[RecordRef<'_>],
        writers: &Writers,
        deadline: Instant,
    ) -> Result<()> {
        while let Some(entry) = self.entries.get_mut(partition.place()) {
            entry.receive(partition, &self.columns, deadline)?;
            if matches!(entry.stage, Stage::Admitted) {
                break;
            }
            if !matches!(entry.stage, Stage::NeedsRecord) {
                let topic = &partition.place().topic;
                return Err(ConnectorError::retriable(format!("topic {topic} waits for the check of its files")));
            }
            self.request(partition.place(), records, writers);
        }
        Ok(())
    }

    /// The committed offset of a partition whose admission has failed.
    pub(in crate::sink) fn blocked_offset(&self, place: &TopicPartition) -> Option<i64> {
        self.entries.get(place).filter(|entry| matches!(entry.stage, Stage::Blocked))?.admission.committed
    }

    /// Whether only a partition's own folder keeps it from being admitted. Another folder with files shows that the
    /// target is the right one, and not, for example, the empty mount point of its volume.
    pub(in crate::sink) fn is_blocked_alone(&self, place: &TopicPartition) -> bool {
        let shows_target = |entry: &Entry| matches!(entry.stage, Stage::Admitted) && entry.has_files;
        let is_blocked = self.entries.get(place).is_some_and(|entry| matches!(entry.stage, Stage::Blocked));
        is_blocked && self.entries.values().any(shows_target)
    }

    /// Notes the records of an admitted partition. Returns them as they are written, if that differs.
    pub(in crate::sink) fn prepare(
        &mut self,
        partition: &mut Partition,
        records: &[RecordRef<'_>],
    ) -> Option<Vec<SinkRecord>> {
        if let Some(stamp) = &mut partition.stamp {
            self.track_repeatable(stamp, records);
        }

        let folder = partition.stamp.as_ref()?.record.as_ref()?;
        if folder.incomplete.is_some()
            && let Some(entry) = self.entries.get_mut(partition.place())
            && entry.repair_start.is_none()
        {
            let begins_repair = |record: RecordRef<'_>| {
                self.columns.is_truncation(record) || (folder.empty_start.is_some() && self.columns.is_read(record))
            };

            // A truncation that the files already have precedes what they lack.
            let published = partition.published.as_ref().map_or(0, Published::end_offset);
            let mut starts = records.iter().filter(|record| begins_repair(**record));
            entry.repair_start = starts.find(|record| record.offset() >= published).map(|record| record.offset());
        }

        (folder.base != 0).then(|| records.iter().map(|record| self.columns.shifted(*record, folder.base)).collect())
    }

    fn track_repeatable(&self, stamp: &mut Stamp, records: &[RecordRef<'_>]) {
        let Some((folder, first)) = stamp.record.as_ref().zip(records.first()) else { return };

        // A restore may forget that the folder waits for a repair.
        let is_repeatable = |record| self.columns.is_repeatable(record) || is_unmarked_announcement(record);
        let last_other = records.iter().rfind(|record| folder.incomplete.is_some() || !is_repeatable(**record));

        let from = stamp.repeatable_from.get_or_insert(first.offset());
        if let Some(record) = last_other {
            *from = record.offset().saturating_add(1).max(*from);
        }
    }

    /// Stores a partition's history if that has changed. Returns whether the target has it. Until then, nothing of the
    /// partition may be committed.
    pub(in crate::sink) fn store_history(&mut self, partition: &mut Partition, writers: &Writers) -> Result<bool> {
        let Some(entry) = self.entries.get_mut(partition.place()) else { return Ok(true) };

        if let Some(encoded) = partition.tracker.as_mut().and_then(Tracker::take_change) {
            let (sender, outcome) = mpsc::channel();
            entry.history_write = Some(outcome);

            let place = entry.admission.place.clone();
            let sink = Arc::clone(&self.sink);
            writers.inspect(&entry.admission.place, move |catalog, retry_policy| {
                let _ = sender.send(histories::store(&sink, &place, &encoded, catalog, retry_policy));
                retry_policy.shared.note_completion();
            });
        }

        // After an error, the receiver stays, and so does the offset.
        if let Some(outcome) = entry.history_write.as_ref().and_then(|outcome| outcome.try_recv().ok()) {
            outcome?;
            entry.history_write = None;
        }
        Ok(entry.history_write.is_none())
    }

    /// Updates a partition's stamp and target record, now that its records below `complete_below` are in files.
    pub(in crate::sink) fn advance(
        &mut self,
        partition: &mut Partition,
        complete_below: i64,
        writers: &Writers,
    ) -> Result<()> {
        let Some(entry) = self.entries.get_mut(partition.place()) else { return Ok(()) };
        entry.receive(partition, &self.columns, Instant::now())?;
        let (Stage::Admitted, Some(stamp)) = (&entry.stage, &mut partition.stamp) else { return Ok(()) };

        partition.published.take_if(|published| published.end_offset() <= complete_below);
        stamp.is_behind = partition.published.is_some();
        stamp.history = partition.tracker.as_ref().and_then(Tracker::summary);
        entry.note_end(stamp, complete_below, writers);

        if let Some(gap) = entry.withheld_gap.take().filter(|_| entry.repair_start.is_none()) {
            let place = entry.admission.place.clone();
            writers.inspect(&entry.admission.place, move |_, retry_policy| {
                retry_policy.shared.report(&place, |found| found.push(gap));
            });
        }

        let Some((record, folders)) = stamp.record.as_mut().zip(self.sink.folders.as_ref()) else { return Ok(()) };
        let is_repaired = entry.repair_start.take_if(|offset| *offset < complete_below).is_some();
        let is_first_file = partition.has_completed_files && (!record.has_files || record.is_reset);
        if !is_repaired && !is_first_file {
            return Ok(());
        }

        let mut ended = None;
        if is_repaired {
            ended = reports::incomplete(&entry.admission.place.topic, record);
            record.incomplete = None;
        }
        record.has_files = true;
        entry.has_files = true;
        record.is_reset = false;

        let place = entry.admission.place.clone();
        let record = record.clone();
        let folders = folders.clone();
        let sink = Arc::clone(&self.sink);
        writers.inspect(&entry.admission.place, move |catalog, retry_policy| {
            let written = retry_policy.persist(|| {
                bucket_watch::check(&sink, catalog, retry_policy.shared)?;
                permitted(folders.write(catalog, &place, &record), &mut Vec::new())
            });
            if let Err(error) = written {
                tracing::warn!(%error, "the target record is updated when its partition is opened again");
            }
            retry_policy.shared.report(&place, |found| found.retain(|report| Some(report) != ended.as_ref()));
        });
        Ok(())
    }
}

impl Entry {
    /// Stores that the files have all records below `offset`, if the last one cannot say so.
    fn note_end(&mut self, stamp: &Stamp, offset: i64, writers: &Writers) {
        let Admission { sink, place, author, .. } = &self.admission;
        let Some((folders, file)) = sink.folders.as_ref().zip(stamp.last_file.as_ref()) else { return };

        // A new sink may begin at that offset, and must not miss a mark that no file has.
        let offset = stamp.unwritten_refill_offset().map_or(offset, |begin| begin.min(offset));
        if stamp.is_behind || self.noted_end.replace(offset) == Some(offset) {
            return;
        }

        let name = folders.end_name(place);
        let file = file.name.clone();
        let author = *author;
        let is_of_earlier_release = stamp.tail.is_none();
        writers.inspect(place, move |catalog, retry_policy| {
            if !is_of_earlier_release && !catalog.has_omitted_range(&file) {
                return;
            }

            let store = || permitted(EndRecord::store(catalog, &name, &file, author, offset), &mut Vec::new());
            if let Err(error) = retry_policy.persist(store) {
                tracing::warn!(%error, file, "a sink that is created again will not know where this file ends");
            }
        });
    }

    fn find_resumption(&self, writers: &Writers, sender: mpsc::Sender<(TopicPartition, First)>) {
        let admission = self.admission.clone();
        writers.inspect(&self.admission.place, move |catalog, retry_policy| {
            // The admission of the first record meets the same error, and reports it.
            let found = retry_policy.persist(|| permitted(admission.resumption(catalog), &mut Vec::new()));
            if let Ok(Some(Some(first))) = found {
                let _ = sender.send((admission.place, first));
            }
        });
    }

    fn begin(&mut self, writers: &Writers) {
        let (sender, outcome) = mpsc::channel();
        self.stage = Stage::Running(outcome);

        let admission = self.admission.clone();
        writers.inspect(&self.admission.place, move |catalog, retry_policy| {
            let mut found = Vec::new();
            let outcome = retry_policy.persist(|| {
                found.clear();
                bucket_watch::check(&admission.sink, catalog, retry_policy.shared)?;
                admission.run(catalog, &*retry_policy.shared.context, &mut found)
            });

            // An idle task gets no call in which it could report.
            retry_policy.shared.report(&admission.place, |reports| *reports = found);
            let _ = sender.send(outcome);
        });
    }

    /// Applies the outcome of a running admission, if that ends before the deadline.
    fn receive(&mut self, partition: &mut Partition, columns: &ChangeColumns, deadline: Instant) -> Result<()> {
        let Stage::Running(outcome) = &self.stage else { return Ok(()) };
        let Ok(outcome) = outcome.recv_timeout(deadline.saturating_duration_since(Instant::now())) else {
            return Ok(());
        };

        self.stage = Stage::Blocked;
        if let Outcome::Admitted(admitted) = outcome? {
            let Admitted { stamp, published, history, withheld_gap } = *admitted;
            let track = |history| Tracker::new(&history, columns.clone(), stamp.base(), self.admission.committed);
            partition.tracker = history.map(track);
            self.withheld_gap = withheld_gap;

            let needs_listing = stamp.is_behind && self.admission.first.is_none();
            self.stage = if needs_listing { Stage::NeedsRecord } else { Stage::Admitted };
            self.admission.stamp = Some(stamp);
            partition.stamp.clone_from(&self.admission.stamp);
            partition.inherited_file = published.files.first().map(|file| file.name.clone());
            partition.published = Some(published);
        }
        Ok(())
    }
}
