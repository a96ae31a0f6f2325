//! The spool task: validates each file completely, emits its records, and moves it away once all of them are in the
//! topic.
//!
//! A file is read to its end before its first record is emitted. An invalid file is thus rejected whole, and the
//! corrected file can be submitted again without duplicates.

use super::{
    config::TaskSettings,
    directory::{Cleanup, InputFile},
    headers::FileHeaders,
    item::{FileReader, Item},
};
use levada_connector_api::{
    Checkpoint, Config, ConnectorError, Diagnostic, Headers, Result, SourceBatch, SourceOffset, SourcePartition,
    SourceRecord, SourceTask, SourceTaskContext, Value,
};
use levada_formats::{FormatError, ValueSize};
use serde_json::json;
use std::{
    cell::OnceCell,
    collections::{BTreeMap, VecDeque},
    fs,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

type ReadConfig = fn(&Config) -> Result<TaskSettings>;

/// Records that are read between two checks of the poll's deadline.
const STRIDE: usize = 256;
/// Memory of records after which a batch ends (invariant 9).
const BATCH_BYTES: usize = 8 * 1024 * 1024;
/// The approximate memory of a record besides its key and value, mostly for its headers.
const RECORD_OVERHEAD_BYTES: usize = 1024;
/// The topic's size limit is only requested for files that have a record above this size.
const SMALL_RECORD_BYTES: usize = 16 * 1024;
/// The minimum overhead of a record batch with one record.
const BATCH_HEADER_BYTES: usize = 61;

/// Reads the files of one task configuration.
pub(super) struct SpoolTask {
    read_config: ReadConfig,
    running: Option<Running>,
}

struct Running {
    context: Arc<dyn SourceTaskContext>,
    settings: TaskSettings,
    /// Whether the runtime reports acknowledged records before it commits offsets.
    reports_acknowledgements: bool,
    current: Option<Current>,
    /// The files that the last scan found, in order.
    found: VecDeque<InputFile>,
    /// Files that were read and are waiting for their records to be acknowledged, and files that stay in place.
    read: BTreeMap<PathBuf, InputFile>,
    checkpoints: Vec<Checkpoint>,
    problems: BTreeMap<PathBuf, Diagnostic>,
    failure: Option<ConnectorError>,
}

/// The progress in the current file.
enum Stage {
    /// More records follow.
    More,
    /// All records were emitted.
    Done,
    /// The file is still being written, and is checked again later.
    Growing,
}

struct Current {
    file: InputFile,
    partition: Arc<SourcePartition>,
    reader: Box<dyn FileReader>,
    /// Whether the file is still being validated.
    checking: bool,
    /// The position to resume from.
    from: u64,
    /// Whether this task or an earlier one has emitted some of its records.
    is_partly_sent: bool,
    /// The topic's `max.message.bytes`, looked up on demand.
    topic_limit: OnceCell<Option<usize>>,
    headers: FileHeaders,
}

impl SpoolTask {
    /// Creates a task that is not started yet. `read_config` parses the keys of its connector class.
    pub(super) fn new(read_config: ReadConfig) -> Self {
        Self { read_config, running: None }
    }
}

impl SourceTask for SpoolTask {
    fn start(&mut self, context: Arc<dyn SourceTaskContext>, config: Config) -> Result<()> {
        let settings = (self.read_config)(&config)?;
        settings.directory.check()?;
        let reports_acknowledgements = context.request_acknowledged();
        self.running = Some(Running {
            context,
            settings,
            reports_acknowledgements,
            current: None,
            found: VecDeque::new(),
            read: BTreeMap::new(),
            checkpoints: Vec::new(),
            problems: BTreeMap::new(),
            failure: None,
        });
        Ok(())
    }

    fn poll(&mut self, max_wait: Duration) -> Result<SourceBatch> {
        let running = self.running.as_mut().ok_or_else(|| ConnectorError::fatal("poll before start"))?;
        let deadline = Instant::now() + max_wait;
        loop {
            if let Some(failure) = running.failure.take() {
                return Err(failure);
            }
            let batch = running.step(deadline)?;
            let left = deadline.saturating_duration_since(Instant::now());
            let has_some = !batch.records.is_empty() || !batch.checkpoints.is_empty();
            if has_some || left.is_zero() || running.context.cancelled() {
                return Ok(batch);
            }
            if running.current.is_none() && running.failure.is_none() {
                running.context.wait(left.min(running.settings.empty_wait));
            }
        }
    }

    fn acknowledged(&mut self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) {
        if let Some(running) = &mut self.running {
            running.in_log(offsets);
        }
    }

    fn committed(&mut self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) -> Result<()> {
        if let Some(running) = self.running.as_mut().filter(|running| !running.reports_acknowledgements) {
            running.in_log(offsets);
        }
        Ok(())
    }

    fn is_movable(&self) -> bool {
        true
    }

    fn stop(&mut self) {
        if let Some(running) = self.running.take()
            && let Some(current) = &running.current
        {
            let _ = fs::remove_file(running.settings.directory.marker_of(&current.file));
        }
    }

    fn version(&self) -> String {
        crate::VERSION.to_owned()
    }
}

impl Running {
    /// Reads until the poll's deadline or the end of a batch.
    fn step(&mut self, deadline: Instant) -> Result<SourceBatch> {
        let mut batch = SourceBatch { records: Vec::new(), checkpoints: std::mem::take(&mut self.checkpoints) };
        if self.current.is_none() {
            self.next_file()?;
        }
        let Some(mut current) = self.current.take() else { return Ok(batch) };
        let outcome =
            if current.checking { self.check(&mut current, deadline) } else { self.fill(&mut current, &mut batch) };
        match outcome {
            Ok(Stage::More) => self.current = Some(current),
            Ok(stage) => {
                let _ = fs::remove_file(self.settings.directory.marker_of(&current.file));
                if matches!(stage, Stage::Done) {
                    self.read.insert(current.file.path.clone(), current.file);
                }
            }
            // A partial row at the end of a growing file is not an error.
            Err(_) if current.checking && !current.file.is_unchanged() => {
                let _ = fs::remove_file(self.settings.directory.marker_of(&current.file));
            }
            Err(reason) => self.reject(&current.file, &reason, current.is_partly_sent || !batch.records.is_empty()),
        }
        Ok(batch)
    }

    /// Opens the next file.
    fn next_file(&mut self) -> Result<()> {
        if self.found.is_empty() {
            // A file that stays in place is read again when it changes.
            let read = &self.read;
            let files = self.settings.directory.scan(|file| read.get(&file.path) == Some(file)).map_err(|error| {
                ConnectorError::retriable(format!(
                    "`input.path` names {}, which can't be read: {error}",
                    self.settings.directory.input.display()
                ))
            })?;
            self.found = files.into();
        }
        while let Some(file) = self.found.pop_front() {
            if !file.is_unchanged() {
                // If the file still exists, the next scan picks up its new state.
                continue;
            }
            let mut partition = SourcePartition::new();
            // Use the path below `input.path`: files with the same name in two directories need separate offsets.
            partition.insert("fileName".into(), json!(file.relative.to_string_lossy()));
            let stored = self.context.offsets(std::slice::from_ref(&partition))?.into_iter().next().flatten();
            let (from, done) = stored.map_or((0, false), |offset| file.progress(&offset));
            if done {
                // The file was read completely before a restart, but not moved.
                self.finish(&file, &Arc::new(partition));
                continue;
            }
            match self.settings.kind.open(&file.path, self.settings.limits) {
                Ok(reader) => {
                    self.settings.directory.create_marker(&file);
                    let headers = FileHeaders::new(&file);
                    let partition = Arc::new(partition);
                    self.current = Some(Current {
                        file,
                        partition,
                        reader,
                        checking: from == 0,
                        from,
                        is_partly_sent: from > 0,
                        topic_limit: OnceCell::new(),
                        headers,
                    });
                }
                // Formats with a trailing index cannot be opened until the file is completely written.
                Err(_) if !file.is_unchanged() => {}
                Err(reason) => self.reject(&file, &reason, from > 0),
            }
            return Ok(());
        }
        Ok(())
    }

    /// Validates further records without emitting them.
    fn check(&self, current: &mut Current, deadline: Instant) -> levada_formats::Result<Stage> {
        let mut work = 0;
        loop {
            let Some(size) = current.reader.check_next()? else {
                if !current.file.is_unchanged() {
                    return Ok(Stage::Growing);
                }
                current.reader = self.settings.kind.open(&current.file.path, self.settings.limits)?;
                current.checking = false;
                return Ok(Stage::More);
            };
            self.check_size(current, size)?;
            work += size.memory() + RECORD_OVERHEAD_BYTES;
            if work >= STRIDE * RECORD_OVERHEAD_BYTES {
                work = 0;
                if Instant::now() >= deadline || self.context.cancelled() {
                    return Ok(Stage::More);
                }
            }
        }
    }

    /// Rejects a record that is too large for the topic. Producing it would fail the task in the middle of the file.
    fn check_size(&self, current: &Current, size: ValueSize) -> levada_formats::Result<()> {
        if size.bytes <= SMALL_RECORD_BYTES {
            return Ok(());
        }
        let topic = &self.settings.topic;
        match *current.topic_limit.get_or_init(|| self.context.max_record_bytes(topic)) {
            Some(limit) if size.bytes + BATCH_HEADER_BYTES > limit => Err(FormatError::record(format!(
                "the record at line or position {} has {} bytes, and topic {topic} accepts {limit}: raise its \
                 `max.message.bytes`",
                current.reader.offset(),
                size.bytes
            ))),
            _ => Ok(()),
        }
    }

    /// Fills a batch.
    fn fill(&self, current: &mut Current, batch: &mut SourceBatch) -> levada_formats::Result<Stage> {
        let (mut done, mut bytes) = (false, 0);
        while batch.records.len() < self.settings.batch_size && bytes < BATCH_BYTES {
            let Some(item) = current.reader.next()? else {
                done = true;
                break;
            };
            // Records that are skipped after a restart also count toward the batch size, so that the poll returns in
            // time.
            bytes += item.size().memory() + RECORD_OVERHEAD_BYTES;
            let place = current.reader.offset();
            if place > current.from {
                batch.records.push(record(&self.settings, &current.file, item, current.headers.at(place)));
            }
        }
        current.is_partly_sent |= !batch.records.is_empty();
        let place = current.reader.offset().max(current.from);
        let offset = current.file.offset(place, done);
        batch.checkpoints.push(Checkpoint::new(batch.records.len(), Arc::clone(&current.partition), offset));
        Ok(if done { Stage::Done } else { Stage::More })
    }

    /// Finishes the files whose last record is covered by these acknowledged offsets.
    fn in_log(&mut self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) {
        for (partition, offset) in offsets {
            let of_offset = |file: &&InputFile| {
                partition.get("fileName").and_then(serde_json::Value::as_str) == Some(&*file.relative.to_string_lossy())
                    && file.progress(offset).1
                    && offset.contains_key("length")
            };
            if let Some(file) = self.read.values().find(of_offset).cloned() {
                self.finish(&file, partition);
            }
        }
    }

    /// Applies the cleanup policy to a file that was read.
    fn finish(&mut self, file: &InputFile, partition: &Arc<SourcePartition>) {
        self.read.insert(file.path.clone(), file.clone());
        if matches!(self.settings.directory.cleanup, Cleanup::Keep) {
            return;
        }
        if !file.is_unchanged() {
            // The file was replaced or has grown, so it must be read instead of moved.
            self.read.remove(&file.path);
            return;
        }
        match self.settings.directory.finish(file) {
            Ok(_) => {
                self.read.remove(&file.path);
                self.problems.remove(&file.path);
                // Reset the offset, so that a later file with the same name is read from the start, even if it is
                // identical.
                let mut start = SourceOffset::new();
                start.insert("offset".into(), json!(0));
                self.checkpoints.push(Checkpoint::new(0, Arc::clone(partition), start));
            }
            Err(error) => {
                let text = format!(
                    "{} was read but can't be moved away: {error}; it is not read again, move it by hand",
                    file.path.display()
                );
                self.context.warn(&text);
                self.problems.insert(file.path.clone(), Diagnostic::degraded(text));
            }
        }
        self.context.set_diagnostics(self.problems.values().cloned().collect());
    }

    /// Moves an unreadable file to the error directory, and reports the reason.
    fn reject(&mut self, file: &InputFile, reason: &FormatError, is_partly_sent: bool) {
        let _ = fs::remove_file(self.settings.directory.marker_of(file));
        let place = match self.settings.directory.reject(file) {
            Ok(to) => format!("it is now {}: fix it and put it back into `input.path`", to.display()),
            Err(error) => {
                self.read.insert(file.path.clone(), file.clone());
                format!("it can't be moved to `error.path` either: {error}")
            }
        };
        let sent = if is_partly_sent { "Its first records were already sent" } else { "No record of it was sent" };
        let text = format!("{}: {reason}. {sent}; {place}", file.path.display());
        if self.settings.halt_on_error {
            self.failure = Some(ConnectorError::data(text));
            return;
        }
        self.context.warn(&text);
        // Keep the newest problems, which matter most to the operator.
        while self.problems.len() >= 20 {
            self.problems.pop_first();
        }
        self.problems.insert(file.path.clone(), Diagnostic::note(text));
        self.context.set_diagnostics(self.problems.values().cloned().collect());
    }
}

/// The record of an item of `file`.
pub(super) fn record(settings: &TaskSettings, file: &InputFile, item: Item, headers: Headers) -> SourceRecord {
    let (key_schema, key) = item.key.map_or((None, Value::Null), |(schema, key)| (Some(schema), key));
    SourceRecord {
        topic: Arc::clone(&settings.topic),
        partition: None,
        key_schema,
        key,
        value_schema: item.schema,
        value: item.value,
        timestamp: item.timestamp.or(settings.file_time.then_some(file.modified)),
        headers,
    }
}
