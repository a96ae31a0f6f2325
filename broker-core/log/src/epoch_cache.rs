//! The leader epochs of a partition: fences appends of earlier leaders (invariant 3) and writes the epoch checkpoint.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use parking_lot::Mutex;

use crate::checkpoint;
use crate::error::LogError;
use crate::leader_epochs::{EpochEndOffset, EpochEntry, LeaderEpochs};
use crate::log_offsets::LogOffsets;
use crate::partition_context::PartitionContext;
use crate::validate::AppendOrigin;

/// Owns the leader epochs of one log and their lock.
#[derive(Debug)]
pub(super) struct EpochCache {
    context: Arc<PartitionContext>,
    epochs: Mutex<LeaderEpochs>,
    /// The epoch of the newest leader that this node knows of. Earlier leaders cannot append (invariant 3).
    term: AtomicI32,
}

impl EpochCache {
    pub(super) fn new(context: &Arc<PartitionContext>, epochs: LeaderEpochs) -> Self {
        Self { context: Arc::clone(context), epochs: Mutex::new(epochs), term: AtomicI32::new(-1) }
    }

    pub(super) fn latest(&self) -> Option<EpochEntry> {
        self.epochs.lock().latest()
    }

    pub(super) fn entries(&self) -> Vec<EpochEntry> {
        self.epochs.lock().entries().to_vec()
    }

    pub(super) fn epoch_of(&self, offset: i64) -> Option<i32> {
        self.epochs.lock().epoch_of(offset)
    }

    pub(super) fn end_offset_for(&self, epoch: i32, log_end: i64) -> EpochEndOffset {
        self.epochs.lock().end_offset_for(epoch, log_end)
    }

    /// Records pairs of epoch and start offset, in one acquisition of the lock.
    pub(super) fn assign(&self, starts: impl IntoIterator<Item = (i32, i64)>) {
        let mut epochs = self.epochs.lock();
        for (epoch, start_offset) in starts {
            epochs.assign(epoch, start_offset);
        }
    }

    pub(super) fn limit(&self, highest: i32) {
        self.epochs.lock().limit(highest);
    }

    pub(super) fn truncate_from_end(&self, end: i64) {
        self.epochs.lock().truncate_from_end(end);
    }

    pub(super) fn truncate_from_start(&self, start: i64) {
        self.epochs.lock().truncate_from_start(start);
    }

    /// Fences the leaders before `epoch`.
    pub(super) fn begin_term(&self, epoch: i32) {
        self.term.fetch_max(epoch, Ordering::AcqRel);
    }

    /// Fails if an append under `leader_epoch` is fenced.
    pub(super) fn check(&self, origin: AppendOrigin, leader_epoch: i32) -> Result<(), LogError> {
        let term = self.term.load(Ordering::Acquire);
        let current = match origin {
            AppendOrigin::Replica => term,
            _ => self.epochs.lock().latest().map_or(term, |entry| entry.epoch.max(term)),
        };
        if leader_epoch < current {
            return Err(LogError::FencedLeaderEpoch { current, got: leader_epoch });
        }
        Ok(())
    }

    /// Drops the epochs without records and returns the log end offset. Fails if a leader epoch later than `epoch` has
    /// begun. The caller holds the writer lock.
    pub(super) fn settle(&self, epoch: i32, offsets: &LogOffsets) -> Result<i64, LogError> {
        let mut epochs = self.epochs.lock();
        let current = self.term.load(Ordering::Acquire);
        if current > epoch {
            return Err(LogError::FencedLeaderEpoch { current, got: epoch });
        }
        let end = offsets.end();
        epochs.truncate_from_end(end);
        Ok(end)
    }

    /// Writes the leader epochs if they changed.
    pub(super) fn flush(&self) -> io::Result<()> {
        let entries = {
            let mut epochs = self.epochs.lock();
            if !std::mem::take(&mut epochs.dirty) {
                return Ok(());
            }
            epochs.entries().to_vec()
        };
        if self.context.is_closed() {
            return Ok(());
        }
        let written = checkpoint::write_epochs(
            &*self.context.env.disk,
            &self.context.dir.join(checkpoint::LEADER_EPOCH_FILE),
            &entries,
        );
        match written {
            // The partition was deleted meanwhile, and its directory renamed.
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.context.is_closed() => Ok(()),
            Err(error) => {
                self.epochs.lock().dirty = true;
                Err(error)
            }
            Ok(()) => Ok(()),
        }
    }
}
