//! The threads that write files.
//!
//! Each [`Sequence`] is assigned to one thread, which keeps the order of its files and records, and of files that are
//! rewritten under the same name. Transient errors are retried until the task stops, and are reported in the
//! connector's health meanwhile.

use super::{
    Catalog, Content, FileKind, NameRange, Origin, Output, Range, RetryPolicy, Settings, Target,
    batch::{Batch, Chunk},
    chain::Chain,
    closed_files::Release,
    column_log::ColumnLog,
    completions::Completions,
    content::Rows,
    descriptions::Period,
    end_file,
    inference::{FileColumns, needs_further_columns},
    missing_bucket::{BUCKET, MissingBucket},
    open_files::OpenFile,
    pool::Pool,
    record_keys::KeyWriter,
    refill::Role,
    sequence::{Sequence, route},
    turns::{Turn, Turns},
};
use crate::native::Rewriter;
use levada_connector_api::{
    ConnectorError, Diagnostic, Result, SinkRecord, SinkTaskContext, TopicPartition, inventory::LINK_KEY,
};
use levada_connector_support::{
    plain_json::{column_notes, with_value},
    problems::Problems,
};
use levada_formats::{
    Datum, FileEncoder, Format, FormatError,
    typing::{Columns, RowBuilder},
};
use levada_table_format::records::OUTDATED_KEY;
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
        mpsc::{self, Receiver, Sender},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// The state that the writer threads share.
pub(super) struct WriterContext {
    pub target: Box<dyn Target>,
    pub settings: Arc<Settings>,
    pub context: Arc<dyn SinkTaskContext>,
    /// The memory in flight.
    pub pool: Pool,
    turns: Turns,
    /// Set when the task stops.
    pub stop: Arc<AtomicBool>,
    /// The notes about columns and names are raised here, and are never withdrawn, because the earlier files remain.
    pub problems: Problems,
    /// Whether the sink keeps target records, which show what a missing bucket has lost.
    has_target_records: bool,
    column_log: ColumnLog,
    /// The number of unfinished jobs.
    jobs: AtomicUsize,
    has_completed_file: AtomicBool,
    completions: Mutex<Completions>,
    /// The errors that the task has not handled yet.
    failures: Mutex<Vec<Failure>>,
    health: Mutex<Health>,
}

/// What the task reports about its files.
#[derive(Default)]
struct Health {
    /// By thread.
    transient_errors: BTreeMap<usize, String>,
    /// What is known about the files of each partition that the task owns.
    partitions: BTreeMap<TopicPartition, Vec<Diagnostic>>,
}

impl Health {
    fn diagnostics(&self) -> Vec<Diagnostic> {
        let stalls = self.transient_errors.values().map(Diagnostic::stalled);
        let mut all: Vec<_> = stalls.chain(self.partitions.values().flatten().cloned()).collect();

        let mut seen = HashSet::new();
        all.retain(|report| seen.insert(report.to_string()));
        all
    }
}

type Inspection = Box<dyn FnOnce(&dyn Catalog, &RetryPolicy<'_>) + Send>;

/// An error of a writer thread.
pub(super) struct Failure {
    /// The first record of the file that will never be complete, if the error concerns one.
    pub file: Option<Origin>,
    pub error: ConnectorError,
}

/// A chunk of a file, or its end.
struct Job {
    id: u64,
    name: Arc<str>,
    sequence: Arc<Sequence>,
    tombstones: bool,
    nullable_keys: bool,
    origin: Origin,
    batch: Batch,
    /// See [`Batch::is_wide`].
    is_wide: bool,
    /// The topic and the columns of a schemaless file.
    inferred: Option<(Arc<str>, FileColumns)>,
    period: Arc<Period>,
    role: Role,
    end: End,
}

/// What ends with a job's records.
enum End {
    Nothing,
    RowGroup,
    /// The file. The counter is decremented once it is complete.
    File(Range, Option<Arc<Chain>>, Arc<AtomicUsize>),
}

enum Message {
    Write(Box<Job>),
    Drop(u64),
    /// Aborts the unfinished files of an earlier task that have these names.
    Clear(Vec<NameRange>),
    Inspect(Inspection),
}

/// The threads.
pub(super) struct Writers {
    shared: Arc<WriterContext>,
    threads: Vec<(Sender<Message>, JoinHandle<()>)>,
}

impl WriterContext {
    pub(super) fn new(
        target: Box<dyn Target>,
        settings: Arc<Settings>,
        context: Arc<dyn SinkTaskContext>,
        stop: Arc<AtomicBool>,
        has_target_records: bool,
    ) -> Self {
        let reporter = Arc::clone(&context);
        Self {
            problems: Problems::new(move |all| reporter.set_diagnostics(all)),
            column_log: ColumnLog::new(&settings.layout),
            turns: Turns::new(settings.memory),
            target,
            settings,
            context,
            pool: Pool::default(),
            stop,
            has_target_records,
            jobs: AtomicUsize::new(0),
            has_completed_file: AtomicBool::new(false),
            completions: Mutex::default(),
            failures: Mutex::default(),
            health: Mutex::default(),
        }
    }

    /// The errors since the last call, oldest first. A file has at most one.
    pub(super) fn take_failures(&self) -> Vec<Failure> {
        std::mem::take(&mut *self.failures.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// A current transient error of the target.
    pub(super) fn transient_error(&self) -> Option<String> {
        self.health().transient_errors.values().next().cloned()
    }

    /// Whether any file is in flight.
    pub(super) fn is_busy(&self) -> bool {
        self.jobs.load(Ordering::Acquire) > 0
    }

    /// Whether the target has accepted any file of this task.
    pub(super) fn has_completed_file(&self) -> bool {
        self.has_completed_file.load(Ordering::Relaxed)
    }

    /// Notes that complete files wait for the commit of their offset.
    pub(super) fn note_completion(&self) {
        self.completions.lock().unwrap_or_else(PoisonError::into_inner).add(Instant::now());
    }

    /// Requests that commit, unless further files will soon share it.
    pub(super) fn request_commit_if_due(&self) {
        let mut completions = self.completions.lock().unwrap_or_else(PoisonError::into_inner);
        if completions.take_due(Instant::now(), self.is_busy()) {
            self.context.request_commit();
        }
    }

    /// Waits until no file is in flight, or the timeout expires.
    pub(crate) fn wait_idle(&self, timeout: Duration) {
        let end = Instant::now() + timeout;
        while self.is_busy() && Instant::now() < end && self.transient_error().is_none() {
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Sets or clears a thread's transient error.
    pub(crate) fn set_transient_error(&self, thread: usize, transient_error: Option<String>) {
        let mut health = self.health();
        let changed = match transient_error {
            Some(text) => health.transient_errors.insert(thread, text.clone()).as_ref() != Some(&text),
            None => health.transient_errors.remove(&thread).is_some(),
        };
        if changed {
            self.problems.set("files", health.diagnostics());
        }
    }

    /// Drops the reports on partitions that have moved. A rebalance must not hide those on the others.
    pub(super) fn assigned(&self, owned: &[TopicPartition]) {
        let mut health = self.health();
        let mut before = std::mem::take(&mut health.partitions);
        health.partitions =
            owned.iter().map(|place| (place.clone(), before.remove(place).unwrap_or_default())).collect();
        self.problems.set("files", health.diagnostics());
    }

    /// Changes the reports on a partition, unless it has moved.
    pub(super) fn report(&self, place: &TopicPartition, change: impl FnOnce(&mut Vec<Diagnostic>)) {
        let mut health = self.health();
        let Some(reports) = health.partitions.get_mut(place) else { return };

        let before = reports.clone();
        change(reports);
        if *reports != before {
            self.problems.set("files", health.diagnostics());
        }
    }

    fn health(&self) -> MutexGuard<'_, Health> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The stored columns of a topic, to which `grow` adds nothing.
    pub(super) fn shared_columns(&self, topic: &Arc<str>, grow: &dyn Fn(&mut Columns)) -> Result<Columns> {
        self.column_log.resolve(self.target.column_store(), topic, grow)
    }

    /// Rows that are written as they are need no report: their source reports its odd cells until they are repaired.
    fn report_columns(&self, topic: &str, columns: &Columns) {
        let subject = format!("topic {topic}");
        let max_columns = self.settings.inference_rules().map_or(0, |rules| rules.max_columns);
        for note in column_notes(&subject, columns, max_columns) {
            self.problems.raise(note);
        }
    }

    /// Reports the bucket if `error` says that it does not exist.
    pub(super) fn observe(&self, error: &ConnectorError) {
        if self.has_target_records && MissingBucket::has_caused(error) && !self.problems.any(BUCKET) {
            self.report_missing_bucket();
        }
    }

    pub(super) fn report_missing_bucket(&self) {
        if let Some(catalog) = self.target.catalog() {
            self.problems.set(BUCKET, vec![MissingBucket::report(&catalog.root(), self.context.connector())]);
        }
    }

    fn fail(&self, failure: Failure) {
        self.observe(&failure.error);
        self.failures.lock().unwrap_or_else(PoisonError::into_inner).push(failure);
        self.context.request_commit();
    }
}

impl Writers {
    /// Starts the threads.
    pub(super) fn start(shared: Arc<WriterContext>) -> Result<Self> {
        let mut writers = Self { shared, threads: Vec::new() };
        writers.resume()?;
        Ok(writers)
    }

    /// Starts the threads that are not running.
    pub(super) fn resume(&mut self) -> Result<()> {
        for number in self.threads.len()..self.shared.settings.threads {
            let (sender, jobs) = mpsc::channel();
            let worker =
                Worker { shared: Arc::clone(&self.shared), number, files: HashMap::new(), rows: Rows::default() };
            let thread = thread::Builder::new().name(format!("sink-file-{number}")).spawn(move || worker.run(&jobs));
            let thread = thread
                .map_err(|cause| ConnectorError::retriable(format!("could not start a writer thread: {cause}")))?;
            self.threads.push((sender, thread));
        }
        Ok(())
    }

    /// Ends the threads: at once if `stop` is set, else after their last job. Files that are not complete are abandoned.
    pub(super) fn join(&mut self) {
        for (sender, thread) in self.threads.drain(..) {
            drop(sender);
            if thread.join().is_err() {
                tracing::error!("a file writer thread panicked");
            }
        }
    }

    /// Writes the records that an open file has buffered so far.
    pub(super) fn stream(&self, file: &mut OpenFile) {
        file.streaming = true;
        let batch = file.batch.take();
        self.send(file, batch, End::Nothing);
    }

    /// Writes the records that a Parquet file has buffered so far as a row group.
    pub(super) fn write_row_group(&self, file: &mut OpenFile) {
        let batch = file.batch.take_row_group();
        self.send(file, batch, End::RowGroup);
    }

    /// Writes the rest of each file, completes it, and decrements the counter.
    pub(super) fn finish(&self, released: Release) {
        let Release { files, complete_below, repeatable_from, read_end_offset, chain, left } = released;
        let last_id = files.iter().rfind(|file| !file.tombstones).map(|file| file.id);

        for mut file in files {
            let ends_group = chain.is_some() && Some(file.id) == last_id;
            let read_end_offset = ends_group.then_some(read_end_offset);
            let range = Range {
                last: file.last,
                count: file.count,
                complete_below,
                repeatable_from,
                read_end_offset,
                link: None,
            };

            let batch = file.batch.take();
            self.send(&file, batch, End::File(range, chain.clone(), Arc::clone(&left)));
        }
    }

    /// Aborts the unfinished files of earlier tasks that have these names.
    pub(super) fn clear(&self, names: Vec<NameRange>) {
        if !names.is_empty() {
            self.post(route(""), Message::Clear(names));
        }
    }

    /// Runs `job` on a writer thread. The jobs of one partition keep their order.
    pub(super) fn inspect(
        &self,
        place: &TopicPartition,
        job: impl FnOnce(&dyn Catalog, &RetryPolicy<'_>) + Send + 'static,
    ) {
        self.post(route(&place.topic), Message::Inspect(Box::new(job)));
    }

    /// Aborts a file.
    pub(crate) fn abandon(&self, file: &OpenFile) {
        if file.streaming || file.footer_bytes > 0 {
            self.post(file.sequence.route, Message::Drop(file.id));
        }
    }

    fn send(&self, file: &OpenFile, batch: Batch, end: End) {
        self.shared.pool.take(batch.bytes());
        let job = Job {
            id: file.id,
            name: Arc::clone(&file.name),
            sequence: Arc::clone(&file.sequence),
            tombstones: file.tombstones,
            nullable_keys: file.nullable_keys,
            origin: file.origin.clone(),
            batch,
            is_wide: file.batch.is_wide(),
            inferred: file.columns.clone().map(|columns| (Arc::clone(&file.topic), columns)),
            period: Arc::clone(&file.period),
            role: file.role.clone(),
            end,
        };
        self.post(file.sequence.route, Message::Write(Box::new(job)));
    }

    fn post(&self, route: u64, message: Message) {
        if let Some((sender, _)) = self.threads.get(route as usize % self.threads.len().max(1)) {
            self.shared.jobs.fetch_add(1, Ordering::AcqRel);
            // A thread that has ended has already reported its error.
            let _ = sender.send(message);
        }
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.join();
    }
}

struct Worker {
    shared: Arc<WriterContext>,
    number: usize,
    /// Files that are not complete.
    files: HashMap<u64, Vec<Written>>,
    rows: Rows,
}

/// A file that is encoded as its records arrive.
struct Written {
    encoder: FileEncoder,
    /// The bytes that the target has not consumed yet.
    bytes: Vec<u8>,
    output: Box<dyn Output>,
    rewriter: Option<Rewriter>,
    /// Set for a file of keys that has one schema.
    keys: Option<KeyWriter>,
    /// Whether `bytes` has a whole [`end_file`].
    is_end_file: bool,
}

impl Written {
    /// The part of a record that the file holds.
    fn content(&mut self, kind: &FileKind, record: &SinkRecord, rows: &mut Rows) -> levada_formats::Result<Datum> {
        if record.key.is_null() && matches!((&kind.content, &kind.format), (Content::Key, Format::Bytes { .. })) {
            return Err(FormatError::record(
                "the record has no key, which ByteArrayFormat cannot express; set keys.format.class to AvroFormat",
            ));
        }
        match &mut self.rewriter {
            Some(rewriter) => kind.content.of(&rewriter.rewrite(record)?, rows),
            None => kind.content.of(record, rows),
        }
    }

    fn add(&mut self, content: &Datum) -> levada_formats::Result<()> {
        match &mut self.keys {
            Some(keys) => keys.write(content, &mut self.encoder, &mut self.bytes),
            None => self.encoder.write(content.0.as_ref(), &content.1, &mut self.bytes),
        }
    }

    fn end_row_group(&mut self, turn: &mut Turn<'_>, retry_policy: &RetryPolicy<'_>) -> Result<()> {
        self.encoder.end_row_group(&mut self.bytes)?;
        turn.end();
        self.output.write(&mut self.bytes, retry_policy)
    }

    /// A file without records is not created, unless it is an [`end_file`].
    fn finish(mut self, range: Range, turn: &mut Turn<'_>, retry_policy: &RetryPolicy<'_>) -> Result<()> {
        if let Some(keys) = &mut self.keys {
            keys.finish(&mut self.encoder, &mut self.bytes)?;
        }
        if self.encoder.written() == 0 && !self.is_end_file {
            turn.end();
            if let Err(error) = self.output.abort() {
                tracing::warn!(%error, "parts of a file without records are left behind");
            }
            return Ok(());
        }
        self.encoder.finish(&mut self.bytes)?;
        turn.end();
        self.output.finish(self.bytes, range, retry_policy)
    }
}

fn unsent_bytes(files: &[Written]) -> usize {
    files.iter().map(|file| file.bytes.len()).sum()
}

impl Worker {
    fn run(mut self, jobs: &Receiver<Message>) {
        for message in jobs {
            if self.shared.stop.load(Ordering::Relaxed) {
                continue;
            }
            let done = match message {
                Message::Write(job) => self.write_unless_broken(*job),
                Message::Drop(id) => self.abandon(id).map_err(|error| Failure { file: None, error }),
                Message::Inspect(job) => {
                    if let Some(catalog) = self.shared.target.catalog() {
                        job(catalog, &RetryPolicy { shared: &self.shared, thread: self.number });
                    }
                    Ok(())
                }
                Message::Clear(names) => {
                    self.shared.target.clear(&names);
                    Ok(())
                }
            };
            match done {
                Err(failure) if !self.shared.stop.load(Ordering::Relaxed) => self.shared.fail(failure),
                _ => {}
            }
            self.shared.jobs.fetch_sub(1, Ordering::AcqRel);
            self.shared.request_commit_if_due();
        }
        // The parts of incomplete files would use space in the target.
        let ids: Vec<_> = self.files.keys().copied().collect();
        for id in ids {
            self.discard(id);
        }
    }

    fn discard(&mut self, id: u64) {
        if let Err(error) = self.abandon(id) {
            tracing::warn!(%error, "parts of a file that was not completed are left behind");
        }
    }

    /// Discards further data for a file whose write has failed (invariant 7), and for the later files of its sequence.
    /// Such data may already be queued, or may be released by the failed task's last commit.
    fn write_unless_broken(&mut self, job: Job) -> Result<(), Failure> {
        let id = job.id;
        let sequence = Arc::clone(&job.sequence);
        if sequence.is_broken_at(id) {
            self.shared.pool.give(job.batch.bytes());
            self.discard(id);
            return Ok(());
        }

        let origin = job.origin.clone();
        let Err(error) = self.write(job) else { return Ok(()) };

        // The task may continue with its other tables, so the file must not keep its encoder.
        sequence.fail(id);
        self.discard(id);
        Err(Failure { file: Some(origin), error })
    }

    fn write(&mut self, job: Job) -> Result<()> {
        let shared = Arc::clone(&self.shared);
        let settings = &shared.settings;
        // For a tombstone, only the key and the headers are written.
        let kinds = if job.tombstones { settings.kinds.get(1..).unwrap_or_default() } else { &settings.kinds };
        let bytes = job.batch.bytes();
        let builder = self.row_builder(&job).inspect_err(|_| shared.pool.give(bytes))?;
        let files = match self.files.remove(&job.id) {
            Some(files) => Ok(files),
            None => kinds.iter().map(|kind| self.begin(kind, &job)).collect(),
        };
        let mut files = files.inspect_err(|_| shared.pool.give(bytes))?;
        let retry_policy = RetryPolicy { shared: &shared, thread: self.number };
        let mut turn = shared.turns.take(job.is_wide);
        let mut renamer = job.period.renamer();
        let mut written = job.batch.each(|chunk| {
            let unsent_before = unsent_bytes(&files);
            match chunk {
                Chunk::Records(records) => {
                    for mut record in records {
                        if let Some((_, FileColumns::Shared(_, texts))) = &job.inferred {
                            record = texts.trim(record);
                        }
                        // The task has dropped its copy by now, so the row is not copied.
                        if let Some(renamer) = &mut renamer {
                            renamer.apply(&mut record);
                        }
                        self.add(kinds, &mut files, builder.as_deref(), &record)?;
                    }
                }
                Chunk::Columns(parts) => {
                    let [file] = &mut files[..] else {
                        return Err(ConnectorError::fatal("columns were buffered for several kinds of file"));
                    };
                    for rows in parts {
                        file.encoder.write_rows(rows, &mut file.bytes)?;
                    }
                }
            }

            // A Parquet file gets bytes only at the end of a row group, when its encoder holds little.
            let has_new_bytes = unsent_bytes(&files) > unsent_before;
            let mut send = || files.iter_mut().try_for_each(|file| file.output.write(&mut file.bytes, &retry_policy));
            if has_new_bytes { turn.pause(send) } else { send() }
        });
        if written.is_ok() && matches!(job.end, End::RowGroup) {
            written = files.iter_mut().try_for_each(|file| file.end_row_group(&mut turn, &retry_policy));
        }
        shared.pool.give(bytes);
        if let Err(error) = written {
            self.files.insert(job.id, files);
            return Err(error);
        }
        let End::File(mut range, chain, left) = job.end else {
            self.files.insert(job.id, files);
            return Ok(());
        };

        if let Some((chain, values)) = chain.zip(files.first_mut())
            && !job.tombstones
        {
            let mut footer =
                Vec::from_iter(job.period.outdated_at.map(|position| (OUTDATED_KEY, position.to_string())));

            if values.encoder.written() > 0 {
                let link = chain.append(job.origin.start, range.last, range.read_end_offset.is_some());
                range.link = link.map(|link| link.in_refill(job.role.unfinished()));
                footer.extend(range.link.map(|link| (LINK_KEY, link.encode())));
                for (key, value) in footer {
                    values.encoder.add_to_footer(key, value);
                }
            } else if let Role::Last(template) = &job.role {
                let link = chain.link_without_rows(job.origin.start);
                footer.push((LINK_KEY, link.encode()));
                values.bytes = end_file::encode(template, footer, &retry_policy)?;
                values.is_end_file = true;
                range.link = Some(link);
            } else if let Role::Notice(template, refill) = &job.role {
                // To a view, a link in the footer of a file without rows would end a refill. Only the next sink needs one.
                values.bytes = end_file::encode(template, footer, &retry_policy)?;
                values.is_end_file = true;
                range.link = Some(chain.link_without_rows(job.origin.start).in_refill(*refill));
            }
        }

        // Finish the values file last, so that a source that finds it also finds the files with its keys, headers and
        // timestamps.
        files.into_iter().rev().try_for_each(|file| file.finish(range, &mut turn, &retry_policy))?;
        shared.has_completed_file.store(true, Ordering::Relaxed);
        if left.fetch_sub(1, Ordering::AcqRel) == 1 {
            shared.note_completion();
        }
        Ok(())
    }

    /// `None` unless the file's columns are inferred.
    fn row_builder(&self, job: &Job) -> Result<Option<Arc<RowBuilder>>> {
        let shared = &*self.shared;
        match &job.inferred {
            None => Ok(None),
            Some((topic, FileColumns::Known(builder))) => {
                shared.report_columns(topic, builder.columns());
                Ok(Some(Arc::clone(builder)))
            }
            Some((topic, FileColumns::Shared(census, _))) => {
                let retry_policy = RetryPolicy { shared, thread: self.number };
                let columns = retry_policy.persist(|| shared.shared_columns(topic, &|columns| columns.grow(census)))?;
                if needs_further_columns(&columns, census) {
                    shared.report_columns(topic, &shared.column_log.latest(topic));
                }
                Ok(Some(Arc::new(RowBuilder::new(columns, census.rules()))))
            }
        }
    }

    fn begin(&self, kind: &FileKind, job: &Job) -> Result<Written> {
        let typed_keys = matches!(kind.content, Content::Key) && kind.format.has_one_schema();
        Ok(Written {
            rewriter: self.shared.settings.rewriter(kind),
            keys: typed_keys.then(|| KeyWriter::new(&kind.format, job.nullable_keys)),
            encoder: FileEncoder::new(&kind.format, kind.compression, kind.level)?,
            bytes: Vec::new(),
            is_end_file: false,
            output: self.shared.target.begin(format!("{}{}", job.name, kind.extension), job.origin.clone()),
        })
    }

    fn add(
        &mut self,
        kinds: &[FileKind],
        files: &mut [Written],
        builder: Option<&RowBuilder>,
        record: &SinkRecord,
    ) -> Result<()> {
        // An inferred row that is written as it is needs no copy of itself or of its record.
        let is_row_alone = matches!(kinds, [FileKind { content: Content::Value, .. }])
            && files.iter().all(|file| file.rewriter.is_none());

        let mut contents_of = |record: &SinkRecord| -> levada_formats::Result<Vec<Datum>> {
            kinds.iter().zip(&mut *files).map(|(kind, file)| file.content(kind, record, &mut self.rows)).collect()
        };
        let contents = match builder.filter(|_| !record.value.is_null()) {
            Some(builder) if is_row_alone => builder.row(&record.value).map(|row| vec![row]),
            Some(builder) => builder.row(&record.value).and_then(|row| contents_of(&with_value(record, row))),
            None => contents_of(record),
        };

        let mut taken = 0;
        let written = contents.and_then(|contents| {
            files.iter_mut().zip(&contents).try_for_each(|(file, content)| file.add(content).map(|()| taken += 1))
        });
        match written {
            Err(FormatError::Record(text)) => {
                let place = format!("record {} of {}-{}", record.offset, record.original_topic(), record.partition);
                if taken == 0 {
                    let error = ConnectorError::data(format!("{place} can't be written: {text}"));
                    return self.shared.context.report(record, error);
                }
                // Readers pair the entries of these files by position. A missing entry would give all later values the
                // wrong keys.
                Err(ConnectorError::data(format!(
                    "the key or the headers of {place} can't be written beside its value: {text}; set keys.format.class and \
                     headers.format.class to JsonFormat, which needs no schema"
                )))
            }
            other => Ok(other?),
        }
    }

    fn abandon(&mut self, id: u64) -> Result<()> {
        let mut result = Ok(());
        for file in self.files.remove(&id).into_iter().flatten() {
            if let Err(error) = file.output.abort() {
                result = Err(error);
            }
        }
        result
    }
}
