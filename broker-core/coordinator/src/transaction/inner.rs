//! The coordinator's shared state, and the step that all requests are made of: find the transactional id, lock it, let the machine decide,
//! write what changes, answer when that is durable.
//!
//! Lock order: an id's entry first, then its shard's map or write queue.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use levada_env::time::{Duration, timeout};
use levada_env::{Env, Instant};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::TransactionError;
use super::machine::{Step, Transaction, TransactionState};
use super::markers::MarkerWriter;
use super::options::TransactionOptions;
use super::records::encode;
use super::transition::TransitionWrite;
use crate::group::partition_for;
use crate::runtime::{CoordinatorLog, Runtime, enqueue, loaded};
use levada_broker_quorum::ProducerIdAllocator;

/// One partition of `__transaction_state`.
pub(super) type Shard = crate::runtime::Shard<Inner>;

/// The transactional ids of one partition in memory.
#[derive(Default)]
pub(super) struct Ids(pub Mutex<HashMap<String, Arc<Mutex<Entry>>>>);

impl Ids {
    pub(super) fn find(&self, id: &str) -> Option<Arc<Mutex<Entry>>> {
        self.0.lock().get(id).cloned()
    }

    pub(super) fn entries(&self) -> Vec<Arc<Mutex<Entry>>> {
        self.0.lock().values().cloned().collect()
    }
}

/// A transactional id in memory.
pub(super) struct Entry {
    pub id: String,
    /// What is durable.
    pub transaction: Transaction,
    /// The successor of an ending `transaction` whose markers are all written. It follows from the log and the markers, so the next
    /// change may start from it before it is durable.
    pub completed: Option<Transaction>,
    /// A change is on its way to the log: nothing else is decided before it ends.
    pub is_writing: bool,
    /// When the coordinator aborts the open transaction.
    pub deadline: Option<Instant>,
    /// The time the timer is set for, if it is.
    pub armed: Option<Instant>,
    /// Taken out of the map: whoever still holds it must look again.
    pub is_removed: bool,
    /// Told of each change.
    pub changes: watch::Sender<()>,
}

impl Entry {
    pub(super) fn new(id: &str, transaction: Transaction) -> Self {
        Self {
            id: id.to_owned(),
            transaction,
            completed: None,
            is_writing: false,
            deadline: None,
            armed: None,
            is_removed: false,
            changes: watch::Sender::new(()),
        }
    }

    /// The state that requests see.
    pub(super) fn current(&self) -> &Transaction {
        self.completed.as_ref().unwrap_or(&self.transaction)
    }
}

/// See the module.
pub(super) struct Inner {
    pub options: TransactionOptions,
    pub runtime: Runtime<Self>,
    pub producer_ids: Arc<ProducerIdAllocator>,
    pub markers: Arc<dyn MarkerWriter>,
    count: AtomicUsize,
}

/// What to wait for before an id is looked at again.
enum Outcome<T> {
    Done(T),
    Written(oneshot::Receiver<Result<(), TransactionError>>, T),
    Busy(watch::Receiver<()>),
}

impl Inner {
    pub(super) fn new(
        env: Env,
        options: TransactionOptions,
        log: Arc<dyn CoordinatorLog>,
        producer_ids: Arc<ProducerIdAllocator>,
        markers: Arc<dyn MarkerWriter>,
    ) -> Self {
        let runtime = Runtime::new(env, log, options.partitions, options.load_wait);
        Self { options, runtime, producer_ids, markers, count: AtomicUsize::new(0) }
    }

    pub(super) fn wall_ms(&self) -> i64 {
        self.runtime.env.clock.wall_ms()
    }

    pub(super) fn now(&self) -> Instant {
        self.runtime.env.clock.now()
    }

    /// The partition that holds a transactional id.
    pub(crate) fn shard_of(&self, id: &str) -> Arc<Shard> {
        self.runtime.shard_of(id, partition_for)
    }

    /// Waits a moment for the partition of a transactional id.
    pub(super) async fn ready(self: &Arc<Self>, id: &str) -> Result<(), TransactionError> {
        if !self.runtime.is_active() {
            return Err(TransactionError::Unavailable);
        }
        loaded(self, &self.shard_of(id)).await
    }

    /// Looks at a transactional id. `None` if there is no such.
    pub(super) fn look<R>(&self, id: &str, look: impl FnOnce(&mut Entry) -> R) -> Option<R> {
        loop {
            let found = self.shard_of(id).state.find(id)?;
            let mut entry = found.lock();
            if !entry.is_removed {
                return Some(look(&mut entry));
            }
        }
    }

    /// Whether a transactional id exists. One that has left the memory with its partition is not unknown: a producer that hears so
    /// gives up for good.
    pub(super) fn exists(&self, id: &str) -> Result<bool, TransactionError> {
        let shard = self.shard_of(id);
        let ids = shard.state.0.lock();
        if shard.is_loaded() { Ok(ids.contains_key(id)) } else { Err(TransactionError::NotCoordinator) }
    }

    /// Has `decide` look at a transactional id that nobody else changes, and answers when what it decides is durable. Where something is
    /// under way this waits for a while. `missing` makes the id where there is none.
    pub(super) async fn change<T>(
        self: &Arc<Self>,
        id: &str,
        missing: impl Fn() -> Result<Transaction, TransactionError>,
        decide: impl Fn(&Transaction, i64) -> Result<Step<T>, TransactionError>,
    ) -> Result<T, TransactionError> {
        self.ready(id).await?;
        let give_up = self.now() + self.options.patience;
        loop {
            if !self.exists(id)? {
                self.insert_new(id, missing()?)?;
            }
            let outcome = self.look(id, |entry| self.decide(entry, &decide));
            match outcome.unwrap_or(Err(TransactionError::NotCoordinator))? {
                Outcome::Done(answer) => return Ok(answer),
                Outcome::Written(done, answer) => {
                    done.await.unwrap_or(Err(TransactionError::Unavailable))?;
                    return Ok(answer);
                }
                Outcome::Busy(mut changes) => {
                    let left = give_up.saturating_duration_since(self.now());
                    if timeout(left, changes.changed()).await.is_err() || left == Duration::ZERO {
                        return Err(TransactionError::Concurrent);
                    }
                }
            }
        }
    }

    fn decide<T>(
        self: &Arc<Self>,
        entry: &mut Entry,
        decide: &impl Fn(&Transaction, i64) -> Result<Step<T>, TransactionError>,
    ) -> Result<Outcome<T>, TransactionError> {
        let busy = Err(TransactionError::Concurrent);
        let decided = if entry.is_writing { busy } else { decide(entry.current(), self.wall_ms()) };
        match decided {
            Ok(Step::Answer(answer)) => Ok(Outcome::Done(answer)),
            Ok(Step::Write(next, answer)) => {
                let (reply, done) = oneshot::channel();
                self.write(entry, Some(next), Some(reply))?;
                Ok(Outcome::Written(done, answer))
            }
            Err(TransactionError::Concurrent) => Ok(Outcome::Busy(entry.changes.subscribe())),
            Err(error) => Err(error),
        }
    }

    /// Has a new state written, or the id removed. Only where nothing is being written for it.
    pub(super) fn write(
        self: &Arc<Self>,
        entry: &mut Entry,
        next: Option<Transaction>,
        reply: Option<oneshot::Sender<Result<(), TransactionError>>>,
    ) -> Result<(), TransactionError> {
        assert!(!entry.is_writing, "invariant 6: two decisions about {} at once", entry.id);
        let record = encode(&entry.id, next.as_ref()).map_err(|_| TransactionError::RecordRefused)?;
        entry.is_writing = true;
        let write = TransitionWrite { id: entry.id.clone(), next, record, reply };
        enqueue(self, &self.shard_of(&entry.id), Box::new(write));
        Ok(())
    }

    fn insert_new(&self, id: &str, transaction: Transaction) -> Result<(), TransactionError> {
        if self.count.load(Ordering::Relaxed) >= self.options.max_ids {
            return Err(TransactionError::Unavailable);
        }
        let shard = self.shard_of(id);
        let mut ids = shard.state.0.lock();
        if !shard.is_loaded() {
            return Err(TransactionError::NotCoordinator);
        }
        if !ids.contains_key(id) {
            self.count.fetch_add(1, Ordering::Relaxed);
            ids.insert(id.to_owned(), Arc::new(Mutex::new(Entry::new(id, transaction))));
        }
        Ok(())
    }

    /// Puts in an id that came from the log.
    pub(crate) fn insert_loaded(self: &Arc<Self>, shard: &Shard, id: &str, transaction: Transaction) {
        let entry = Arc::new(Mutex::new(Entry::new(id, transaction)));
        if shard.state.0.lock().insert(id.to_owned(), entry.clone()).is_none() {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
        self.follow_up(&mut entry.lock());
    }

    /// Takes an id out of memory. What is in the log about it is the caller's business.
    pub(super) fn remove(&self, entry: &mut Entry) {
        entry.is_removed = true;
        entry.changes.send_replace(());
        if self.shard_of(&entry.id).state.0.lock().remove(&entry.id).is_some() {
            self.count.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Sees to what a durable state asks for: the timer of an open transaction, the markers of one that is decided.
    pub(crate) fn follow_up(self: &Arc<Self>, entry: &mut Entry) {
        self.rearm(entry);
        if entry.transaction.state.is_ending() {
            // Not the newest metadata's epoch: with that, a deposed coordinator's markers would pass for its successor's.
            let epoch = self.shard_of(&entry.id).leader_epoch();
            tokio::spawn(super::markers::finish(self.clone(), entry.id.clone(), entry.transaction.clone(), epoch));
        }
    }

    /// Sets the timer of an open transaction.
    pub(crate) fn rearm(&self, entry: &mut Entry) {
        let transaction = &entry.transaction;
        if transaction.state != TransactionState::Ongoing {
            entry.deadline = None;
            return;
        }
        let deadline = *entry.deadline.get_or_insert_with(|| {
            let passed = self.wall_ms().saturating_sub(transaction.started_ms).max(0);
            let left = i64::from(transaction.timeout_ms).saturating_sub(passed).max(0);
            self.now() + Duration::from_millis(left as u64)
        });
        if entry.armed != Some(deadline) {
            entry.armed = Some(deadline);
            self.runtime.timers.arm(deadline, &entry.id);
        }
    }
}
