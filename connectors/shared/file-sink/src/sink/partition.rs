//! Tracks the open and closed files and the committed offset of one topic partition, without any I/O.

mod markers;

use super::{
    Author, Layout, Origin, RESTORE_GAP, Rotation, Settings,
    batch::Batch,
    boundary::{self, Boundary},
    chain::{Chain, Tail},
    closed_files::{Closed, Release, Stage},
    columnar::Columnar,
    compatibility::Fit,
    descriptions::{Period, Tracker},
    inference::Inference,
    naming::Placed,
    open_files::{Open, OpenFile, adopt_equal, fit, is_same},
    published::Published,
    record_keys::admits_null_keys,
    refill::{Refills, Role, Step},
    sequence::Sequence,
    stamp::Stamp,
};
use crate::native::TextFallback;
use levada_connector_api::{
    Committed, SinkRecord, TopicPartition,
    block::{RecordRef, StructRef, ValueRef},
    inventory::CompletedFile,
};
use levada_connector_support::plain_json::with_value;
use levada_formats::{Result, typing::kept_fields};
use levada_table_format::records::OpenRefill;
use std::{
    collections::VecDeque,
    mem,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

/// The bytes of metadata that a boundary with the most wall-clock changes leaves for the columns and the stamp.
const ROOM_BESIDE_BOUNDARY: usize = 2700;
/// The most rows that are split into columns together. They stay in the CPU's cache from one column to the next.
const MAX_STEP_ROWS: usize = 32;

/// The group's offset and metadata, as offered or committed.
type Position = (i64, String);

/// The files of a topic partition.
#[derive(Debug)]
pub(super) struct Partition {
    place: TopicPartition,
    layout: Layout,
    /// The extension of the files of values.
    extension: String,
    fallback: Option<TextFallback>,
    inference: Option<Inference>,
    /// Set if files with a schema are buffered as columns.
    columnar: Option<Columnar>,
    /// Set by the first file, if the files have to appear in order.
    sequence: Option<Arc<Sequence>>,
    /// Set by the first record, if the files appear in order.
    chain: Option<Arc<Chain>>,
    /// Set if the files mark refills.
    refills: Option<Refills>,
    /// Set once a change log is admitted.
    pub tracker: Option<Tracker>,
    /// That of the open files.
    period: Arc<Period>,
    /// Whether the last commit has left the partition out, because the target lacks its history.
    awaits_history: bool,
    /// The offset up to which the topic had been read at the last commit.
    consumed: i64,
    /// The offset of the oldest record that is not in a complete file.
    base: Option<i64>,
    committed: Option<Position>,
    /// The last result of `pre_commit`, and the number of boundaries of closed files in it.
    offered: Option<(Position, usize)>,
    /// Boundaries that an earlier task has committed and this one has not reached yet.
    plan: VecDeque<Boundary>,
    closed: VecDeque<Closed>,
    open: Open,
    /// Whether the task began at an offset that no task had committed.
    is_rewound: bool,
    /// What is stored with each file.
    pub author: Author,
    /// What is stored with each offset.
    pub stamp: Option<Stamp>,
    /// The records that are skipped, because the target has them.
    pub published: Option<Published>,
    /// The name of the last file with those records.
    pub inherited_file: Option<String>,
    /// Whether this task has completed any of the partition's files.
    pub has_completed_files: bool,
}

/// The circumstances in which a record is added.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arrival<'a> {
    /// The wall-clock time in milliseconds since the epoch.
    pub now: i64,
    /// The path for a null value whose key is written.
    pub tombstone: Option<&'a str>,
    /// The memory that columns may still take. Without any, the rest of the record's file is buffered as records.
    pub column_room_bytes: usize,
    /// The partition's next records, which may [follow it](Partition::add_followers) into its file.
    pub later: &'a [RecordRef<'a>],
}

/// The result of adding a record.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Taken {
    /// The change in memory use. It is negative if the record replaced larger ones, or if an estimate was corrected.
    pub bytes: isize,
    /// How many of the later records were added too.
    pub followers: usize,
}

impl Partition {
    /// Restores a partition from the group's committed offset and metadata.
    pub(super) fn new(committed: &Committed, settings: &Settings, refills: Option<Refills>) -> Self {
        Self {
            place: committed.partition.clone(),
            layout: settings.layout.clone(),
            extension: settings.kinds.first().map(|kind| kind.extension.clone()).unwrap_or_default(),
            fallback: settings.text_fallback(),
            inference: settings.inference_rules().map(|rules| Inference::new(rules, &committed.metadata)),
            columnar: Columnar::new(settings),
            sequence: None,
            chain: None,
            refills,
            tracker: None,
            period: Arc::default(),
            awaits_history: false,
            consumed: 0,
            base: committed.offset,
            committed: committed.offset.map(|offset| (offset, committed.metadata.clone())),
            offered: None,
            plan: boundary::read(&committed.metadata).into(),
            closed: VecDeque::new(),
            open: Open::default(),
            is_rewound: Stamp::decode(&committed.metadata).is_none(),
            author: Author::default(),
            stamp: None,
            published: None,
            inherited_file: None,
            has_completed_files: false,
        }
    }

    /// The topic partition.
    pub(super) fn place(&self) -> &TopicPartition {
        &self.place
    }

    /// The record with the columns that have become text, if there are any. See [`TextFallback::apply`].
    pub(super) fn with_text_columns(
        &mut self,
        record: RecordRef<'_>,
        warn: impl Fn(&str),
    ) -> Result<Option<SinkRecord>> {
        self.fallback.as_mut().map_or(Ok(None), |fallback| fallback.apply(record, warn))
    }

    /// Open files.
    pub(crate) fn open_files(&mut self) -> impl Iterator<Item = &mut OpenFile> {
        self.open.files.iter_mut()
    }

    /// The file with this id, unless it was passed to a writer thread.
    pub(super) fn file(&mut self, id: u64) -> Option<&mut OpenFile> {
        match self.open.files.binary_search_by_key(&id, |file| file.id) {
            Ok(index) => self.open.files.get_mut(index),
            Err(_) => self.closed.iter_mut().flat_map(|closed| &mut closed.files).find(|file| file.id == id),
        }
    }

    /// The open files, and the closed ones that were not passed to a writer thread yet.
    pub(super) fn files(&self) -> impl Iterator<Item = &OpenFile> {
        self.open.files.iter().chain(self.closed.iter().flat_map(|closed| &closed.files))
    }

    /// Whether no file is open or being written.
    pub(super) fn is_empty(&self) -> bool {
        self.closed.is_empty() && self.open.records == 0
    }

    /// Whether the last position that was computed is committed, and the writer threads have all closed files.
    pub(super) fn is_settled(&self) -> bool {
        self.offered.is_none()
            && !self.awaits_history
            && self.closed.iter().all(|closed| matches!(closed.stage, Stage::Released(_)) && closed.files.is_empty())
    }

    /// All remaining files, when the task gives up the partition.
    pub(crate) fn into_files(self) -> impl Iterator<Item = OpenFile> {
        self.closed.into_iter().flat_map(|closed| closed.files).chain(self.open.files)
    }

    /// Adds a record, and the later ones that follow it into its file. `id` is that of the task's latest file.
    pub(super) fn put(
        &mut self,
        settings: &Settings,
        record: RecordRef<'_>,
        arrival: Arrival<'_>,
        id: &mut u64,
    ) -> Result<Taken> {
        let offset = record.offset();
        self.arrive_at(settings, offset);

        if let Some(tracker) = self.tracker.as_mut().filter(|tracker| !tracker.is_ordinary(record)) {
            tracker.follow_row(record);
            self.enter_period(settings);
        }

        let step = self.refills.as_ref().and_then(|refills| refills.step(record));
        let clock = self.clock_of(offset, arrival.now);
        let placed = match (self.layout.place(record, clock), arrival.tombstone) {
            // Ignore an error for a tombstone, because a null value has no field to extract a time from.
            (placed, Some(path)) => Placed { path: path.into(), time: placed.ok().and_then(|placed| placed.time) },
            (placed, None) => placed?,
        };

        if self.is_published(record, &placed, clock) {
            self.skip(offset, step);
            return Ok(Taken { bytes: 0, followers: 0 });
        }

        // The rows of an abandoned refill must not appear without its mark before the truncation does.
        let needs_own_files = self.follows_restore(offset) || (self.open.records > 0 && step == Some(Step::Truncate));
        if self.plan.is_empty() && (needs_own_files || self.open.closes(&settings.rotation, &self.layout, &placed)) {
            self.close_open(offset);
        }

        let mut projected = None;
        let mut index = self.open.find(&placed.path);
        if let Some(file) = index.and_then(|index| self.open.files.get_mut(index)) {
            adopt_equal(&mut file.schema, record.value_schema());
            let is_of_period = Arc::ptr_eq(&file.period, &self.period);
            match if is_of_period { fit(settings, file, record) } else { Fit::Other } {
                Fit::Same => {}
                Fit::Projected(value) => projected = Some(with_value(&record.unpack(), (file.schema.clone(), value))),
                Fit::Other => {
                    index = None;
                    // Files may be closed only at a pending planned boundary. Until then, the path gets an additional file.
                    if self.plan.is_empty() {
                        self.close_open(offset);
                    }
                }
            }
        }

        // Only now, so that the files before this record have the same marks if a planned boundary closes them.
        if let Some(step) = step {
            self.apply(step, offset);
        }

        let record = projected.as_ref().map_or(record, RecordRef::from);
        let bytes_before = index.map_or(0, |index| self.open.files[index].batch.bytes());
        let index = self.add(settings, record, &placed, index, clock, arrival, id);

        let followers = if projected.is_none() {
            let max_bytes = bytes_before.saturating_add(arrival.column_room_bytes);
            self.add_followers(settings, record, arrival.later, index, max_bytes)
        } else {
            0
        };
        let bytes = self.open.files[index].batch.bytes() as isize - bytes_before as isize;

        if self.room_for_records(&settings.rotation) == 0 {
            self.close_open(self.open.end);
        }
        Ok(Taken { bytes, followers })
    }

    /// The offset of the announcement that began the unfinished refill, while no closed file has its mark.
    fn unwritten_refill_offset(&self) -> Option<i64> {
        let position = self.unfinished_refill()?;

        let is_in_closed_file = self.closed.iter().any(|closed| closed.refill == Some(position) && !closed.is_notice);
        let is_in_complete_file = self.stamp.as_ref().is_some_and(|stamp| stamp.has_file_from(position));
        (!is_in_closed_file && !is_in_complete_file).then(|| position.saturating_sub(self.name_base()))
    }

    /// Moves the offset of a partition without pending files to `offset`. An announcement has no file, so the stamp is
    /// the only record of its mark.
    fn pass_to(&mut self, offset: i64) {
        self.base = Some(offset);

        // Until the chain begins, the stamp's refill has not been restored.
        let refills = self.refills.as_ref().filter(|_| self.chain.is_some());
        if let Some((Stamp { refill, .. }, refills)) = self.stamp.as_mut().zip(refills) {
            *refill = refills.unfinished;
        }
    }

    /// The name of the last file before the open ones.
    fn previous_file(&self) -> Option<String> {
        if let Some((name, _)) = self.closed.iter().rev().find_map(|closed| closed.last_name.as_ref()) {
            return Some(format!("{name}{}", self.extension));
        }

        let completed = self.stamp.as_ref().and_then(|stamp| stamp.last_file.as_ref());
        completed.map(|file| file.name.clone()).or_else(|| self.inherited_file.clone())
    }

    /// Prepares for the record at `offset`.
    fn arrive_at(&mut self, settings: &Settings, offset: i64) {
        if settings.is_ordered {
            self.begin_chain(offset);
        }
        self.reach(offset);
        self.base.get_or_insert(offset);
    }

    /// Passes a record that needs no file.
    fn skip(&mut self, offset: i64, step: Option<Step>) {
        let position = offset.saturating_add(self.name_base());
        if let Some((refills, step)) = self.refills.as_mut().zip(step) {
            refills.skip(step, position);
        }

        if self.is_empty() {
            self.pass_to(offset + 1);
        }
    }

    fn apply(&mut self, step: Step, offset: i64) {
        let position = offset.saturating_add(self.name_base());
        if let Some(refills) = &mut self.refills {
            refills.apply(step, position);
        }
    }

    fn unfinished_refill(&self) -> Option<i64> {
        self.refills.as_ref()?.unfinished
    }

    /// Whether a restore lies between the open files and `offset`.
    fn follows_restore(&self, offset: i64) -> bool {
        self.open.records > 0 && follows_restore(offset, self.open.end)
    }

    /// Continues the chain of a table's files, unless that has happened before the record at `offset`.
    fn begin_chain(&mut self, offset: i64) {
        if self.chain.is_some() {
            return;
        }
        let Some(stamp) = &mut self.stamp else { return };

        let planned_end = self.plan.back().map(|boundary| boundary.end);
        let start = self.base.unwrap_or(offset);
        let tail = stamp.tail.unwrap_or_else(|| Tail::adopted(stamp, &self.layout, start, planned_end));

        stamp.tail = Some(tail);
        if let Some(refills) = &mut self.refills {
            refills.unfinished = stamp.refill;
        }
        self.chain = Some(Chain::new(tail, stamp.base(), self.place.partition));
    }

    /// Adds the leading records of `later` to the columns of the file that has just taken `first`, and returns their number.
    ///
    /// These are rows with the topic and the schema of `first`, so whatever was decided for it holds for them too. The run
    /// ends before a row that the columns reject, such as one that turns a column into text, or at `max_bytes` of columns.
    fn add_followers(
        &mut self,
        settings: &Settings,
        first: RecordRef<'_>,
        later: &[RecordRef<'_>],
        index: usize,
        max_bytes: usize,
    ) -> usize {
        let Some(schema) = first.value_schema() else { return 0 };
        if !self.layout.places_runs() || !settings.reads_blocks() || row_like(first, first).is_none() {
            return 0;
        }
        if self.published.as_ref().is_some_and(|published| first.offset() < published.end_offset()) {
            return 0;
        }

        let room = self.room_for_records(&settings.rotation);
        let planned_end = self.plan.front().map_or(i64::MAX, |boundary| boundary.end);
        let Some(columnar) = &mut self.columnar else { return 0 };
        let is_plain = |record: RecordRef<'_>| {
            self.refills.as_ref().is_none_or(|refills| refills.step(record).is_none())
                && self.tracker.as_ref().is_none_or(|tracker| tracker.is_ordinary(record))
        };
        let file = &mut self.open.files[index];

        let mut count = 0_usize;
        let mut step = 1;
        let mut rows = Vec::new();
        while file.batch.bytes() < max_bytes {
            let mut last = file.last;
            rows.clear();
            rows.extend(later[count..].iter().take(step).take(room - count).map_while(|record| {
                let previous = mem::replace(&mut last, record.offset());
                let may_follow = last < planned_end && !follows_restore(last, previous + 1) && is_plain(*record);
                if may_follow { row_like(*record, first) } else { None }
            }));

            // A rejected step is repeated from one row on. Steps only double, so little work is lost among many bad rows.
            match file.batch.push_rows(schema, &rows, columnar) {
                None if rows.len() > 1 => step = 1,
                None | Some(0) => break,
                Some(added) => {
                    count += added;
                    file.last = later[count - 1].offset();
                    step = MAX_STEP_ROWS.min(2 * step);
                }
            }
        }

        file.count += count as u64;
        self.open.records += count as u64;
        self.open.end = file.last + 1;
        count
    }

    /// How many more records the open files take. Before a planned boundary, their count does not close them.
    fn room_for_records(&self, rotation: &Rotation) -> usize {
        let max = rotation.records.filter(|_| self.plan.is_empty());
        max.and_then(|max| max.saturating_sub(self.open.records).try_into().ok()).unwrap_or(usize::MAX)
    }

    fn is_published(&self, record: RecordRef<'_>, placed: &Placed, clock: i64) -> bool {
        let Some(published) = &self.published else { return false };

        // The files of directories by the clock follow each other, and a record would now get another one.
        published.has(record.offset(), |file| {
            let start = file.start.saturating_add(self.name_base());
            self.layout.uses_clock() || file.name.starts_with(&*self.layout.name(record, &placed.path, start, clock))
        })
    }

    /// What is added to the offsets in file names.
    fn name_base(&self) -> i64 {
        self.stamp.as_ref().map_or(0, Stamp::base)
    }

    /// Adds a record to the open file with this `index`, or else to a new one. Returns the index of its file.
    #[expect(clippy::too_many_arguments, reason = "what a record brings with it")]
    fn add(
        &mut self,
        settings: &Settings,
        record: RecordRef<'_>,
        placed: &Placed,
        index: Option<usize>,
        clock: i64,
        arrival: Arrival<'_>,
        id: &mut u64,
    ) -> usize {
        let tombstones = arrival.tombstone.is_some();
        let is_inferred = self.inference.is_some() && record.value_schema().is_none();
        let name_base = self.name_base();
        let open = &mut self.open;
        let offset = record.offset();
        if open.records == 0 {
            (open.start, open.began) = (offset, arrival.now);
        }
        open.first_time = open.first_time.or(placed.time);
        if self.layout.uses_clock() && open.path.as_ref() != Some(&placed.path) && !tombstones {
            open.clock.push((offset, clock));
        }
        let late = settings.rotation.append_late && placed.time.is_some_and(|time| open.first_time > Some(time));
        if open.path.as_ref().is_none_or(|path| !late && !is_same(path, &placed.path)) {
            open.path = Some(Arc::clone(&placed.path));
        }
        (open.records, open.end) = (open.records + 1, offset + 1);

        let index = index.unwrap_or_else(|| {
            let is_first = self.open.latest.insert(Arc::clone(&placed.path), self.open.files.len()).is_none();
            // In a name template, the start offset is that of all open files of the partition, unless each key has its
            // own file.
            let start = if is_first && self.layout.names_partition_start() { self.open.start } else { offset };
            let name = self.layout.name(record, &placed.path, start.saturating_add(name_base), clock);

            let mut file = self.new_file(settings, record, name, tombstones, id);
            if self.columnar.is_some() && !tombstones && !is_inferred {
                file.batch = Batch::of_columns();
            }
            self.open.files.push(file);
            self.open.files.len() - 1
        });

        let open = &mut self.open;
        if open.last.as_ref().is_none_or(|(_, last)| *last != index) {
            open.last = Some((Arc::clone(&placed.path), index));
        }
        let file = &mut open.files[index];
        if !file.has_key && !record.key().is_null() {
            file.has_key = true;
            file.key_schema = record.key_schema().cloned();
        }
        if let Some(inference) = &mut self.inference
            && is_inferred
            && !record.value().is_null()
        {
            let value = &record.unpack().value;
            if !file.is_inferred {
                file.kept = kept_fields(value).into_iter().map(|(field, _)| field.clone()).collect();
            }
            file.is_inferred = true;
            inference.add(&file.topic, value);
        }
        file.last = offset;
        file.count += 1;

        if settings.latest_only {
            file.batch.clear();
        }
        file.batch.push(record, self.columnar.as_mut().filter(|_| arrival.column_room_bytes > 0));
        index
    }

    /// An empty file that begins at `record`. `id` is that of the task's latest file.
    fn new_file(
        &mut self,
        settings: &Settings,
        record: RecordRef<'_>,
        name: Arc<str>,
        tombstones: bool,
        id: &mut u64,
    ) -> OpenFile {
        let sequence = if settings.is_ordered {
            // Topics that are routed to one name share a thread, so the second finds the file of the first.
            Arc::clone(self.sequence.get_or_insert_with(|| Sequence::new(&self.layout.name(record, "", 0, 0))))
        } else {
            Sequence::new(&name)
        };

        *id += 1;
        OpenFile {
            id: *id,
            name,
            sequence,
            tombstones,
            origin: Origin {
                topic: Arc::clone(record.original_topic()),
                start: record.offset(),
                start_time: record.timestamp(),
                author: self.author,
                is_rewound: self.is_rewound,
                is_inherited: self.stamp.as_ref().is_none_or(|stamp| stamp.is_inherited),
            },
            last: record.offset(),
            count: 0,
            batch: Batch::default(),
            streaming: false,
            footer_bytes: 0,
            is_inferred: false,
            columns: None,
            period: Arc::clone(&self.period),
            role: Role::Live,
            nullable_keys: admits_null_keys(record),
            has_key: false,
            topic: Arc::clone(record.topic()),
            schema: record.value_schema().cloned(),
            key_schema: record.key_schema().cloned(),
            kept: Vec::new(),
        }
    }

    /// The wall-clock time for a record. Before a planned boundary, it is the time that the earlier task stored.
    fn clock_of(&self, offset: i64, now: i64) -> i64 {
        let planned = self.plan.front().and_then(|boundary| boundary.clock.iter().rfind(|(from, _)| *from <= offset));
        planned.map_or(now, |(_, time)| *time)
    }

    /// Applies wall-clock rotation. `scheduled` says whether a scheduled time has passed. Returns whether files were closed.
    pub(crate) fn tick(&mut self, rotation: &Rotation, now: i64, scheduled: bool) -> bool {
        let old = rotation.age_ms.is_some_and(|age| now.saturating_sub(self.open.began) >= age);
        let by_clock = self.layout.uses_clock()
            && rotation.interval_ms.is_some_and(|interval| {
                self.open.first_time.is_some_and(|first| now.saturating_sub(first) >= interval)
            });
        (scheduled || old || by_clock) && self.close_early()
    }

    /// Closes the open files, however few records they have. Returns false if there is none, or a planned boundary forbids it.
    pub(crate) fn close_early(&mut self) -> bool {
        let may = self.open.records > 0 && self.plan.is_empty();
        if may {
            self.close_open(self.open.end);
        }
        may
    }

    /// Applies the planned boundaries up to `offset`. All records before it have arrived, or never will.
    pub(super) fn reach(&mut self, offset: i64) {
        while let Some(boundary) = self.plan.front().filter(|boundary| boundary.end <= offset).cloned() {
            self.plan.pop_front();
            let files = self.take_open(boundary.end).files;
            // The boundary is committed already.
            let left = Arc::new(AtomicUsize::new(files.len()));
            self.push_closed(boundary, files, Stage::Released(left));
        }
    }

    /// Removes the open files, and gives the schemaless ones their columns.
    fn take_open(&mut self, end: i64) -> Open {
        let mut open = mem::take(&mut self.open);
        if let Some(inference) = &mut self.inference {
            let columns = inference.close(end);
            for file in open.files.iter_mut().filter(|file| file.is_inferred) {
                file.columns = columns.get(&file.topic).cloned();
            }
        }
        open
    }

    fn close_open(&mut self, end: i64) {
        let open = self.take_open(end);
        let boundary = Boundary { end, clock: open.clock };
        self.push_closed(boundary, open.files, Stage::Decided);
    }

    fn push_closed(&mut self, boundary: Boundary, mut files: Vec<OpenFile>, stage: Stage) {
        let previous = self.previous_file();
        let is_notice = files.first().is_some_and(|file| file.role.is_notice());
        if let Some(refills) = self.refills.as_mut().filter(|_| !is_notice) {
            let (others, last) = refills.close(previous);

            let mut with_values = files.iter_mut().rev().filter(|file| !file.tombstones);
            if let Some(file) = with_values.next() {
                file.role = last;
            }
            with_values.for_each(|file| file.role = others.clone());
        }

        let last_name =
            files.iter().rfind(|file| !file.tombstones).map(|file| (Arc::clone(&file.name), file.origin.start));
        self.closed.push_back(Closed {
            boundary,
            files,
            last_name,
            refill: self.unfinished_refill(),
            is_notice,
            stage,
        });
    }

    /// Whether a boundary or a changed history is waiting for a commit. The write of a history requests the next one itself.
    pub(super) fn needs_commit(&self) -> bool {
        let has_new_boundary = self.closed.iter().any(|closed| matches!(closed.stage, Stage::Decided));
        (has_new_boundary && !self.awaits_history) || self.tracker.as_ref().is_some_and(Tracker::is_changed)
    }

    /// Leaves the partition out of a commit, because the target lacks its history.
    pub(super) fn withhold_position(&mut self) {
        self.awaits_history = true;
        self.offered = None;
    }

    /// Whether the offset can move past complete files.
    pub(super) fn has_new_files(&self) -> bool {
        let is_complete =
            |closed: &Closed| matches!(&closed.stage, Stage::Released(left) if left.load(Ordering::Acquire) == 0);
        !self.awaits_history && self.closed.front().is_some_and(is_complete)
    }

    /// The group's offset.
    pub(super) fn committed_offset(&self) -> Option<i64> {
        self.committed.as_ref().map(|(offset, _)| *offset)
    }

    /// The offset below which all records are in complete files. `consumed` is the next offset after the last put.
    pub(super) fn complete_below(&mut self, consumed: i64, now: i64) -> i64 {
        self.consumed = consumed;
        self.awaits_history = false;
        self.reach(consumed);
        while let Some(Closed { boundary, last_name, refill, stage: Stage::Released(left), .. }) = self.closed.front()
            && left.load(Ordering::Acquire) == 0
        {
            if let (Some(stamp), Some((name, start))) = (&mut self.stamp, last_name) {
                stamp.refill = *refill;
                stamp.tail = self.chain.as_ref().and_then(|chain| chain.take_tail(boundary.end).or(stamp.tail));

                // A view expects this file, which is not created if all its records were rejected.
                if stamp.tail.is_none_or(|tail| tail.file == Some(stamp.base().saturating_add(*start))) {
                    stamp.last_file =
                        Some(CompletedFile { name: format!("{name}{}", self.extension), completed_ms: now });
                }
            }

            self.base = Some(boundary.end);
            self.has_completed_files = true;
            self.closed.pop_front();
        }
        if self.is_empty() {
            self.pass_to(consumed);
        }
        self.base.unwrap_or(consumed).min(consumed)
    }

    /// The position to commit, unless it is already committed. `base` is the result of [`Self::complete_below`].
    pub(super) fn pre_commit(&mut self, base: i64) -> Option<Position> {
        let columns = self.inference.as_mut().map_or("", |inference| inference.word_at(base));
        let refill = self.stamp.as_ref().and_then(|stamp| stamp.refill).filter(|_| self.refills.is_some());
        let words =
            refill.map_or_else(|| columns.to_owned(), |refill| format!("{columns} {}", OpenRefill::Staged(refill)));

        let room = ROOM_BESIDE_BOUNDARY.saturating_sub(words.len());
        let stamp = self.stamp.as_ref().map(|stamp| stamp.encode(room)).unwrap_or_default();

        let boundaries = self.closed.iter().map(|closed| &closed.boundary).chain(&self.plan);
        let (text, count) = boundary::write(boundaries, format!("{words} {stamp}").trim());
        let position = (base, text);
        let known = self.committed.as_ref() == Some(&position);
        self.offered = (!known).then(|| (position.clone(), count.min(self.closed.len())));
        (!known).then_some(position)
    }

    /// Records that the offered position is committed. The files whose boundaries it contains may now be completed.
    pub(super) fn committed(&mut self) {
        let Some((position, count)) = self.offered.take() else { return };
        self.committed = Some(position);
        for closed in self.closed.iter_mut().take(count) {
            if matches!(closed.stage, Stage::Decided) {
                closed.stage = Stage::Released(Arc::new(AtomicUsize::new(closed.files.len())));
            }
        }
    }

    /// Files that may be completed now, in the order of their ids.
    pub(crate) fn take_released(&mut self) -> Vec<Release> {
        let complete_below = self.base.unwrap_or(0);
        let repeatable_from = self.stamp.as_ref().and_then(|stamp| stamp.repeatable_from);
        let last_end = self.closed.back().map(|closed| closed.boundary.end);

        // A new sink may begin at that offset, and must not miss a mark that no file has.
        let unwritten = if self.open.records > 0 { self.open.start } else { self.consumed };
        let unwritten = self.unwritten_refill_offset().map_or(unwritten, |offset| offset.min(unwritten));
        let read_end_offset = |end: i64| if Some(end) == last_end { end.max(unwritten) } else { end };

        let released = self.closed.iter_mut().filter_map(|closed| match &closed.stage {
            Stage::Released(left) if !closed.files.is_empty() => Some(Release {
                files: mem::take(&mut closed.files),
                complete_below,
                repeatable_from,
                read_end_offset: read_end_offset(closed.boundary.end),
                chain: self.chain.clone(),
                left: Arc::clone(left),
            }),
            _ => None,
        });
        released.collect()
    }
}

/// Whether a restore has lost the offsets from `end` to `offset`. The range of a file must not include them (invariant 20).
fn follows_restore(offset: i64, end: i64) -> bool {
    offset - end >= RESTORE_GAP
}

/// The value of a record, if it is a struct with the topic and the schema of `first`.
#[inline]
fn row_like<'a>(record: RecordRef<'a>, first: RecordRef<'_>) -> Option<StructRef<'a>> {
    let ValueRef::Struct(row) = record.value() else { return None };
    let schema = first.value_schema()?;

    let has_schema = Arc::ptr_eq(record.value_schema()?, schema) && Arc::ptr_eq(row.schema(), schema);
    (has_schema && Arc::ptr_eq(record.topic(), first.topic())).then_some(row)
}
