//! The spool task: validates each file completely, emits its records, and moves it away once all of them are in the
//! topic.
//!
//! A file is read to its end before its first record is emitted. An invalid file is thus rejected whole, and the
//! corrected file can be submitted again without duplicates.

use super::{
    changes::{self, CHECKSUM, MovedFiles, Sent},
    config::{TaskSettings, ignored_schemas},
    directory::{Cleanup, InputFile},
    headers::FileHeaders,
    renames::{Contents, Earlier, content_of},
    sample,
};
use crate::access::{Need, diagnose};
use levada_connector_api::{
    Checkpoint, Config, ConnectorError, Diagnostic, Headers, Result, SourceBatch, SourceOffset, SourcePartition,
    SourceTask, SourceTaskContext,
    packed::{PackedBatch, PolledRecord},
};
use levada_connector_importer::{
    Admission, Arrival, Import, Method, Sample, TopicColumns, Versions,
    findings::Findings,
    kinds::{FILE_PARTLY_SENT, FILE_REJECTED, FILE_WAITS},
};
use levada_formats::FormatError;
use serde_json::json;
use std::{
    collections::{BTreeMap, VecDeque},
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

type ReadConfig = fn(&Config) -> Result<TaskSettings>;

/// Memory of records after which a batch ends (invariant 9).
const BATCH_BYTES: usize = 8 * 1024 * 1024;
/// The approximate memory of a record besides its key and value, mostly for its headers.
const RECORD_OVERHEAD_BYTES: usize = 1024;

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
    /// Unreadable files that stay in place, with the time of their last change. New permissions also count as a fix.
    rejected: BTreeMap<PathBuf, (InputFile, Option<SystemTime>)>,
    /// Changed files that wait for the user's choice.
    waiting: BTreeMap<PathBuf, InputFile>,
    checkpoints: Vec<Checkpoint>,
    /// What this task has sent of the files that have a checksum. Their committed offsets may be older.
    sent: BTreeMap<PathBuf, Sent>,
    contents: Contents,
    moved: MovedFiles,
    columns: TopicColumns,
    /// Set while the types of a new topic are being found.
    sample: Option<Sample<InputFile>>,
    /// Set under `preset=table`.
    versions: Option<Versions>,
    findings: Findings,
    failure: Option<ConnectorError>,
}

/// The progress in the current file.
enum Stage {
    /// More records follow.
    More,
    /// All records were emitted.
    Done,
    /// It is valid, and none of its records has been emitted yet.
    Validated,
    /// The file is still being written, and is checked again later.
    Growing,
}

struct Current {
    file: InputFile,
    partition: Arc<SourcePartition>,
    import: Import,
    /// The position to resume from.
    from: u64,
    /// Whether this task or an earlier one has emitted some of its records.
    is_partly_sent: bool,
    /// The checksum for its offsets, if it is recognized by its content.
    checksum: Option<u32>,
    /// What identifies that content under any name.
    content: Option<String>,
    /// What is reported once the file turns out to be valid.
    resend: Option<Diagnostic>,
    /// Whether it begins with the bytes that were sent under its name.
    has_grown: bool,
    /// Another file that was imported with its content.
    earlier: Option<Earlier>,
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
        let columns = match &settings.method {
            Method::Detected(detection) => TopicColumns::load(&*context, &settings.topic, detection)?,
            Method::Configured(_) => TopicColumns::default(),
        };

        let mut findings = Findings::default();
        if !settings.directory.is_import {
            for finding in ignored_schemas(&config) {
                findings.add(&*context, "", finding);
            }
            context.set_diagnostics(findings.list());
        }

        let versions = settings.on_change.map(|on_change| Versions::load(&context, on_change)).transpose()?;
        if let Some((name, report)) = versions.as_ref().map(Versions::unfinished).transpose()?.flatten()
            && !settings.directory.input.join(&name).exists()
        {
            findings.add(&*context, &name, report);
            context.set_diagnostics(findings.list());
        }

        let reports_acknowledgements = context.request_acknowledged();
        self.running = Some(Running {
            context,
            settings,
            reports_acknowledgements,
            current: None,
            found: VecDeque::new(),
            read: BTreeMap::new(),
            rejected: BTreeMap::new(),
            waiting: BTreeMap::new(),
            checkpoints: Vec::new(),
            sent: BTreeMap::new(),
            contents: Contents::default(),
            moved: MovedFiles::default(),
            columns,
            sample: None,
            versions,
            findings,
            failure: None,
        });
        Ok(())
    }

    fn poll(&mut self, max_wait: Duration) -> Result<SourceBatch> {
        self.poll_packed(max_wait).map(PackedBatch::unpack)
    }

    fn poll_packed(&mut self, max_wait: Duration) -> Result<PackedBatch> {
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
            if running.current.is_none() && running.found.is_empty() && running.failure.is_none() {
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
            running.settings.directory.remove_marker(&current.file);
        }
    }

    fn version(&self) -> String {
        crate::VERSION.to_owned()
    }
}

impl Running {
    /// Reads until the poll's deadline or the end of a batch.
    fn step(&mut self, deadline: Instant) -> Result<PackedBatch> {
        let mut batch = PackedBatch { records: Vec::new(), checkpoints: std::mem::take(&mut self.checkpoints) };
        if self.current.is_none() {
            self.next_file()?;
        }
        if let Some(sample) = &mut self.sample
            && !sample::advance(sample, &mut self.columns, deadline)
        {
            return Ok(batch);
        }
        self.sample = None;

        let Some(mut current) = self.current.take() else { return Ok(batch) };
        let outcome = if current.import.is_checking() {
            self.check(&mut current, deadline)
        } else {
            self.fill(&mut current, &mut batch, deadline)
        };
        let outcome = match outcome {
            Ok(Stage::Validated) if !self.admit(&mut current)? => return Ok(batch),
            Ok(Stage::Validated) => self.start_sending(&mut current),
            other => other,
        };

        // The rows of a file that is overwritten in place may not be the validated ones. Its next version continues.
        if self.versions.is_some() && matches!(outcome, Ok(Stage::Growing) | Err(_)) {
            batch.records.clear();
        }

        match outcome {
            Ok(Stage::More) => self.current = Some(current),
            Ok(stage) => {
                self.settings.directory.remove_marker(&current.file);
                if matches!(stage, Stage::Done) {
                    self.read.insert(current.file.path.clone(), current.file);
                }
            }
            // A partial row at the end of a growing file is not an error.
            Err(_) if current.import.is_checking() && !current.file.is_unchanged() => {
                self.settings.directory.remove_marker(&current.file);
            }
            Err(_) if self.versions.is_some() && current.import.is_modified() => {}
            Err(reason) => self.reject(&current.file, &reason, current.is_partly_sent || !batch.records.is_empty()),
        }
        Ok(batch)
    }

    /// Opens the next file.
    fn next_file(&mut self) -> Result<()> {
        if self.found.is_empty() {
            self.review_findings();

            // A file that stays in place is read again when it changes.
            let is_known = |file: &InputFile| {
                self.read.get(&file.path) == Some(file)
                    || self.rejected.contains_key(&file.path)
                    || self.waiting.contains_key(&file.path)
            };
            let files = self.settings.directory.scan(is_known).map_err(|error| {
                ConnectorError::retriable(format!(
                    "`input.path` names {}, which can't be read: {error}",
                    self.settings.directory.input.display()
                ))
            })?;
            if !files.is_empty() && self.sample.is_none() {
                self.sample = sample::start(&self.settings, &self.columns);
            }
            self.found = files.into();
        }
        while let Some(file) = self.found.pop_front() {
            if !file.is_unchanged() {
                // If the file still exists, the next scan picks up its new state.
                continue;
            }
            let partition = partition_of(&file.relative_name());
            let stored = self.context.offsets(std::slice::from_ref(&partition))?.into_iter().next().flatten();
            let (from, done) = stored.as_ref().map_or((0, false), |offset| file.progress(offset));
            if done {
                // The file was read completely before a restart, but not moved.
                self.finish(&file, &Arc::new(partition));
                continue;
            }

            self.forget_findings(|name, report| name == file.relative_name() && !report.is_observed);
            match self.open(&file, Arc::new(partition), from, stored.as_ref().and_then(Sent::of)) {
                Ok(mut current) => {
                    self.recognize(&mut current)?;
                    if let Some(versions) = &self.versions {
                        versions.compare(&mut current.import)?;
                    }
                    self.settings.directory.create_marker(&file);
                    self.current = Some(current);
                }
                // Formats with a trailing index cannot be opened until the file is completely written.
                Err(_) if !file.is_unchanged() => {}
                Err(reason) => self.reject(&file, &reason, from > 0),
            }
            return Ok(());
        }
        Ok(())
    }

    /// Skips the records of a renamed file, and reports a copy.
    fn recognize(&self, current: &mut Current) -> Result<()> {
        let (Some(content), 0) = (&current.content, current.from) else { return Ok(()) };
        current.earlier = self.contents.find(&*self.context, &self.settings.directory.input, &current.file, content)?;
        match &current.earlier {
            Some(Earlier::Renamed(_, place)) => {
                current.from = *place;
                current.is_partly_sent = true;
                current.resend = None;
            }
            Some(Earlier::Repeated(_, finding)) => current.resend = Some(Diagnostic::clone(finding)),
            None => {}
        }
        Ok(())
    }

    /// Opens a file. `from` and `stored` come from its committed offset.
    fn open(
        &self,
        file: &InputFile,
        partition: Arc<SourcePartition>,
        mut from: u64,
        stored: Option<Sent>,
    ) -> levada_formats::Result<Current> {
        let mut import = self.settings.open(file)?;
        if from > 0 && self.versions.is_none() {
            import.skip_check();
        }

        let mut checksum = None;
        let mut resend = None;
        let mut has_grown = false;
        let directory = &self.settings.directory;
        if directory.is_import && matches!(directory.cleanup, Cleanup::Keep) {
            let sent = self.sent.get(&file.path).copied().or(stored);
            let comparison = changes::compare(file, sent.unwrap_or_default())
                .map_err(|error| FormatError::file(format!("it can't be read: {error}")))?;
            from = from.max(comparison.from);
            checksum = Some(comparison.checksum);
            resend = comparison.finding;
            has_grown = comparison.has_grown;
        } else if self.read.get(&file.path).is_some_and(|earlier| earlier.has_grown_at(&file.path)) {
            resend = Some(changes::grown(file));
            has_grown = true;
        }

        let content = checksum.map(|checksum| content_of(file, checksum, &self.settings)).transpose()?;
        let headers = FileHeaders::new(file);
        Ok(Current {
            file: file.clone(),
            partition,
            import,
            from,
            is_partly_sent: from > 0,
            checksum,
            content,
            resend,
            has_grown,
            earlier: None,
            headers,
        })
    }

    /// Validates further records without emitting them.
    fn check(&mut self, current: &mut Current, deadline: Instant) -> levada_formats::Result<Stage> {
        if !current.import.check(deadline, Some(&*self.context))? {
            return Ok(Stage::More);
        }
        if !current.file.is_unchanged() {
            return Ok(Stage::Growing);
        }
        Ok(Stage::Validated)
    }

    /// Compares a valid file with its previous version. Returns false if it waits for the user.
    fn admit(&mut self, current: &mut Current) -> Result<bool> {
        let Some(versions) = &mut self.versions else { return Ok(true) };
        let renamed_from = match &current.earlier {
            Some(Earlier::Renamed(name, _)) => Some(name.as_str()),
            _ => None,
        };
        let arrival = Arrival {
            modified_ms: current.file.modified,
            is_in_place: current.has_grown || matches!(self.settings.directory.cleanup, Cleanup::Keep),
            has_grown: current.has_grown,
            renamed_from,
        };

        let (is_tracked, report) = match versions.admit(&mut current.import, arrival)? {
            Admission::Accepted { is_tracked, report } => (is_tracked, report),
            Admission::Waits(report) => {
                self.checkpoints.extend(versions.checkpoints(&current.import, 0));
                self.waiting.insert(current.file.path.clone(), current.file.clone());
                self.report(&current.file, report);
                return Ok(false);
            }
        };

        let duplicates_rows = match &current.earlier {
            Some(Earlier::Repeated(name, _)) => !versions.has_replaced(name, &current.import)?,
            _ => !is_tracked,
        };
        current.resend.take_if(|_| !duplicates_rows);
        if is_tracked {
            current.from = 0;
            current.is_partly_sent = false;
        }

        if let Some(name) = renamed_from {
            self.forget_name(name);
        }
        self.read.remove(&current.file.path);

        // An unfinished file that was gone has returned.
        let name = current.file.relative_name();
        self.forget_findings(|_, report| report.kind == FILE_PARTLY_SENT && report.series.as_deref() == Some(&name));
        if let Some(report) = report {
            self.report(&current.file, report);
        }
        Ok(true)
    }

    /// Has any file with the former name of a renamed one compared again. It may have waited for the rows that have now
    /// moved, or be that file after another rename.
    fn forget_name(&mut self, name: &str) {
        let path = self.settings.directory.input.join(name);
        self.waiting.remove(&path);
        self.read.remove(&path);
        self.checkpoints.push(restart(Arc::new(partition_of(name))));
    }

    /// Starts the second pass through a valid file.
    fn start_sending(&mut self, current: &mut Current) -> levada_formats::Result<Stage> {
        for finding in current.import.rewind(&mut self.columns)?.into_iter().chain(current.resend.take()) {
            self.report(&current.file, finding.with_occurrence(current.file.version()));
        }
        self.checkpoints.extend(self.columns.take_checkpoint());
        Ok(Stage::More)
    }

    /// Fills a batch.
    fn fill(
        &mut self,
        current: &mut Current,
        batch: &mut PackedBatch,
        deadline: Instant,
    ) -> levada_formats::Result<Stage> {
        if !current.import.skip_sent(deadline)? {
            return Ok(Stage::More);
        }

        let mut done = false;
        let mut bytes = 0;
        while batch.records.len() < self.settings.batch_size && bytes < BATCH_BYTES {
            let Some((mut record, size)) = current.import.next_record()? else {
                done = true;
                break;
            };

            // Records that are skipped after a restart also count toward the batch size, so that the poll returns in
            // time.
            bytes += size.memory() + RECORD_OVERHEAD_BYTES;
            let place = current.import.offset();
            if current.from == 0 || place > current.from {
                describe(&mut record, &self.settings, &current.file, || current.headers.at(place));
                batch.records.push(record);
            }
        }

        if let Some(versions) = &mut self.versions {
            if current.import.is_modified() {
                return Ok(Stage::Growing);
            }
            batch.checkpoints.extend(versions.checkpoints(&current.import, batch.records.len()));
        }
        current.is_partly_sent |= !batch.records.is_empty();

        let place = current.import.offset().max(current.from);
        if done
            && (current.is_partly_sent || current.import.has_rows())
            && let Some(content) = &current.content
        {
            batch.checkpoints.push(self.contents.add(content, &current.file, place, batch.records.len()));
        }

        let mut offset = current.file.offset(place, done);
        if let Some(checksum) = current.checksum {
            offset.insert(CHECKSUM.into(), json!(checksum));
            self.sent.extend(Sent::of(&offset).map(|sent| (current.file.path.clone(), sent)));
        }
        batch.checkpoints.push(Checkpoint::new(batch.records.len(), Arc::clone(&current.partition), offset));
        Ok(if done { Stage::Done } else { Stage::More })
    }

    /// Finishes the files whose last record is covered by these acknowledged offsets.
    fn in_log(&mut self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) {
        if matches!(self.settings.directory.cleanup, Cleanup::Keep) {
            return;
        }

        for (partition, offset) in offsets {
            let of_offset = |file: &&InputFile| {
                partition.get("fileName").and_then(serde_json::Value::as_str) == Some(&*file.relative_name())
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
            // The file was replaced or has grown, so it must be read instead of moved. `open` reports the growth.
            if !file.has_grown_at(&file.path) {
                self.read.remove(&file.path);
            }
            return;
        }
        match self.settings.directory.finish(file) {
            Ok(moved_to) => {
                self.read.remove(&file.path);
                if let Some(path) = moved_to {
                    self.moved.watch(file.clone(), path);
                }
                // Reset the offset, so that a later file with the same name is read from the start, even if it is
                // identical.
                self.checkpoints.push(restart(Arc::clone(partition)));
            }
            Err(error) => {
                let text = format!(
                    "{} was read but can't be moved away: {error}; it is not read again, move it by hand",
                    file.path.display()
                );
                self.report(file, Diagnostic::degraded(text));
            }
        }
    }

    /// Moves an unreadable file to the error directory, and reports the reason.
    fn reject(&mut self, file: &InputFile, reason: &FormatError, is_partly_sent: bool) {
        let reason = diagnose(&file.path, Need::Read).unwrap_or_else(|| reason.to_string());
        self.settings.directory.remove_marker(file);
        let place = match self.settings.directory.reject(file) {
            Ok(None) => {
                self.rejected.insert(file.path.clone(), (file.clone(), file.change_time()));
                "fix it, remove it, or exclude it with `input.file.pattern`".to_owned()
            }
            Ok(Some(to)) => format!("it is now {}: fix it and put it back into `input.path`", to.display()),
            Err(error) => {
                self.rejected.insert(file.path.clone(), (file.clone(), file.change_time()));
                format!("it can't be moved to `error.path` either: {error}")
            }
        };
        let sent = if is_partly_sent { "Its first records were already sent" } else { "No record of it was sent" };
        let text = format!("{}: {reason}. {sent}; {place}", file.path.display());
        if self.settings.halt_on_error {
            self.failure = Some(ConnectorError::data(text));
            return;
        }

        // With an error directory, the user has chosen to skip such files.
        let report = match self.settings.directory.error {
            Some(_) => Diagnostic::note(text),
            None => Diagnostic::degraded(text).with_kind(FILE_REJECTED),
        };
        self.report(file, report);
    }

    /// Reports the moved files that have grown, and ends the reports of rejected files that have changed or are gone.
    fn review_findings(&mut self) {
        while let Some((file, report)) = self.moved.take_grown() {
            self.report(&file, report);
        }
        self.review_waiting();

        let changed = self.rejected.values().filter(|(file, time)| !file.is_unchanged() || file.change_time() != *time);
        let changed: Vec<_> = changed.map(|(file, _)| file.clone()).collect();
        if changed.is_empty() {
            return;
        }
        for file in &changed {
            self.rejected.remove(&file.path);
            self.forget_findings(|name, report| name == file.relative_name() && report.kind == FILE_REJECTED);
        }

        // The list of reports is limited. Files that did not fit in it are rejected again, so that they appear.
        if self.findings.list().iter().all(|report| report.kind != FILE_REJECTED) {
            self.rejected.clear();
        }
    }

    /// Ends the reports of waiting files that have changed or are gone.
    fn review_waiting(&mut self) {
        let changed: Vec<_> = self.waiting.extract_if(.., |_, file| !file.is_unchanged()).collect();
        for (_, file) in changed {
            self.forget_findings(|name, report| name == file.relative_name() && report.kind == FILE_WAITS);
        }

        // Files that did not fit in the list of reports are compared again, so that they appear.
        if !self.waiting.is_empty() && self.findings.list().iter().all(|report| report.kind != FILE_WAITS) {
            self.waiting.clear();
        }
    }

    fn report(&mut self, file: &InputFile, report: Diagnostic) {
        self.findings.add(&*self.context, &file.relative_name(), report);
        self.context.set_diagnostics(self.findings.list());
    }

    fn forget_findings(&mut self, is_obsolete: impl Fn(&str, &Diagnostic) -> bool) {
        if self.findings.remove(is_obsolete) {
            self.context.set_diagnostics(self.findings.list());
        }
    }
}

/// `name` is the path below `input.path`: files with the same name in two directories need separate offsets.
fn partition_of(name: &str) -> SourcePartition {
    SourcePartition::from_iter([("fileName".to_owned(), json!(name))])
}

/// The checkpoint after which a file of this partition is read from its start.
fn restart(partition: Arc<SourcePartition>) -> Checkpoint {
    Checkpoint::new(0, partition, SourceOffset::from_iter([("offset".to_owned(), json!(0))]))
}

/// Adds SpoolDir's headers and timestamp. With a preset, the value names the file instead.
pub(super) fn describe(
    record: &mut PolledRecord,
    settings: &TaskSettings,
    file: &InputFile,
    headers: impl FnOnce() -> Headers,
) {
    if settings.directory.is_import {
        return;
    }

    let record = record.to_mut();
    record.headers = headers();
    if settings.file_time {
        record.timestamp.get_or_insert(file.modified);
    }
}
