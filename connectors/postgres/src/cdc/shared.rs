//! The state that the task's thread, the shell and the monitor share.

use super::{
    machine::{Delivery, Member},
    server::Published,
};
use crate::{
    config::StreamingConfig,
    error::{Error, Result},
    net::SourceServer,
    offset::Loaded,
};
use levada_connector_debezium::{
    progress::ProgressTracker,
    queue::{Queue, Weighed},
    refills::Refills,
};
use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::{Notify, watch};

/// The default size of the queue: a few batches. More would be no faster, because the records would leave the CPU
/// caches before they are taken.
const DEFAULT_QUEUE_BYTES: usize = 2 << 20;

impl Weighed for Delivery {
    fn records(&self) -> usize {
        self.records.len()
    }

    fn bytes(&self) -> usize {
        self.bytes
    }
}

/// The state that one reader shares.
pub(super) struct Shared {
    /// Records on their way to the task.
    pub queue: Queue<Delivery, Error>,
    /// The task's progress.
    pub progress: ProgressTracker,
    /// The server of the stream, once the reader has chosen it.
    pub server: OnceLock<SourceServer>,
    /// The process id of the reader's replication session on that server.
    pub sender_pid: OnceLock<String>,
    stop: watch::Sender<bool>,
    stored: AtomicU64,
    stored_changed: Notify,
    stored_loads: Mutex<Option<(u64, Loaded, Refills)>>,
    published: Mutex<Option<Published>>,
    timeline: AtomicI64,
}

impl Shared {
    /// Creates the state, with a queue of the configured size.
    pub(super) fn new(config: &StreamingConfig) -> Self {
        let bytes = usize::try_from(config.max_queue_bytes).ok().filter(|bytes| *bytes > 0);
        Self {
            queue: Queue::new(usize::try_from(config.max_queue).unwrap_or(8192), bytes.unwrap_or(DEFAULT_QUEUE_BYTES)),
            progress: ProgressTracker::new("postgres"),
            server: OnceLock::new(),
            sender_pid: OnceLock::new(),
            stop: watch::Sender::new(false),
            stored: AtomicU64::new(0),
            stored_changed: Notify::new(),
            stored_loads: Mutex::default(),
            published: Mutex::default(),
            timeline: AtomicI64::new(0),
        }
    }

    /// Asks the reader to end.
    pub(crate) fn request_stop(&self) {
        self.stop.send_replace(true);
    }

    /// Fails if the reader has to end.
    pub(crate) fn check_stop(&self) -> Result<()> {
        if *self.stop.borrow() { Err(Error::Stopped) } else { Ok(()) }
    }

    /// Waits until the reader has to end.
    pub(super) async fn stopped(&self) {
        // This fails if the sender was dropped, which also means a stop.
        let _ = self.stop.subscribe().wait_for(|stop| *stop).await;
    }

    /// Sleeps, unless the reader has to stop.
    pub(super) async fn sleep(&self, time: Duration) -> Result<()> {
        tokio::select! {
            () = tokio::time::sleep(time) => Ok(()),
            () = self.stopped() => Err(Error::Stopped),
        }
    }

    /// Position up to which everything is stored.
    pub(super) fn stored(&self) -> u64 {
        self.stored.load(Ordering::Acquire)
    }

    /// Notes that everything up to `lsn` is stored.
    pub(crate) fn set_stored(&self, lsn: u64) {
        self.stored.fetch_max(lsn, Ordering::AcqRel);
        self.wake_stream();
    }

    /// Lets the stream confirm a position without waiting for its next status update.
    pub(super) fn wake_stream(&self) {
        self.stored_changed.notify_one();
    }

    /// The last committed position of a change log, the tables that it had read by then, and its refills.
    pub(super) fn stored_loads(&self) -> MutexGuard<'_, Option<(u64, Loaded, Refills)>> {
        self.stored_loads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for [`Self::wake_stream`].
    pub(crate) async fn stored_changed(&self) {
        self.stored_changed.notified().await;
    }

    /// The latest timeline that the monitor has seen the server on, or 0.
    pub(super) fn timeline(&self) -> i64 {
        self.timeline.load(Ordering::Relaxed)
    }

    /// Notes that the server has reached a timeline.
    pub(super) fn set_timeline(&self, timeline: i64) {
        if self.timeline.fetch_max(timeline, Ordering::Relaxed) < timeline {
            self.wake_stream();
        }
    }

    /// The publication's last known content; `None` until the reader has set it up.
    pub(super) fn published(&self) -> Option<Published> {
        self.published.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Whether the reader has set the publication up.
    pub(super) fn is_published(&self) -> bool {
        self.published.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Records the publication's content.
    pub(crate) fn set_published(&self, published: Published) {
        *self.published.lock().unwrap_or_else(PoisonError::into_inner) = Some(published);
    }

    /// The OIDs of the publication's captured tables. `None` if the publication is not set up yet, or includes all
    /// tables.
    pub(crate) fn published_numbers(&self) -> Option<Arc<BTreeSet<u32>>> {
        let published = self.published.lock().unwrap_or_else(PoisonError::into_inner);
        published.as_ref().and_then(Published::numbers).cloned()
    }

    /// The publication's captured tables.
    pub(crate) fn members(&self) -> Arc<[Member]> {
        let published = self.published.lock().unwrap_or_else(PoisonError::into_inner);
        published.as_ref().map(|published| Arc::clone(&published.members)).unwrap_or_default()
    }

    /// Adds a delivery to the queue, and waits while the queue is full.
    pub(super) async fn push(&self, mut delivery: Delivery) -> Result<()> {
        while let Err(back) = self.queue.push(delivery) {
            delivery = back;
            tokio::select! {
                () = self.queue.emptied() => {}
                () = self.stopped() => return Err(Error::Stopped),
            }
        }
        Ok(())
    }
}
