//! Truncates the end of a log, when a follower drops records that its leader lacks.

use std::sync::Arc;

use crate::cleaner::Cleaner;
use crate::contents::write_losses;
use crate::epoch_cache::EpochCache;
use crate::error::LogError;
use crate::leader_epochs::EpochEntry;
use crate::log_dir::CheckpointScope;
use crate::log_offsets::LogOffsets;
use crate::partition_context::PartitionContext;
use crate::producer_snapshot;
use crate::segment::{SNAPSHOT_SUFFIX, Segment, file_name, read_failed};
use crate::segment_list::SegmentList;
use crate::snapshot_files::{retain_snapshots, write_spare};
use crate::sync::Syncer;
use crate::tail_cache::PartitionTail;
use crate::tiering::Tiering;
use crate::writer::{Writer, WriterState};

/// The records in the object store that precede an empty log.
#[derive(Debug, Clone)]
pub struct Offloaded {
    /// Their first offset.
    pub log_start_offset: i64,
    /// Their leader epochs.
    pub epochs: Vec<EpochEntry>,
}

/// Removes records from the end of one log.
#[derive(Debug)]
pub(super) struct Truncator {
    context: Arc<PartitionContext>,
    segments: Arc<SegmentList>,
    offsets: Arc<LogOffsets>,
    tiering: Arc<Tiering>,
    epochs: Arc<EpochCache>,
    writer: Arc<Writer>,
    syncer: Arc<Syncer>,
    tail: Arc<PartitionTail>,
    cleaner: Arc<Cleaner>,
}

impl Truncator {
    #[expect(clippy::too_many_arguments, reason = "each dependency is named")]
    pub(super) fn new(
        context: &Arc<PartitionContext>,
        segments: &Arc<SegmentList>,
        offsets: &Arc<LogOffsets>,
        tiering: &Arc<Tiering>,
        epochs: &Arc<EpochCache>,
        writer: &Arc<Writer>,
        syncer: &Arc<Syncer>,
        tail: &Arc<PartitionTail>,
        cleaner: &Arc<Cleaner>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            segments: Arc::clone(segments),
            offsets: Arc::clone(offsets),
            tiering: Arc::clone(tiering),
            epochs: Arc::clone(epochs),
            writer: Arc::clone(writer),
            syncer: Arc::clone(syncer),
            tail: Arc::clone(tail),
            cleaner: Arc::clone(cleaner),
        }
    }

    pub(super) fn truncate_to(&self, offset: i64) -> Result<i64, LogError> {
        self.context.check_usable()?;
        let mut writer = self.writer.lock();
        let log_end = self.offsets.end();
        if offset >= log_end {
            self.epochs.truncate_from_end(log_end);
            return Ok(log_end);
        }
        let last = self.segments.active();
        writer.cut_torn(&last, last.size()).map_err(|error| self.context.write_failed("truncate", &error))?;
        let segments = self.segments.all();
        let holder = segments.partition_point(|segment| segment.base_offset < offset);
        let Some(active) = holder.checked_sub(1).and_then(|holder| segments.get(holder)) else {
            let log_start_offset = self.offsets.log_start();
            if log_start_offset < offset && segments.first().is_some_and(|first| first.base_offset == offset) {
                let offloaded = Offloaded { log_start_offset, epochs: self.epochs.entries() };
                return self.restart_at(&mut writer, offset, Some(offloaded)).map(|()| offset);
            }
            // The producer state at an offloaded offset is unknown, so such a log must be replicated again.
            let offset = offset.min(log_start_offset).max(0);
            return self.restart_at(&mut writer, offset, None).map(|()| offset);
        };
        self.segments.load_aborted(active).map_err(|error| read_failed(active, error))?;
        let found = active.find_offset(offset, active.size()).map_err(|error| read_failed(active, error))?;
        let new_end = found.map_or(offset, |found| found.header.base_offset.min(offset));
        self.lower_end(new_end);
        self.lower_checkpoints(new_end)?;
        let (kept, gone) = segments.split_at(holder);
        self.segments.replace(kept.to_vec());
        let cut = found.map_or(Ok(()), |found| active.truncate(found.position, new_end));
        cut.and_then(|()| remove_segments(gone)).map_err(|error| self.context.write_failed("truncate", &error))?;
        self.finish_truncation(&mut writer, new_end)?;
        Ok(new_end)
    }

    /// Empties the log and restarts it at `offset`.
    pub(super) fn truncate_fully(&self, offset: i64) -> Result<(), LogError> {
        self.restart_at(&mut self.writer.lock(), offset, None)
    }

    /// Empties the log and continues it at `offset`, where the `offloaded` records end and the producers have the state of
    /// `snapshot`. Returns false, and does nothing, if the log has reached `offset`: it may be in sync (invariant 1).
    pub(super) fn continue_after(&self, offloaded: Offloaded, offset: i64, snapshot: &[u8]) -> Result<bool, LogError> {
        let path = self.context.dir.join(file_name(offset, SNAPSHOT_SUFFIX));
        producer_snapshot::decode(snapshot).map_err(|reason| LogError::corrupt(&path, reason))?;
        let mut writer = self.writer.lock();
        if self.offsets.end() >= offset {
            return Ok(false);
        }
        self.offsets.begin_tiering(0);
        // A crash in the second step then leaves an empty log, and not one with an outdated producer state.
        self.restart_at(&mut writer, 0, None)?;
        let written = self.context.env.disk.write_file_atomic(&path, snapshot);
        written.map_err(|error| self.context.write_failed("writing the producer state", &error))?;
        write_spare(&*self.context.env.disk, &self.context.dir, offset, snapshot);
        self.restart_at(&mut writer, offset, Some(offloaded)).map(|()| true)
    }

    fn restart_at(&self, writer: &mut WriterState, offset: i64, offloaded: Option<Offloaded>) -> Result<(), LogError> {
        self.context.check_usable()?;
        let gone = self.segments.all();
        self.lower_end(offset);
        self.lower_checkpoints(offset)?;
        let (env, dir) = (&self.context.env, &self.context.dir);
        let created = remove_segments(&gone)
            // The batches after the earlier snapshots are gone, so their transactions would stay open for good (invariant 6).
            .and_then(|()| retain_snapshots(&*env.disk, dir, |found| found >= offset))
            .and_then(|_| Segment::create(&env.disk, dir, offset, env.clock.wall_ms()));
        let segment = created.map_err(|error| self.context.write_failed("truncate", &error))?;
        self.segments.replace(vec![Arc::new(segment)]);
        writer.torn = false;
        let log_start = offloaded.as_ref().map_or(offset, |offloaded| offloaded.log_start_offset.min(offset));
        self.tiering.set_offloaded_end(if offloaded.is_some() { offset } else { 0 });
        self.offsets.restart_at(offset, log_start);
        self.epochs.truncate_from_end(0);
        let epochs = offloaded.into_iter().flat_map(|offloaded| offloaded.epochs);
        let earlier = epochs.filter(|entry| entry.start_offset < offset);
        self.epochs.assign(earlier.map(|entry| (entry.epoch, entry.start_offset)));
        self.epochs.truncate_from_start(log_start);
        self.syncer.restarted(offset);
        self.context
            .env
            .disk
            .sync_dir(&self.context.dir)
            .map_err(|error| self.context.write_failed("fsync of the partition directory", &error))?;
        self.finish_truncation(writer, offset)?;
        self.tiering.store()?;
        // Recovery treats a log that starts past the recovery point as having lost its first segments.
        if offset > 0 {
            self.context.log_dir.checkpoint_now();
        }
        Ok(())
    }

    /// Lowers the checkpoints before the files are truncated. Otherwise the next start would report the records as
    /// lost, and recovery would trust the next appends unverified.
    fn lower_checkpoints(&self, end: i64) -> Result<(), LogError> {
        self.epochs.truncate_from_end(end);
        self.context.log_dir.checkpoint(CheckpointScope::Truncated(self.context.name(), end));
        if self.context.dir.losses().truncated(self.context.name(), end) {
            write_losses(&*self.context.env.disk, &self.context.dir);
        }
        self.tiering.store()
    }

    /// Publishes the lower end to readers and waiters, before any file changes.
    fn lower_end(&self, end: i64) {
        let log_start_offset = self.offsets.log_start();
        self.offsets.truncate(end);
        self.tiering.truncated(end);
        self.cleaner.truncated(end);
        self.tail.clear();
        self.syncer.truncated(end, &LogError::OffsetOutOfRange { offset: end, log_start_offset, log_end_offset: end });
    }

    fn finish_truncation(&self, writer: &mut WriterState, end: i64) -> Result<(), LogError> {
        self.epochs.truncate_from_end(end);
        self.writer.reload(writer, end)?;
        self.syncer.segment_rolled(None);
        // Make the truncation durable before any append. If only part of it survived a power loss, two histories would
        // mix.
        let durable = self
            .segments
            .active()
            .file()
            .and_then(|file| file.sync_all())
            .and_then(|()| self.context.env.disk.sync_dir(&self.context.dir));
        durable.map_err(|error| self.context.write_failed("fsync of a truncation", &error))
    }
}

fn remove_segments(segments: &[Arc<Segment>]) -> std::io::Result<()> {
    for segment in segments {
        segment.remove_files()?;
    }
    Ok(())
}
