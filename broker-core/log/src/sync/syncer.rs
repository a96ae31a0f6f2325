//! The interface through which the rest of a partition's log requests syncs and reads their progress.

use std::sync::Arc;

use levada_broker_config::AckDurability;
use levada_env::Instant;

use crate::error::LogError;
use crate::log_offsets::LogOffsets;
use crate::partition_context::PartitionContext;
use crate::segment::Segment;
use crate::segment_list::SegmentList;
use crate::sync::job::SyncJob;
use crate::sync::queue::SyncQueue;
use crate::sync::state::SyncState;

/// Applies a partition's durability policy: decides when its records are synced and when they count as durable.
#[derive(Debug)]
pub(crate) struct Syncer {
    job: Arc<SyncJob>,
    queue: Arc<SyncQueue>,
}

impl Syncer {
    /// Creates the syncer of a log whose records are all on disk. `new_partition` means that its directory entries are
    /// not synced yet.
    pub(crate) fn new(
        context: &Arc<PartitionContext>,
        segments: &Arc<SegmentList>,
        offsets: &Arc<LogOffsets>,
        queue: &Arc<SyncQueue>,
        new_partition: bool,
    ) -> Self {
        let state = SyncState::new(offsets.end(), new_partition);
        Self { job: Arc::new(SyncJob::new(context, segments, offsets, state)), queue: Arc::clone(queue) }
    }

    /// Exclusive end of what is durable under the topic's policy.
    #[inline]
    pub(crate) fn durable_end(&self) -> i64 {
        self.job.state.durable_end()
    }

    /// Exclusive end of what is on disk, under either policy.
    pub(crate) fn flushed(&self) -> i64 {
        self.job.state.flushed()
    }

    pub(crate) fn unflushed_since(&self) -> Option<Instant> {
        self.job.state.unflushed_since()
    }

    pub(crate) fn is_syncing(&self) -> bool {
        self.job.state.is_in_flight()
    }

    pub(crate) async fn wait_durable(&self, end_offset: i64) -> Result<(), LogError> {
        self.job.state.wait_durable(end_offset, || self.job.context().check_usable()).await
    }

    /// Syncs everything written so far, on the calling disk thread.
    pub(crate) fn sync_once(&self) -> Result<(), LogError> {
        self.queue.sync_alone(&self.job)
    }

    fn syncs_before_ack(&self) -> bool {
        self.job.context().config().ack_durability == AckDurability::Fsync
    }

    /// Called on the append thread after a write up to `end`. Requests a sync, or under the page-cache policy marks the
    /// records as durable at once.
    pub(crate) fn after_append(&self, end: i64, batches: usize, bytes: u64) {
        if self.syncs_before_ack() {
            self.job.state.gather.written(batches as u64);
            self.queue.written(batches as u64);
            self.request_sync(end);
            return;
        }
        self.queue.written_without_sync(bytes);
        self.job.state.written_without_sync(|| self.job.context().env.clock.now());
        self.job.advance_durable(end);
        let config = self.job.context().config();
        if end - self.job.state.flushed() >= config.flush_messages {
            self.request_sync(end);
        }
    }

    /// Applies a possibly changed policy to the log up to `end`: under page-cache it is durable at once, and under
    /// fsync the rest is synced now.
    pub(crate) fn after_policy_change(&self, end: i64) {
        if self.syncs_before_ack() {
            if self.job.state.flushed() < end {
                self.request_sync(end);
            }
        } else {
            self.job.advance_durable(end);
        }
    }

    /// Requests a sync up to `end`, and schedules one unless one is in flight.
    pub(crate) fn request_sync(&self, end: i64) {
        if self.job.state.want(end, || self.job.context().env.clock.now()) {
            self.queue.request(&self.job);
        }
    }

    pub(crate) fn segment_rolled(&self, before: Option<Arc<Segment>>) {
        self.job.state.segment_rolled(before);
    }

    pub(crate) fn truncated(&self, end: i64, error: &LogError) {
        self.job.state.truncated(end, error);
    }

    pub(crate) fn restarted(&self, end: i64) {
        self.job.state.restarted(end);
    }

    pub(crate) fn fail_waiters(&self, error: &LogError) {
        self.job.state.fail_waiters(error);
    }
}
