//! Previews the files for some records, by running the task's own code on an in-memory target.

use super::{FilesTask, now, partition_of};
use crate::sink::{
    NameRange, Nulls, Origin, Output, Range, RetryPolicy, Settings, Target, closed_files::Release, partition::Partition,
};
use levada_connector_api::{
    Committed, Config, ConnectorError, PlannedWrite, Result, SinkRecord, SinkTask, SinkTaskContext, TopicPartition,
    block::RecordRef,
};
use levada_connector_support::preview::text_or_size;
use std::{
    collections::{BTreeSet, HashMap},
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::AtomicUsize},
    time::Duration,
};

/// Describes the files of `records`, as if no more records followed. `locate` gives the path or URL of a file's name.
pub fn preview(
    mut settings: Settings,
    records: &[SinkRecord],
    locate: impl Fn(&str) -> String,
) -> Result<Vec<PlannedWrite>> {
    // One thread completes the files in order.
    settings.threads = 1;
    if let Nulls::Ignore(is_reported) = &mut settings.nulls {
        *is_reported = false;
    }
    let recorder = Recorder::default();
    let (extensions, target) =
        (settings.kinds.iter().map(|kind| kind.extension.clone()).collect::<Vec<_>>(), recorder.clone());
    let mut task = FilesTask::new("", Box::new(move |_, _| Ok((settings.clone(), Box::new(target.clone())))));
    task.start(Arc::new(recorder.clone()), Config::new())?;
    let views: Vec<_> = records.iter().map(RecordRef::from).collect();
    let partitions: BTreeSet<_> = views.iter().copied().map(partition_of).collect();
    let committed = |partition| Committed { partition, offset: None, metadata: String::new() };
    task.open(&partitions.into_iter().map(committed).collect::<Vec<_>>(), &[])?;
    let Some(mut running) = task.running.take() else { return Ok(Vec::new()) };

    running.typing.prepare(&views, &running.shared)?;
    let (now, mut indexes_by_file) = (now(), HashMap::<u64, Vec<usize>>::new());
    for (index, record) in records.iter().enumerate() {
        if let Err(error) = running.take(&[record.into()], now) {
            recorder.report(record, error)?;
        }
        let Some(partition) = running.partitions.get_mut(&partition_of(record.into())) else { continue };
        if let Some(file) = partition.files().find(|file| file.last == record.offset) {
            indexes_by_file.entry(file.id).or_default().push(index);
        }
    }
    running.partitions.update(Partition::close_early);
    let mut files: Vec<_> = std::mem::take(&mut running.partitions).into_files().collect();
    files.sort_by_key(|file| file.id);
    let mut indexes = HashMap::<_, Vec<usize>>::new();
    for file in &files {
        for extension in &extensions {
            let of_file = indexes_by_file.get(&file.id).into_iter().flatten();
            indexes.entry((format!("{}{extension}", file.name), file.last)).or_default().extend(of_file);
        }
    }

    let left = Arc::new(AtomicUsize::new(files.len()));
    running.writers.finish(Release {
        files,
        complete_below: 0,
        repeatable_from: None,
        read_end_offset: 0,
        chain: None,
        left,
    });
    running.writers.join();
    if let Some(failure) = running.shared.take_failures().into_iter().next() {
        return Err(failure.error);
    }

    let Recorded { files, rejected } = std::mem::take(&mut *recorder.recorded());
    let index_of = |(partition, offset): &(TopicPartition, i64)| {
        records.iter().position(|record| record.offset == *offset && partition_of(record.into()) == *partition)
    };
    let rejected: Vec<_> =
        rejected.into_iter().filter_map(|(record, error)| Some((index_of(&record)?, error))).collect();
    let mut writes = Vec::new();
    for (file, content) in files {
        let mut written = indexes.get(&file).cloned().unwrap_or_default();
        written.retain(|index| rejected.iter().all(|(other, _)| other != index));
        writes.push(PlannedWrite::new(written, locate(&file.0), text_or_size(&content)));
    }
    writes.extend(rejected.into_iter().map(|(index, error)| PlannedWrite::rejected(index, error)));
    Ok(writes)
}

/// The target and the context of a preview.
#[derive(Clone, Default)]
struct Recorder(Arc<Mutex<Recorded>>);

#[derive(Default)]
struct Recorded {
    /// The content of each file, with its name and last offset.
    files: Vec<((String, i64), Vec<u8>)>,
    /// The error of each record, with its partition and offset.
    rejected: Vec<((TopicPartition, i64), String)>,
}

impl Recorder {
    fn recorded(&self) -> MutexGuard<'_, Recorded> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Target for Recorder {
    fn begin(&self, name: String, _origin: Origin) -> Box<dyn Output> {
        Box::new(MemoryFile { name, recorder: self.clone() })
    }

    fn clear(&self, _names: &[NameRange]) {}
}

impl SinkTaskContext for Recorder {
    fn connector(&self) -> &'static str {
        "preview"
    }

    fn task(&self) -> usize {
        0
    }

    fn request_commit(&self) {}

    fn set_retry_backoff(&self, _backoff: Duration) {}

    fn cancelled(&self) -> bool {
        false
    }

    fn report(&self, record: &SinkRecord, error: ConnectorError) -> Result<()> {
        self.recorded().rejected.push(((partition_of(record.into()), record.offset), error.message));
        Ok(())
    }
}

struct MemoryFile {
    name: String,
    recorder: Recorder,
}

impl Output for MemoryFile {
    /// Consumes nothing, so that `finish` gets all bytes.
    fn write(&mut self, _bytes: &mut Vec<u8>, _retry_policy: &RetryPolicy<'_>) -> Result<()> {
        Ok(())
    }

    fn finish(self: Box<Self>, content: Vec<u8>, range: Range, _retry_policy: &RetryPolicy<'_>) -> Result<()> {
        self.recorder.recorded().files.push(((self.name, range.last), content));
        Ok(())
    }

    fn abort(self: Box<Self>) -> Result<()> {
        Ok(())
    }
}
