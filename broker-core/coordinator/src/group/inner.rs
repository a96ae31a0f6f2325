//! The coordinator's shared state, and the steps all requests are made of: find the group, lock it, let the machine decide, carry out what
//! it wants, set its timer.
//!
//! Lock order: a group's entry first, then its shard's map or write queue; never an entry under either. Writes are queued under the
//! entry's lock, which is what puts them into the log in the order they were decided.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use levada_env::Env;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Semaphore;

use super::entry::Entry;
use super::machine::{Group, GroupError, GroupOptions, Now, Output};
use super::offsets::GroupOffsets;
use super::options::{GroupCoordinatorOptions, ProtectedGroups, TopicLookup};
use super::partitioner::partition_for;
use super::records::encode_group;
use super::writes::PersistWrite;
use crate::runtime::{CoordinatorLog, Fault, Runtime, enqueue};

/// One partition of `__consumer_offsets`.
pub(super) type Shard = crate::runtime::Shard<Inner>;

/// See the module.
pub(super) struct Inner {
    pub env: Env,
    pub options: GroupCoordinatorOptions,
    pub machine_options: Arc<GroupOptions>,
    pub runtime: Runtime<Self>,
    pub topics: Arc<dyn TopicLookup>,
    pub protected: RwLock<Option<ProtectedGroups>>,
    pub write_budget: Arc<Semaphore>,
    group_count: AtomicUsize,
    /// Memory that the members of all groups take.
    member_bytes: AtomicUsize,
}

impl Inner {
    pub(super) fn new(
        env: Env,
        options: GroupCoordinatorOptions,
        log: Arc<dyn CoordinatorLog>,
        topics: Arc<dyn TopicLookup>,
    ) -> Self {
        Self {
            machine_options: Arc::new(options.groups.clone()),
            runtime: Runtime::new(env.clone(), log, options.partitions, options.load_wait),
            protected: RwLock::new(None),
            write_budget: Arc::new(Semaphore::new(options.max_pending_write_bytes)),
            group_count: AtomicUsize::new(0),
            member_bytes: AtomicUsize::new(0),
            env,
            options,
            topics,
        }
    }

    pub(super) fn now(&self) -> Now {
        Now { instant: self.env.clock.now(), wall_ms: self.env.clock.wall_ms() }
    }

    /// The partition that holds `group`.
    pub(crate) fn shard_of(&self, group: &str) -> Arc<Shard> {
        self.runtime.shard_of(group, partition_for)
    }

    /// The groups of a partition that are in memory.
    pub(crate) fn entries_of(&self, shard: i32) -> Vec<Arc<Mutex<Entry>>> {
        let shards = self.runtime.shards();
        usize::try_from(shard)
            .ok()
            .and_then(|index| shards.get(index))
            .map(|shard| shard.state.entries())
            .unwrap_or_default()
    }

    /// Looks at a group, or changes it in a way that wants nothing done and ends no deadline sooner. `None` if there is no such group.
    pub(super) fn look<R>(&self, group: &str, look: impl FnOnce(&mut Entry, Now) -> R) -> Option<R> {
        loop {
            let found = self.shard_of(group).state.find(group)?;
            let mut entry = found.lock();
            if !entry.removed {
                return Some(look(&mut entry, self.now()));
            }
        }
    }

    /// Passes on what [`Self::look`] or [`Self::step`] returned for a request. A group that has left the memory with its partition is not
    /// unknown: a consumer that hears so gives up its partitions, or resets its offsets.
    pub(crate) fn unless_moved<R>(&self, group: &str, found: Option<R>) -> Result<Option<R>, GroupError> {
        if found.is_some() || self.shard_of(group).is_loaded() { Ok(found) } else { Err(Fault::NotCoordinator.into()) }
    }

    /// Makes a step of a group that exists.
    pub(super) fn step<R>(
        self: &Arc<Self>,
        group: &str,
        step: impl FnOnce(&mut Entry, Now) -> (R, Vec<Output>),
    ) -> Option<R> {
        loop {
            let found = self.shard_of(group).state.find(group)?;
            let mut entry = found.lock();
            if !entry.removed {
                return Some(self.step_locked(&mut entry, step));
            }
        }
    }

    /// Makes a step of a group, which is made if it doesn't exist. An error if there are too many groups already.
    pub(crate) fn step_or_create<R>(
        self: &Arc<Self>,
        group: &str,
        limited: bool,
        step: impl FnOnce(&mut Entry, Now) -> (R, Vec<Output>),
    ) -> Result<R, GroupError> {
        loop {
            let found = self.find_or_create(group, limited)?;
            let mut entry = found.lock();
            if !entry.removed {
                return Ok(self.step_locked(&mut entry, step));
            }
        }
    }

    fn find_or_create(&self, group: &str, limited: bool) -> Result<Arc<Mutex<Entry>>, GroupError> {
        let shard = self.shard_of(group);
        let mut groups = shard.state.by_id.lock();
        if !shard.is_loaded() {
            // This broker has let go of the partition since the request was let in.
            return Err(Fault::NotCoordinator.into());
        }
        if let Some(found) = groups.get(group) {
            return Ok(Arc::clone(found));
        }
        if limited && self.group_count.load(Ordering::Relaxed) >= self.options.max_groups {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        self.group_count.fetch_add(1, Ordering::Relaxed);
        let blank = Group::new(group, Arc::clone(&self.machine_options));
        let entry = Arc::new(Mutex::new(Entry::new(blank.into(), GroupOffsets::default())));
        groups.insert(group.to_owned(), Arc::clone(&entry));
        Ok(entry)
    }

    fn step_locked<R>(
        self: &Arc<Self>,
        entry: &mut Entry,
        step: impl FnOnce(&mut Entry, Now) -> (R, Vec<Output>),
    ) -> R {
        let (result, outputs) = step(entry, self.now());
        self.carry_out(entry, outputs);
        self.write_changes(entry);
        self.count_members(entry);
        if entry.is_blank() {
            self.remove(entry);
        } else {
            self.rearm(entry);
        }
        result
    }

    fn count_members(&self, entry: &mut Entry) {
        let bytes = entry.group.member_bytes();
        let before = std::mem::replace(&mut entry.counted, bytes);
        self.member_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.member_bytes.fetch_sub(before, Ordering::Relaxed);
    }

    /// Memory that members may still take.
    pub(crate) fn member_room(&self) -> usize {
        self.options.max_member_bytes.saturating_sub(self.member_bytes.load(Ordering::Relaxed))
    }

    /// Does what the machine wants, in its order.
    pub(crate) fn carry_out(self: &Arc<Self>, entry: &mut Entry, outputs: Vec<Output>) {
        for output in outputs {
            match output {
                Output::Join(ticket, answer) => entry.answer_join(ticket, answer),
                Output::Sync(ticket, answer) => entry.answer_sync(ticket, answer),
                Output::Persist(token, snapshot) => match encode_group(entry.group.id(), Some(&snapshot)) {
                    Ok(record) => {
                        let write = PersistWrite::new(entry.group.id().to_owned(), token, record);
                        enqueue(self, &self.shard_of(entry.group.id()), Box::new(write));
                    }
                    Err(error) => {
                        tracing::warn!(group = entry.group.id(), %error, "the group cannot be encoded as a record");
                        let outputs = entry.group.persisted(token, Err(GroupError::RecordRefused), self.now());
                        self.carry_out(entry, outputs);
                    }
                },
            }
        }
    }

    /// Sets the timer for a deadline that is earlier than what it is set for. A later one is seen when the timer fires.
    pub(crate) fn rearm(&self, entry: &mut Entry) {
        if let Some(deadline) = entry.group.next_deadline()
            && entry.armed.is_none_or(|armed| deadline < armed)
        {
            entry.armed = Some(deadline);
            self.runtime.timers.arm(deadline, entry.group.id());
        }
    }

    /// Takes a group out of memory. What is in the log about it is the caller's business.
    pub(super) fn remove(&self, entry: &mut Entry) {
        entry.removed = true;
        self.member_bytes.fetch_sub(std::mem::take(&mut entry.counted), Ordering::Relaxed);
        if self.shard_of(entry.group.id()).state.by_id.lock().remove(entry.group.id()).is_some() {
            self.group_count.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Puts in a group that came from the log.
    pub(crate) fn insert_loaded(&self, mut entry: Entry) -> Arc<Mutex<Entry>> {
        self.count_members(&mut entry);
        let id = entry.group.id().to_owned();
        let entry = Arc::new(Mutex::new(entry));
        self.group_count.fetch_add(1, Ordering::Relaxed);
        self.shard_of(&id).state.by_id.lock().insert(id, Arc::clone(&entry));
        entry
    }
}
