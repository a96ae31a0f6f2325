//! The threads that write files.
//!
//! Each name has one thread, so that records stay in order, and so do files that are written again under their name. What the
//! target may take later is tried again until the task stops; meanwhile the trouble stands in the connector's health.

use super::{
    Content, FileKind, NameRange, Origin, Output, Patience, Range, Settings, Target, batch::Batch, content::Rows,
    partition::OpenFile, pool::Pool, record_keys::KeyWriter,
};
use crate::native::Rewriter;
use levada_connector_api::{ConnectorError, Problem, Result, SinkRecord, SinkTaskContext};
use levada_formats::{Datum, FileEncoder, Format, FormatError};
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    hash::{DefaultHasher, Hash, Hasher},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
        mpsc::{self, Receiver, Sender},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// What all threads share.
pub(super) struct Shared {
    /// What holds the files.
    pub target: Box<dyn Target>,
    /// What to do.
    pub settings: Arc<Settings>,
    /// The runtime's side.
    pub context: Arc<dyn SinkTaskContext>,
    /// Memory on its way.
    pub pool: Pool,
    /// Set when the task stops.
    pub stop: Arc<AtomicBool>,
    /// Jobs that are not done.
    jobs: AtomicUsize,
    failure: Mutex<Option<ConnectorError>>,
    troubles: Mutex<BTreeMap<usize, String>>,
}

/// A piece of a file, or its end.
struct Job {
    id: u64,
    name: Arc<str>,
    tombstones: bool,
    nullable_keys: bool,
    origin: Origin,
    batch: Batch,
    end: Option<(Range, Arc<AtomicUsize>)>,
}

enum Message {
    Write(Box<Job>),
    Drop(u64),
    /// Gives up what an earlier task has left behind under these names.
    Clear(Vec<NameRange>),
}

/// The threads.
pub(super) struct Writers {
    shared: Arc<Shared>,
    threads: Vec<(Sender<Message>, JoinHandle<()>)>,
}

impl Shared {
    /// What a task's threads share.
    pub(super) fn new(
        target: Box<dyn Target>,
        settings: Arc<Settings>,
        context: Arc<dyn SinkTaskContext>,
        stop: Arc<AtomicBool>,
    ) -> Self {
        let (failure, troubles) = (Mutex::default(), Mutex::default());
        Self { target, settings, context, pool: Pool::default(), stop, jobs: AtomicUsize::new(0), failure, troubles }
    }

    /// Why no more files are written, once.
    pub(super) fn failure(&self) -> Result<()> {
        let failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner).take();
        failure.map_or(Ok(()), Err)
    }

    /// What the target does not take at the moment.
    pub(super) fn trouble(&self) -> Option<String> {
        self.troubles.lock().unwrap_or_else(PoisonError::into_inner).values().next().cloned()
    }

    /// Whether files are on their way.
    pub(super) fn is_busy(&self) -> bool {
        self.jobs.load(Ordering::Acquire) > 0
    }

    /// Waits until no file is on its way, or `patience` is over.
    pub(crate) fn wait_idle(&self, patience: Duration) {
        let end = Instant::now() + patience;
        while self.is_busy() && Instant::now() < end && self.trouble().is_none() {
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Notes what the target does not take from a thread at the moment.
    pub(crate) fn set_trouble(&self, thread: usize, trouble: Option<String>) {
        let mut troubles = self.troubles.lock().unwrap_or_else(PoisonError::into_inner);
        let changed = match trouble {
            Some(text) => troubles.insert(thread, text.clone()).as_ref() != Some(&text),
            None => troubles.remove(&thread).is_some(),
        };
        if changed {
            let mut texts: Vec<_> = troubles.values().cloned().collect();
            texts.dedup();
            self.context.set_problems(texts.into_iter().map(Problem::stalled).collect());
        }
    }

    fn fail(&self, error: ConnectorError) {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(error);
        self.context.request_commit();
    }
}

impl Writers {
    /// Starts the threads.
    pub(super) fn start(shared: Arc<Shared>) -> Result<Self> {
        let mut writers = Self { shared, threads: Vec::new() };
        writers.resume()?;
        Ok(writers)
    }

    /// Starts the threads that do not run.
    pub(super) fn resume(&mut self) -> Result<()> {
        for number in self.threads.len()..self.shared.settings.threads {
            let (sender, jobs) = mpsc::channel();
            let worker = Worker {
                shared: Arc::clone(&self.shared),
                number,
                files: HashMap::new(),
                broken: HashSet::new(),
                rows: Rows::default(),
            };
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

    /// Writes what a file has so far; more will come.
    pub(super) fn stream(&self, file: &mut OpenFile) {
        file.streaming = true;
        let batch = std::mem::take(&mut file.batch);
        self.send(file, batch, None);
    }

    /// Writes the rest of a file and completes it; then `left` is one less.
    pub(super) fn finish(&self, mut file: OpenFile, left: Arc<AtomicUsize>) {
        let range = Range { last: file.last, count: file.count };
        let batch = std::mem::take(&mut file.batch);
        self.send(&file, batch, Some((range, left)));
    }

    /// Gives up what earlier tasks have left of files of these names.
    pub(super) fn clear(&self, names: Vec<NameRange>) {
        if !names.is_empty() {
            self.post("", Message::Clear(names));
        }
    }

    /// Gives up a file.
    pub(crate) fn abandon(&self, file: &OpenFile) {
        if file.streaming {
            self.post(&file.name, Message::Drop(file.id));
        }
    }

    fn send(&self, file: &OpenFile, batch: Batch, end: Option<(Range, Arc<AtomicUsize>)>) {
        self.shared.pool.take(batch.bytes());
        let job = Job {
            id: file.id,
            name: Arc::clone(&file.name),
            tombstones: file.tombstones,
            nullable_keys: file.nullable_keys,
            origin: Origin { start: file.start, start_time: file.start_time },
            batch,
            end,
        };
        self.post(&file.name, Message::Write(Box::new(job)));
    }

    fn post(&self, name: &str, message: Message) {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        if let Some((sender, _)) = self.threads.get(hasher.finish() as usize % self.threads.len().max(1)) {
            self.shared.jobs.fetch_add(1, Ordering::AcqRel);
            // A thread that has ended has said why.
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
    shared: Arc<Shared>,
    number: usize,
    /// Files that are not complete.
    files: HashMap<u64, Vec<Written>>,
    /// Files that lack records because a write failed. They are never completed (invariant 7).
    broken: HashSet<u64>,
    rows: Rows,
}

/// A file that is encoded as its records come.
struct Written {
    encoder: FileEncoder,
    /// What the target has not taken yet.
    bytes: Vec<u8>,
    output: Box<dyn Output>,
    rewriter: Option<Rewriter>,
    /// Set for a file of keys that has one schema.
    keys: Option<KeyWriter>,
}

impl Written {
    /// What the file holds of a record.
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

    /// A file without records is none.
    fn finish(mut self, range: Range, patience: &Patience<'_>) -> Result<()> {
        if let Some(keys) = &mut self.keys {
            keys.finish(&mut self.encoder, &mut self.bytes)?;
        }
        if self.encoder.written() == 0 {
            if let Err(error) = self.output.abort() {
                tracing::warn!(%error, "parts of a file without records are left behind");
            }
            return Ok(());
        }
        self.encoder.finish(&mut self.bytes)?;
        self.output.finish(self.bytes, range, patience)
    }
}

impl Worker {
    fn run(mut self, jobs: &Receiver<Message>) {
        for message in jobs {
            if self.shared.stop.load(Ordering::Relaxed) {
                continue;
            }
            let done = match message {
                Message::Write(job) => self.write_unless_broken(*job),
                Message::Drop(id) => self.abandon(id),
                Message::Clear(names) => {
                    self.shared.target.clear(&names);
                    Ok(())
                }
            };
            match done {
                Err(error) if !self.shared.stop.load(Ordering::Relaxed) => self.shared.fail(error),
                _ => {}
            }
            self.shared.jobs.fetch_sub(1, Ordering::AcqRel);
        }
        // Parts of what was not completed take room in the target.
        let ids: Vec<_> = self.files.keys().copied().collect();
        for id in ids {
            if let Err(error) = self.abandon(id) {
                tracing::warn!(%error, "parts of a file that was not completed are left behind");
            }
        }
    }

    /// The rest of a broken file can still arrive: it was queued already, or the failed task's last commit releases it.
    fn write_unless_broken(&mut self, job: Job) -> Result<()> {
        let id = job.id;
        if self.broken.contains(&id) {
            self.shared.pool.give(job.batch.bytes());
            return Ok(());
        }
        let written = self.write(job);
        if written.is_err() {
            self.broken.insert(id);
        }
        written
    }

    fn write(&mut self, job: Job) -> Result<()> {
        let shared = Arc::clone(&self.shared);
        let settings = &shared.settings;
        // Of a null value only key and headers are written.
        let kinds = if job.tombstones { settings.kinds.get(1..).unwrap_or_default() } else { &settings.kinds };
        let mut files = match self.files.remove(&job.id) {
            Some(files) => files,
            None => kinds.iter().map(|kind| self.begin(kind, &job)).collect::<Result<_>>()?,
        };
        let patience = Patience { shared: &shared, thread: self.number };
        let bytes = job.batch.bytes();
        let written = job.batch.each(|records| {
            for record in &records {
                self.add(kinds, &mut files, record)?;
            }
            files.iter_mut().try_for_each(|file| file.output.write(&mut file.bytes, &patience))
        });
        shared.pool.give(bytes);
        if let Err(error) = written {
            self.files.insert(job.id, files);
            return Err(error);
        }
        let Some((range, left)) = job.end else {
            self.files.insert(job.id, files);
            return Ok(());
        };
        // The values come last: a source that finds them must also find their keys, headers and timestamps.
        files.into_iter().rev().try_for_each(|file| file.finish(range, &patience))?;
        if left.fetch_sub(1, Ordering::AcqRel) == 1 {
            shared.context.request_commit();
        }
        Ok(())
    }

    fn begin(&self, kind: &FileKind, job: &Job) -> Result<Written> {
        let typed_keys = matches!(kind.content, Content::Key) && kind.format.has_one_schema();
        Ok(Written {
            rewriter: self.shared.settings.native_types.and_then(|native| Rewriter::new(native, kind)),
            keys: typed_keys.then(|| KeyWriter::new(&kind.format, job.nullable_keys)),
            encoder: FileEncoder::new(&kind.format, kind.compression, kind.level)?,
            bytes: Vec::new(),
            output: self.shared.target.begin(format!("{}{}", job.name, kind.extension), job.origin),
        })
    }

    fn add(&mut self, kinds: &[FileKind], files: &mut [Written], record: &SinkRecord) -> Result<()> {
        let contents: levada_formats::Result<Vec<Datum>> =
            kinds.iter().zip(&mut *files).map(|(kind, file)| file.content(kind, record, &mut self.rows)).collect();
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
                // Readers pair these files record by record: one that is short gives all later values the wrong keys.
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
