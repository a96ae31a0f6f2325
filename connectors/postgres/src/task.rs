//! The source task: hands the reader's deliveries to the runtime, and starts another reader when one ends.

use crate::{
    cdc::{
        Handover, Holdback, Reader, Restart, RestrictionMemory, Settings, StoredBound, TableChanges, is_bound,
        is_restriction,
    },
    config::{SourceConfig, unsupported},
    error::Error,
    offset::{self, Position},
    problems::Problems,
    signal::accept_signals,
};
use levada_connector_api::{
    Checkpoint, Config, ConnectorConfig, ConnectorError, Result, SourceBatch, SourceOffset, SourcePartition,
    SourceTask, SourceTaskContext, packed::PackedBatch,
};
use levada_connector_debezium::{
    gap_wait::GapWait, offset::is_history, queue::Popped, redaction::is_redaction, stored_mismatch::StoredMismatch,
};
use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

/// The longest sleep between two checks for a stop.
const MAX_SLEEP: Duration = Duration::from_millis(100);

/// The task.
#[derive(Default)]
pub(crate) struct PostgresSourceTask {
    running: Option<Running>,
}

struct Running {
    settings: Settings,
    handover: Handover,
    bound: StoredBound,
    reader: Option<Reader>,
    /// Set between a reader that has found a gap and the next one.
    wait: Option<GapWait>,
    /// See [`Restart::mismatch`].
    mismatch: StoredMismatch,
}

impl SourceTask for PostgresSourceTask {
    fn start(&mut self, context: Arc<dyn SourceTaskContext>, config: Config) -> Result<()> {
        let typed = SourceConfig::parse(&config)?;
        for found in unsupported(&config) {
            context.warn(&format!("{}: {}", found.key, found.reason));
        }
        let partition = offset::partition(&typed.capture.topic_prefix);
        let stored = context.offsets(std::slice::from_ref(&partition))?.into_iter().next().flatten();
        let position = stored.map(|stored| Position::from_offset(&stored)).transpose().map_err(|reason| {
            ConnectorError::config(format!(
                "the stored offset can't be used: {reason}. Reset it by DELETE /connectors/{}/offsets",
                context.connector()
            ))
        })?;
        let signals = position.as_ref().map(|position| &position.signals);
        accept_signals(&*context, &typed.snapshot, &typed.capture.topic_prefix, signals)?;
        let run_id = uuid::Uuid::new_v4().to_string();
        let of_task = Arc::clone(&context);
        let problems = Arc::new(Problems::new(move |all| of_task.set_diagnostics(all)));
        let stored_lsn = position.as_ref().filter(|at| !at.in_snapshot()).map(|at| at.resume().from);
        let mut holdback = Holdback::new(stored_lsn, Instant::now());
        let mut handover = Handover::new(&typed, position);
        let (filters, offsets) = (typed.filters().with_masks(&config), context.stored_offsets()?);
        filters.redaction.load(&typed.capture.topic_prefix, &offsets);
        filters.topics.load(&typed.capture.topic_prefix, &offsets);
        problems.set("redaction", filters.redaction.diagnostics());

        let mismatch = StoredMismatch::load(&typed.capture.topic_prefix, &offsets);
        let bound = StoredBound::load(&typed.capture.topic_prefix, &offsets, &mut holdback);
        let holdback = Arc::new(Mutex::new(holdback));
        let restriction = Arc::new(RestrictionMemory::load(&typed.capture.topic_prefix, &offsets));

        let is_optional = |partition: &SourcePartition| {
            is_redaction(partition) || is_history(partition) || is_bound(partition) || is_restriction(partition)
        };
        for (unused, _) in offsets.iter().filter(|(partition, offset)| is_optional(partition) && offset.is_empty()) {
            // A runtime that cannot delete an offset keeps it.
            let _ = context.store_offset(unused, None);
        }
        let table_changes = Arc::new(TableChanges::load(&typed, &config, filters.clone(), Arc::clone(&context))?);
        if typed.preset.is_mirror() {
            handover.restore_copies(offset::histories(&typed.capture.topic_prefix, &offsets));
        }
        let settings = Settings {
            config: typed,
            raw: config,
            filters,
            context,
            run_id,
            inbox: Arc::default(),
            problems,
            table_changes,
            restriction,
            holdback,
            failed_stream: Arc::default(),
            restore_wait: Arc::default(),
        };
        self.running = Some(Running { settings, handover, bound, reader: None, wait: None, mismatch });
        Ok(())
    }

    fn poll(&mut self, max_wait: Duration) -> Result<SourceBatch> {
        self.poll_packed(max_wait).map(PackedBatch::unpack)
    }

    fn poll_packed(&mut self, max_wait: Duration) -> Result<PackedBatch> {
        let running = self.running.as_mut().ok_or_else(|| ConnectorError::fatal("poll before start"))?;
        if running.is_waiting() {
            running.settings.context.wait(max_wait);
            return Ok(PackedBatch::default());
        }

        let began = Instant::now();
        loop {
            let nap = max_wait.saturating_sub(began.elapsed()).min(MAX_SLEEP);
            match running.reader()?.pop(nap) {
                Popped::Delivery(mut delivery) => {
                    running.settings.table_changes.store_announced(std::mem::take(&mut delivery.announced));
                    let batch = running.handover.accept(delivery);
                    if !running.handover.is_gathering() {
                        return Ok(running.with_histories(batch));
                    }
                }
                Popped::End(end) => return running.ended(end),
                Popped::Nothing => {}
            }
            if began.elapsed() >= max_wait || running.settings.context.cancelled() {
                return Ok(running.with_histories(PackedBatch::default()));
            }
        }
    }

    fn committed(&mut self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) -> Result<()> {
        let Some(Running { handover, reader, settings, .. }) = &self.running else { return Ok(()) };

        for (partition, offset) in offsets {
            settings.table_changes.committed(partition, offset);

            let Some((reader, position)) = reader.as_ref().zip(handover.releases(partition, offset)) else { continue };
            let lsn = position.resume().from;
            reader.stored(lsn);
            match position {
                Position { mirror: Some(mirror), .. } => reader.stored_scan(mirror.scanned),
                Position { loaded: Some(loaded), refills, .. } => reader.stored_loads(lsn, loaded, refills),
                _ => {}
            }
        }
        Ok(())
    }

    fn stop(&mut self) {
        self.running = None;
    }

    fn version(&self) -> String {
        crate::VERSION.to_owned()
    }
}

impl Running {
    /// Adds the changed histories of tables to a batch. They precede its position, which may already be past their changes.
    fn with_histories(&mut self, mut batch: PackedBatch) -> PackedBatch {
        if self.handover.is_covered() {
            let Settings { config, filters, problems, .. } = &self.settings;
            let (after, mut states) =
                (batch.records.len(), filters.redaction.take_unstored(&config.capture.topic_prefix));
            if !states.is_empty() {
                problems.set("redaction", filters.redaction.diagnostics());
            }
            states.extend(filters.topics.take_unstored(&config.capture.topic_prefix));
            batch.checkpoints.splice(
                ..0,
                states.into_iter().map(|(partition, state)| Checkpoint::new(after, Arc::new(partition), state)),
            );
            batch.checkpoints.splice(..0, self.settings.table_changes.take_checkpoints(batch.records.len()));
            batch.checkpoints.splice(..0, self.bound.take_change(&self.settings, after));
            batch.checkpoints.splice(..0, self.settings.restriction.take_change(after));
        }
        batch
    }

    /// Whether the task still waits before a gap.
    fn is_waiting(&mut self) -> bool {
        let Some(wait) = &mut self.wait else { return false };

        wait.receive(self.settings.context.take_signals(), &mut self.settings.inbox.signals());
        !wait.is_over(Instant::now())
    }

    fn reader(&mut self) -> Result<&Reader> {
        let reader = match self.reader.take() {
            Some(reader) => reader,
            None => self.start_reader()?,
        };
        Ok(self.reader.insert(reader))
    }

    fn start_reader(&mut self) -> Result<Reader> {
        let wait = self.wait.take();
        let gap = wait.as_ref().map(GapWait::gap);
        let resumption = wait.and_then(GapWait::into_resumption);
        let restart = Restart { resumption, mismatch: self.mismatch.get(), ..self.handover.restart().clone() };

        Reader::start(self.settings.clone(), restart, gap)
            .map_err(|error| ConnectorError::retriable("no thread can be started").caused_by(error))
    }

    /// The reader has ended. The next poll starts another one, if the runtime tries again.
    fn ended(&mut self, end: Result<(), Error>) -> Result<PackedBatch> {
        self.reader = None;
        match end {
            Err(Error::Stopped) if self.settings.context.cancelled() => Err(ConnectorError::cancelled()),
            Ok(()) | Err(Error::Stopped) => Ok(PackedBatch::default()),
            Err(Error::AwaitsResumption(found)) => {
                self.wait = Some(GapWait::new(found.gap, Instant::now()));
                self.mismatch.note(found.mismatch.as_ref(), &*self.settings.context);
                Ok(PackedBatch::default())
            }
            Err(error) => {
                if let Error::Restored(_, mismatch) = &error {
                    self.mismatch.note(Some(mismatch), &*self.settings.context);
                }
                Err(self.handover.failed(error))
            }
        }
    }
}
