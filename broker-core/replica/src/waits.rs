//! Requests that wait for an offset to be reached, in an ordered list. A request that stops waiting leaves the list.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::ReplicaError;
use levada_broker_log::LogError;

type WaitResult = Result<(), ReplicaError>;

/// The offset waited for, and the number of the waiter.
type WaitKey = (i64, u64);

struct WaitList {
    queue: BTreeMap<WaitKey, oneshot::Sender<WaitResult>>,
    next: u64,
    /// The error that fails all further waits.
    failed: Option<ReplicaError>,
    /// The epoch in which this broker leads, or -1. All waiters wait for records of this epoch.
    epoch: i32,
}

/// The waiting requests of a partition, ordered by the offset that each waits for.
pub(super) struct OffsetWaits {
    waiters: Mutex<WaitList>,
}

impl Default for OffsetWaits {
    fn default() -> Self {
        Self { waiters: Mutex::new(WaitList { queue: BTreeMap::new(), next: 0, failed: None, epoch: -1 }) }
    }
}

/// An entry in the list. Dropping it removes the entry, so a caller that disconnects or times out leaves nothing
/// behind.
pub(super) struct OffsetWait<'a> {
    waits: &'a OffsetWaits,
    key: Option<WaitKey>,
    result: oneshot::Receiver<WaitResult>,
}

impl OffsetWait<'_> {
    /// Waits until the offset is reached or the wait fails.
    pub(super) async fn passed(mut self) -> WaitResult {
        let result = (&mut self.result).await;
        // The sender has removed it from the list.
        self.key = None;
        result.unwrap_or(Err(ReplicaError::Log(LogError::Closed)))
    }
}

impl Drop for OffsetWait<'_> {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            self.waits.waiters.lock().queue.remove(&key);
        }
    }
}

impl OffsetWaits {
    /// Registers a wait for [`Self::advance`] to reach `end_offset` while this broker leads in `epoch`. The caller must
    /// check the offset again afterwards, since it may have moved in between. After [`Self::fail`], or in another
    /// epoch, the wait fails at once.
    pub(super) fn register(&self, epoch: i32, end_offset: i64) -> OffsetWait<'_> {
        let (sender, result) = oneshot::channel();
        let mut waiters = self.waiters.lock();
        let other_epoch = (epoch != waiters.epoch || epoch < 0).then_some(ReplicaError::NotLeader);
        if let Some(error) = waiters.failed.clone().or(other_epoch) {
            drop(waiters);
            drop(sender.send(Err(error)));
            return OffsetWait { waits: self, key: None, result };
        }
        waiters.next += 1;
        let key = (end_offset, waiters.next);
        waiters.queue.insert(key, sender);
        OffsetWait { waits: self, key: Some(key), result }
    }

    /// Releases the waiters for `offset` or less.
    pub(super) fn advance(&self, offset: i64) {
        loop {
            // Remove one waiter at a time and wake it outside the lock. Otherwise the woken thread would block on the
            // lock.
            let waiter = {
                let mut waiters = self.waiters.lock();
                match waiters.queue.first_entry() {
                    Some(first) if first.key().0 <= offset => first.remove(),
                    _ => return,
                }
            };
            drop(waiter.send(Ok(())));
        }
    }

    /// Starts the leader epoch `epoch`, or -1 as a follower. All waiters fail with `NotLeader`.
    pub(super) fn begin(&self, epoch: i32) {
        let deposed = {
            let mut waiters = self.waiters.lock();
            waiters.epoch = epoch;
            std::mem::take(&mut waiters.queue)
        };
        for waiter in deposed.into_values() {
            drop(waiter.send(Err(ReplicaError::NotLeader)));
        }
    }

    /// Fails all present and future waiters. Future ones get the first error.
    pub(super) fn fail(&self, error: &ReplicaError) {
        let failed = {
            let mut waiters = self.waiters.lock();
            waiters.failed.get_or_insert_with(|| error.clone());
            std::mem::take(&mut waiters.queue)
        };
        for waiter in failed.into_values() {
            drop(waiter.send(Err(error.clone())));
        }
    }

    /// The number of waiters.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.waiters.lock().queue.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leading() -> OffsetWaits {
        let waits = OffsetWaits::default();
        waits.begin(3);
        waits
    }

    #[tokio::test]
    async fn a_wait_is_for_one_epoch_and_ends_with_it() {
        let waits = leading();
        let waiter = waits.register(3, 1);
        assert!(matches!(waits.register(2, 1).passed().await, Err(ReplicaError::NotLeader)));
        waits.begin(-1);
        waits.begin(4);
        waits.advance(1);
        assert!(matches!(waiter.passed().await, Err(ReplicaError::NotLeader)));
    }

    #[test]
    fn releases_in_order_of_offsets_not_of_arrival() {
        let waits = leading();
        let mut late = waits.register(3, 10);
        let mut duplicate = waits.register(3, 5);
        waits.advance(5);
        assert!(duplicate.result.try_recv().is_ok());
        assert!(late.result.try_recv().is_err());
        waits.advance(12);
        assert!(late.result.try_recv().is_ok());
    }

    #[tokio::test]
    async fn a_failure_reaches_present_and_future_waiters() {
        let waits = leading();
        let waiter = waits.register(3, 1);
        waits.fail(&ReplicaError::UnknownPartition);
        assert!(matches!(waiter.passed().await, Err(ReplicaError::UnknownPartition)));
        assert!(matches!(waits.register(3, 1).passed().await, Err(ReplicaError::UnknownPartition)));
    }

    #[test]
    fn a_dropped_wait_leaves_the_list() {
        let waits = leading();
        let kept = waits.register(3, 7);
        for _ in 0..1000 {
            drop(waits.register(3, 7));
        }
        assert_eq!(waits.len(), 1);
        drop(kept);
        assert_eq!(waits.len(), 0);
    }
}
