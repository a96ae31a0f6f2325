//! The runtime that both coordinators share. It keeps their state in the partitions of an internal topic.
//!
//! A `Service` (groups or transactions) stores entities by name. The name's hash selects a partition, and the leader of
//! that partition coordinates the entity. The runtime
//! - loads a partition when this broker becomes its leader, and returns COORDINATOR_LOAD_IN_PROGRESS meanwhile
//!   (`loader`);
//! - unloads it when another broker leads: waiting requests fail with NOT_COORDINATOR, and earlier writes are not
//!   applied;
//! - makes the service's changes durable and then applies them, in log order (`writer`);
//! - calls the service when an entity's deadline passes (`timers`).
//!
//! Lock order: a partition's term, then the service's own locks, then its write queue. Writes are queued under their
//! entity's lock, so they reach the log in the order in which they were decided. No lock is held across an await.

mod loader;
mod log;
mod shard;
mod timers;
mod write;
mod writer;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use arc_swap::ArcSwap;
use levada_env::time::Duration;
use levada_env::{Env, Instant};
use levada_kafka_wire::DecodeError;
use levada_kafka_wire::records::{Batch, RecordError};
use tokio::sync::{Notify, watch};

pub(crate) use loader::{all_loaded, check, leadership_changed, leadership_renewed, loaded, run_loader};
pub use log::{CoordinatorLog, LogChunk, LogFault};
pub(crate) use shard::Shard;
pub(crate) use timers::{Timers, run_timers};
pub use write::TransactionalProducer;
pub(crate) use write::{EncodedRecord, Write};
pub(crate) use writer::enqueue;

/// A coordinator that runs on the [`Runtime`].
pub(crate) trait Service: Sized + Send + Sync + 'static {
    /// The in-memory state of one partition.
    type State: Default + Send + Sync;
    /// The state that accumulates while a partition is replayed.
    type Replayed: Default + Send;
    /// The error type of its requests.
    type Error: From<Fault> + Copy + Send;

    fn runtime(&self) -> &Runtime<Self>;

    /// Replays one batch. Unreadable records are logged and skipped.
    fn replay(partition: i32, batch: &Batch, replayed: &mut Self::Replayed);

    /// Installs a fully replayed partition.
    fn install(self: &Arc<Self>, shard: &Shard<Self>, replayed: Self::Replayed);

    /// Drops a partition's state and fails its waiting requests, because another broker now coordinates it.
    fn unload(self: &Arc<Self>, shard: &Shard<Self>);

    /// Called when an entity's deadline has passed.
    fn tick(self: &Arc<Self>, entity: &str, deadline: Instant);
}

/// Why the runtime cannot serve a request. All but [`Fault::Rejected`] are retriable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The log can't be written at the moment, or the coordinator stops.
    Unavailable,
    /// The records are larger than the topic allows.
    Rejected,
    /// Another broker coordinates the partition.
    NotCoordinator,
    /// The partition is still being read.
    Loading,
}

/// Why a record of the log cannot be replayed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplayError {
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

pub(crate) struct Runtime<S: Service> {
    /// The clock, randomness and disk.
    pub env: Env,
    pub log: Arc<dyn CoordinatorLog>,
    /// How long a request waits for its partition to load before it gets a retriable error.
    load_wait: Duration,
    /// One for each partition of the topic.
    shards: ArcSwap<Vec<Arc<Shard<S>>>>,
    /// Set once the topic is known to exist, which fixes its partition count.
    created: AtomicBool,
    /// The timers of this coordinator.
    pub timers: Timers,
    /// False once the coordinator stops.
    active: watch::Sender<bool>,
    /// Wakes the loader when there may be partitions to load.
    to_load: Notify,
}

impl<S: Service> Runtime<S> {
    /// Creates a runtime over `log`. `partitions` is the partition count to use if the topic does not exist yet.
    pub(crate) fn new(env: Env, log: Arc<dyn CoordinatorLog>, partitions: i32, load_wait: Duration) -> Self {
        let count = log.partition_count();
        Self {
            env,
            load_wait,
            shards: ArcSwap::from_pointee(shard::shards(count.unwrap_or(partitions))),
            created: AtomicBool::new(count.is_some()),
            timers: Timers::default(),
            active: watch::Sender::new(true),
            to_load: Notify::new(),
            log,
        }
    }

    /// All partitions, including those that other brokers lead.
    pub(crate) fn shards(&self) -> Arc<Vec<Arc<Shard<S>>>> {
        self.shards.load_full()
    }

    /// The partition of an entity. `hash` takes the entity's name and the partition count.
    pub(crate) fn shard_of(&self, entity: &str, hash: fn(&str, i32) -> i32) -> Arc<Shard<S>> {
        let shards = self.shards.load();
        Arc::clone(&shards[hash(entity, shards.len() as i32) as usize])
    }

    pub(crate) fn is_active(&self) -> bool {
        *self.active.borrow()
    }

    /// Changes to false when the coordinator stops.
    pub(crate) fn watch_active(&self) -> watch::Receiver<bool> {
        self.active.subscribe()
    }

    /// Ends the background tasks and rejects new requests. Queued writes still complete.
    pub(crate) fn stop(&self) {
        self.active.send_replace(false);
    }
}
