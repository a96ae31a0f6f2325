//! The source's task.

use super::{
    bucket::Bucket,
    discovery::{Candidate, Discovery, SETTLE_MS},
    health::Health,
    reading::Reading,
};
use crate::{
    config::{Dialect, SourceSettings},
    selection::Selection,
};
use levada_connector_api::{
    Checkpoint, Config, ConnectorError, ErrorKind, Result, SourceBatch, SourceTask, SourceTaskContext,
};
use levada_formats::ValueSize;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// Memory of records after which a batch ends (invariant 9).
const BATCH_BYTES: usize = 8 * 1024 * 1024;

/// Reads the objects of its lanes.
pub(super) struct S3SourceTask {
    dialect: Dialect,
    is_preview: bool,
    running: Option<Running>,
}

struct Running {
    settings: Arc<SourceSettings>,
    context: Arc<dyn SourceTaskContext>,
    bucket: Bucket,
    discovery: Discovery,
    reading: Option<Reading>,
    /// When the bucket is listed again.
    next_listing: Instant,
}

impl S3SourceTask {
    /// Creates a task that is not started yet.
    pub(super) fn new(dialect: Dialect) -> Self {
        Self { dialect, is_preview: false, running: None }
    }

    /// Creates a task whose first listing includes the most recent objects.
    pub(super) fn for_preview(dialect: Dialect) -> Self {
        Self { is_preview: true, ..Self::new(dialect) }
    }
}

impl SourceTask for S3SourceTask {
    fn start(&mut self, context: Arc<dyn SourceTaskContext>, config: Config) -> Result<()> {
        let settings = Arc::new(SourceSettings::read(self.dialect, &config)?);
        let bucket = Bucket::new(Arc::clone(&settings), Health::new(Arc::clone(&context)))?;
        let (discovery, next_listing) = (Discovery::new(self.is_preview), Instant::now());
        self.running = Some(Running { settings, context, bucket, discovery, reading: None, next_listing });
        Ok(())
    }

    fn poll(&mut self, max_wait: Duration) -> Result<SourceBatch> {
        let running = self.running.as_mut().ok_or_else(|| ConnectorError::fatal("the task has not been started"))?;
        match running.poll(Instant::now() + max_wait) {
            Err(error) if error.kind == ErrorKind::Retriable => {
                running.bucket.health.set_stall(Some(error.to_string()));
                running.reading = None;
                // The listing may be outdated, so it is repeated.
                running.discovery.forget();
                running.next_listing = Instant::now();
                running.context.wait(max_wait.min(Duration::from_secs(1)));
                Ok(SourceBatch::default())
            }
            Ok(batch) => {
                running.bucket.health.set_stall(None);
                Ok(batch)
            }
            failed => failed,
        }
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

impl Running {
    fn poll(&mut self, end: Instant) -> Result<SourceBatch> {
        loop {
            if self.context.cancelled() {
                return Ok(SourceBatch::default());
            }
            if let Some(reading) = self.reading.take() {
                if let Some(batch) = self.read(reading)? {
                    return Ok(batch);
                }
            } else if let Some(candidate) = self.discovery.take() {
                let sort_key = candidate.sort_key();
                let (_, lane) = self.discovery.lane(&self.settings, &candidate.selected.lane, &*self.context)?;
                let known = lane.current.clone().filter(|current| current.sort_key == sort_key);
                if known.is_none() && lane.has_passed(&sort_key) {
                    let key = &candidate.object.key;
                    self.context.warn(&format!("{key} is late or was overwritten, so its records follow newer ones"));
                }
                match Reading::open(&self.settings, &self.bucket, candidate.clone(), known) {
                    Ok(reading) => self.reading = Some(reading),
                    Err(error) if error.kind == ErrorKind::Data && self.settings.ignore_errors => {
                        self.context.warn(&error.to_string());
                        return self.finished(&candidate);
                    }
                    Err(error) => return Err(error),
                }
            } else {
                let now = Instant::now();
                if now < self.next_listing {
                    let wait = self.next_listing.min(end).saturating_duration_since(now);
                    if self.context.wait(wait) || Instant::now() >= end {
                        return Ok(SourceBatch::default());
                    }
                } else if self.discovery.list(&self.settings, &self.bucket, &*self.context)? {
                    let soon = self.settings.interval.min(Duration::from_millis(SETTLE_MS.unsigned_abs()));
                    let wait = if self.discovery.has_more() { soon } else { self.settings.interval };
                    self.next_listing = Instant::now() + wait;
                } else if Instant::now() >= end {
                    // The next poll requests the next page.
                    return Ok(SourceBatch::default());
                }
            }
        }
    }

    /// The next records of an object; `None` if there is nothing to emit.
    fn read(&mut self, mut reading: Reading) -> Result<Option<SourceBatch>> {
        let mut batch = SourceBatch::default();
        let lane = reading.candidate.selected.lane.clone();
        let (mut broken, mut bytes) = (false, 0);
        while batch.records.len() < self.settings.batch && bytes < BATCH_BYTES {
            match reading.next(&self.settings) {
                Ok(Some(record)) => {
                    bytes += size_of_val(&record)
                        + ValueSize::of(&record.key).memory()
                        + ValueSize::of(&record.value).memory();
                    batch.records.push(record);
                }
                Ok(None) => {
                    self.check_order(&reading)?;
                    let end = self.finished(&reading.candidate)?;
                    let after = batch.records.len();
                    batch.checkpoints.extend(end.checkpoints.into_iter().map(|end| Checkpoint { after, ..end }));
                    return Ok(Some(batch));
                }
                Err(error) if error.kind == ErrorKind::Data && self.settings.ignore_errors => {
                    self.context.warn(&error.to_string());
                    let end = self.finished(&reading.candidate)?;
                    let after = batch.records.len();
                    batch.checkpoints.extend(end.checkpoints.into_iter().map(|end| Checkpoint { after, ..end }));
                    return Ok(Some(batch));
                }
                // Emit the records that were read first. The object is then reopened at that position.
                Err(_) if !batch.records.is_empty() => {
                    broken = true;
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        let (partition, known) = self.discovery.lane(&self.settings, &lane, &*self.context)?;
        known.current = Some(reading.current.clone());
        let checkpoint = Checkpoint::new(batch.records.len(), Arc::clone(partition), known.offset());
        batch.checkpoints.push(checkpoint.of_its_partition());
        if broken {
            self.discovery.put_back(reading.candidate);
        } else {
            self.reading = Some(reading);
        }
        Ok(Some(batch))
    }

    /// Reports a restored object that overlaps earlier ones.
    fn check_order(&mut self, finished: &Reading) -> Result<()> {
        let Candidate { object, selected } = &finished.candidate;
        if matches!(self.settings.selection, Selection::Restore { .. }) {
            let (_, lane) = self.discovery.lane(&self.settings, &selected.lane, &*self.context)?;
            lane.check_order(&object.key, selected, finished.current.records);
            self.bucket.health.note_order(&selected.topic, lane);
        }
        Ok(())
    }

    /// Marks an object as finished, and returns the checkpoint.
    fn finished(&mut self, candidate: &Candidate) -> Result<SourceBatch> {
        let (partition, lane) = self.discovery.lane(&self.settings, &candidate.selected.lane, &*self.context)?;
        lane.finish(candidate.sort_key(), &candidate.object);
        let checkpoint = Checkpoint::new(0, Arc::clone(partition), lane.offset());
        Ok(SourceBatch { records: Vec::new(), checkpoints: vec![checkpoint.of_its_partition()] })
    }
}
