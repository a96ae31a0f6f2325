//! What callers pass to an append and get back: the request, its memory permit, and the result.

use std::sync::{Arc, Weak};

use tokio::sync::oneshot;

use crate::byte_budget::{BudgetClosed, BytePermit};
use crate::error::LogError;
use crate::partition_context::PartitionContext;
use crate::transaction_guard::TransactionGuard;
use crate::validate::{AppendOrigin, ValidatedBatches};

/// Batches to append.
#[derive(Debug)]
pub struct AppendRequest {
    pub(super) batches: ValidatedBatches,
    pub(super) leader_epoch: i32,
    pub(super) origin: AppendOrigin,
    pub(super) guard: Option<TransactionGuard>,
    pub(super) takeover_offset: Option<i64>,
}

impl AppendRequest {
    #[inline]
    fn new(batches: ValidatedBatches, leader_epoch: i32, origin: AppendOrigin) -> Self {
        Self { batches, leader_epoch, origin, guard: None, takeover_offset: None }
    }

    /// Marks the batches' transaction as verified by the coordinator. They may open it in this partition, unless a
    /// marker arrives first.
    #[must_use]
    #[inline]
    pub fn in_transaction(mut self, guard: Option<TransactionGuard>) -> Self {
        self.guard = guard;
        self
    }

    /// Records that another broker may have led the partition below `offset`: see `takeover_gaps`.
    #[must_use]
    #[inline]
    pub fn after_takeover(mut self, offset: Option<i64>) -> Self {
        self.takeover_offset = offset;
        self
    }

    /// Batches of a producer, appended under `leader_epoch`.
    #[inline]
    pub fn leader(batches: ValidatedBatches, leader_epoch: i32) -> Self {
        Self::new(batches, leader_epoch, AppendOrigin::Client)
    }

    /// Batches of the broker itself (coordinators, metadata), control records included.
    #[inline]
    pub fn coordinator(batches: ValidatedBatches, leader_epoch: i32) -> Self {
        Self::new(batches, leader_epoch, AppendOrigin::Coordinator)
    }

    /// Batches fetched from the leader of `leader_epoch`, which keep their offsets and epochs.
    #[inline]
    pub fn replica(batches: ValidatedBatches, leader_epoch: i32) -> Self {
        Self::new(batches, leader_epoch, AppendOrigin::Replica)
    }
}

/// The result of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppendInfo {
    /// Offset of the first record.
    pub base_offset: i64,
    /// Offset of the last record.
    pub last_offset: i64,
    /// The log append time if the topic uses `LogAppendTime`, otherwise -1.
    pub log_append_time_ms: i64,
    /// The log's first offset.
    pub log_start_offset: i64,
    /// Whether the batch was a duplicate. The offsets are then those of the original (invariant 5), and the caller must
    /// still wait for durability.
    pub duplicate: bool,
}

/// Capacity in the append queue of a log directory. It is released when the batch is written or rejected.
#[derive(Debug, Clone)]
pub struct AppendPermit {
    _permit: Arc<BytePermit>,
}

/// The reservation for batches that are slices of one buffer. Each keeps the whole buffer alive, so they share one
/// permit of its size.
#[derive(Debug, Default)]
pub struct FrameReservation {
    frame_bytes: usize,
    /// The permits, by log directory and queue share. Only queued batches own them: a caller must not hold one share
    /// while it waits for another.
    shared: Vec<(u16, bool, Weak<BytePermit>)>,
}

impl FrameReservation {
    /// A reservation for a buffer of `frame_bytes`. Pass 0 if each batch has its own buffer.
    #[inline]
    pub fn new(frame_bytes: usize) -> Self {
        Self { frame_bytes, shared: Vec::new() }
    }

    /// Bytes of the buffer.
    #[inline]
    pub fn frame_bytes(&self) -> usize {
        self.frame_bytes
    }

    /// Reserves `bytes` in the append queue of the partition's log directory, or shares the frame's permit.
    pub(super) async fn reserve(&mut self, context: &PartitionContext, bytes: usize) -> Result<AppendPermit, LogError> {
        context.check_usable()?;
        let (lane, internal) = (context.log_dir.lane, context.config().internal);
        if let Some(permit) = self.held(lane, internal) {
            return Ok(AppendPermit { _permit: permit });
        }
        let taken = context.log_dir.queue_share(internal).take(bytes.max(self.frame_bytes)).await;
        // A share is closed only when the log directory goes offline.
        let permit = taken.map_err(|BudgetClosed| context.check_usable().err().unwrap_or(LogError::Closed))?;
        let permit = Arc::new(permit);
        if self.frame_bytes > 0 {
            self.shared.retain(|held| (held.0, held.1) != (lane, internal));
            self.shared.push((lane, internal, Arc::downgrade(&permit)));
        }
        Ok(AppendPermit { _permit: permit })
    }

    fn held(&self, lane: u16, internal: bool) -> Option<Arc<BytePermit>> {
        let held = self.shared.iter().find(|held| (held.0, held.1) == (lane, internal));
        held.and_then(|(.., permit)| permit.upgrade())
    }
}

pub(super) type Reply = oneshot::Sender<Result<AppendInfo, LogError>>;

#[derive(Debug)]
pub(super) struct Queued {
    pub(super) request: AppendRequest,
    pub(super) reply: Reply,
    pub(super) permit: AppendPermit,
}
