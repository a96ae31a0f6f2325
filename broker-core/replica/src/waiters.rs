//! The produce, fetch and DeleteRecords requests that wait on one partition.

use std::sync::Arc;

use crate::error::ReplicaError;
use crate::fetch_signal::Watchers;
use crate::growth::Growth;
use crate::waits::OffsetWaits;

/// Owns the wait lists of one partition, each with its own lock.
pub(super) struct Waiters {
    /// Producers with `acks=all`, which wait for the high watermark.
    pub(super) committed: OffsetWaits,
    /// Producers with `acks=1`, which wait for the in-sync followers.
    pub(super) in_sync: OffsetWaits,
    /// DeleteRecords requests, which wait for the followers.
    pub(super) deleted: OffsetWaits,
    pub(super) growth: Growth,
    /// Consumer fetches, which see committed records.
    pub(super) consumers: Arc<Watchers>,
    /// Follower fetches, which see everything that is written.
    pub(super) followers: Arc<Watchers>,
}

impl Waiters {
    /// `appended_bytes` is the log's current count of appended bytes.
    pub(super) fn new(appended_bytes: u64) -> Self {
        Self {
            committed: OffsetWaits::default(),
            in_sync: OffsetWaits::default(),
            deleted: OffsetWaits::default(),
            growth: Growth::new(appended_bytes),
            consumers: Arc::default(),
            followers: Arc::default(),
        }
    }

    /// Starts the leader epoch `epoch`, or -1 as a follower. Requests of the previous epoch fail.
    pub(super) fn begin(&self, epoch: i32) {
        self.committed.begin(epoch);
        self.in_sync.begin(epoch);
        self.deleted.begin(epoch);
    }

    /// Fails all present and future waits for an offset, and wakes all fetches.
    pub(super) fn fail(&self, error: &ReplicaError) {
        self.committed.fail(error);
        self.in_sync.fail(error);
        self.deleted.fail(error);
        self.wake_fetches();
    }

    pub(super) fn wake_fetches(&self) {
        self.consumers.changed();
        self.followers.changed();
    }
}
