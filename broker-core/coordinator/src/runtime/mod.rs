//! What every coordinator needs: a topic of this cluster's own as its memory, a partition at a time.
//!
//! A [`Service`] (groups, transactions) keeps its entities by name; the name's hash gives the partition of the topic, and whoever leads that
//! partition has the say over the entity. The runtime
//! - loads a partition when this broker comes to lead it, and answers "loading" meanwhile ([`loader`]);
//! - lets go of it when another broker leads: who waits is sent away with "not the coordinator", and nothing decided before is applied;
//! - makes what the service decides durable first and has it applied then, in the order of the log ([`writer`]);
//! - calls the service when a deadline of an entity is over ([`timers`]).
//!
//! Lock order: a partition's term, then the service's own locks, then its write queue. Writes are queued under the lock of the entity they
//! were decided on, which is what puts them into the log in that order. No lock is held across a wait.

mod loader;
mod log;
mod shard;
mod timers;
mod writer;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use arc_swap::ArcSwap;
use levada_env::time::Duration;
use levada_env::{Env, Instant};
use levada_wire::records::Batch;
use tokio::sync::{Notify, watch};

pub(crate) use loader::keep_loading;
pub use loader::{all_loaded, check, leadership_changed, leadership_renewed, loaded};
pub use log::{CoordinatorLog, LogChunk, LogFault};
pub(crate) use shard::Shard;
pub(crate) use timers::{Timers, keep_time};
pub(crate) use writer::{EncodedRecord, enqueue};
pub use writer::{TransactionalProducer, Write};

/// A coordinator of one kind.
pub trait Service: Sized + Send + Sync + 'static {
    /// What it has in memory of one partition.
    type State: Default + Send + Sync;
    /// What the log of one partition says, while it is read.
    type Replayed: Default + Send;
    /// What its requests fail with.
    type Error: From<Fault> + Copy + Send;

    /// The runtime that this service keeps.
    fn runtime(&self) -> &Runtime<Self>;

    /// Takes in a batch of the log. What is unreadable in it is logged and left out.
    fn replay(partition: i32, batch: &Batch, replayed: &mut Self::Replayed);

    /// Puts a whole partition into memory.
    fn install(self: &Arc<Self>, shard: &Shard<Self>, replayed: Self::Replayed);

    /// Another broker has the say over the partition: everything of it leaves the memory, and who waits for an answer is told.
    fn unload(self: &Arc<Self>, shard: &Shard<Self>);

    /// The deadline that was set for an entity is over.
    fn tick(self: &Arc<Self>, entity: &str, deadline: Instant);
}

/// Why the runtime can't do what a request needs. The client tries again after each but [`Fault::Refused`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The log can't be written at the moment, or the coordinator stops.
    Unavailable,
    /// What is to be written is larger than the topic allows.
    Refused,
    /// Another broker has the say.
    NotCoordinator,
    /// The partition is still being read.
    Loading,
}

/// See the module.
pub struct Runtime<S: Service> {
    /// The clock, randomness and disk.
    pub env: Env,
    log: Arc<dyn CoordinatorLog>,
    /// How long a request waits for its partition to be loaded before it is told to come again.
    load_wait: Duration,
    /// One for each partition of the topic.
    shards: ArcSwap<Vec<Arc<Shard<S>>>>,
    /// Set once the topic is known to exist, and with it the number of its partitions.
    created: AtomicBool,
    /// The timers of this coordinator.
    pub timers: Timers,
    /// False once the coordinator stops.
    active: watch::Sender<bool>,
    /// There may be something to load.
    to_load: Notify,
}

impl<S: Service> Runtime<S> {
    /// A runtime over `log`. `partitions` is the number for a topic that is still to be made.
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

    /// All partitions, those of other brokers too.
    pub(crate) fn shards(&self) -> Arc<Vec<Arc<Shard<S>>>> {
        self.shards.load_full()
    }

    /// The partition of an entity, by `hash` of its name and their number.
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

    /// Ends the background tasks, and refuses new requests. Writes that are decided go on to their end.
    pub(crate) fn stop(&self) {
        self.active.send_replace(false);
    }
}
