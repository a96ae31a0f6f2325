//! The coordinator's shared state, and the step that every request runs: find the group, lock it, run the state
//! machine, apply its outputs and set its timer.
//!
//! Lock order: a group's entry first, then its shard's map or write queue. Never lock an entry while holding either.
//! Writes are queued under the entry's lock, so they reach the log in the order in which they were decided.

mod state_writes;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use levada_env::Env;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Semaphore;

use super::entry::Entry;
use super::journal::Written;
use super::machine::{Group, GroupError, Now, Output};
use super::offsets::GroupOffsets;
use super::options::{GroupCoordinatorOptions, GroupOptions, ProtectedGroups, TopicLookup};
use super::partitioner::partition_for;
use super::records::encode_group;
use crate::runtime::{CoordinatorLog, Fault, Runtime, enqueue, loaded};
use state_writes::{JournalWrite, PersistWrite};

/// One partition of `__consumer_offsets`.
pub(super) type Shard = crate::runtime::Shard<Inner>;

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

    /// Runs `access` under a group's lock. It may change the group, but must produce no outputs and move no deadline
    /// earlier. Returns `None` if the group does not exist.
    pub(super) fn with_entry<R>(&self, group: &str, access: impl FnOnce(&mut Entry, Now) -> R) -> Option<R> {
        loop {
            let found = self.shard_of(group).state.find(group)?;
            let mut entry = found.lock();
            if !entry.removed {
                return Some(access(&mut entry, self.now()));
            }
        }
    }

    /// Turns a missing group into NOT_COORDINATOR if its partition was unloaded. Reporting such a group as unknown
    /// would make a consumer give up its partitions or reset its offsets.
    pub(crate) fn unless_moved<R>(&self, group: &str, found: Option<R>) -> Result<Option<R>, GroupError> {
        if found.is_some() || self.shard_of(group).is_loaded() { Ok(found) } else { Err(Fault::NotCoordinator.into()) }
    }

    /// Runs a step on an existing group.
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

    /// Runs a step on a group, and creates the group if needed. Fails if `limited` is set and there are too many
    /// groups.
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
            // This broker unloaded the partition after the request was admitted.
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
        self.apply_outputs(entry, outputs);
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

    /// Memory still available to members.
    pub(crate) fn available_member_bytes(&self) -> usize {
        self.options.max_member_bytes.saturating_sub(self.member_bytes.load(Ordering::Relaxed))
    }

    /// Applies the state machine's outputs in order.
    pub(crate) fn apply_outputs(self: &Arc<Self>, entry: &mut Entry, outputs: Vec<Output>) {
        for output in outputs {
            match output {
                Output::Join(ticket, response) => entry.complete_join(ticket, response),
                Output::Sync(ticket, response) => entry.complete_sync(ticket, response),
                Output::Persist(token, snapshot) => match encode_group(entry.group.id(), Some(&snapshot)) {
                    Ok(record) => {
                        let write = PersistWrite::new(entry.group.id().to_owned(), token, record);
                        enqueue(self, &self.shard_of(entry.group.id()), Box::new(write));
                    }
                    Err(error) => {
                        tracing::warn!(group = entry.group.id(), %error, "the group cannot be encoded as a record");
                        let outputs = entry.group.persisted(token, Err(GroupError::RecordRejected), self.now());
                        self.apply_outputs(entry, outputs);
                    }
                },
            }
        }
    }

    /// Moves the timer to an earlier deadline. A later deadline is picked up when the timer fires.
    pub(crate) fn rearm(&self, entry: &mut Entry) {
        if let Some(deadline) = entry.group.next_deadline()
            && entry.armed.is_none_or(|armed| deadline < armed)
        {
            entry.armed = Some(deadline);
            self.runtime.timers.arm(deadline, entry.group.id());
        }
    }

    /// Removes a group from memory. The caller is responsible for its records in the log.
    pub(super) fn remove(&self, entry: &mut Entry) {
        entry.removed = true;
        self.member_bytes.fetch_sub(std::mem::take(&mut entry.counted), Ordering::Relaxed);
        if self.shard_of(entry.group.id()).state.by_id.lock().remove(entry.group.id()).is_some() {
            self.group_count.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Inserts a group that was loaded from the log.
    pub(crate) fn insert_loaded(&self, mut entry: Entry) -> Arc<Mutex<Entry>> {
        self.count_members(&mut entry);
        let id = entry.group.id().to_owned();
        let entry = Arc::new(Mutex::new(entry));
        self.group_count.fetch_add(1, Ordering::Relaxed);
        self.shard_of(&id).state.by_id.lock().insert(id, Arc::clone(&entry));
        entry
    }

    /// Waits briefly until the partition of `group` is loaded.
    pub(super) async fn ready(self: &Arc<Self>, group: &str) -> Result<(), GroupError> {
        if !self.runtime.is_active() {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        loaded(self, &self.shard_of(group)).await
    }

    /// Returns a handle that waits until all changes of the group so far are durable. A step calls this last.
    pub(super) fn written(&self, entry: &mut Entry) -> Written {
        self.note_changes(entry);
        entry.journal.subscribe()
    }

    /// Queues a write if the group needs one.
    fn write_changes(self: &Arc<Self>, entry: &mut Entry) {
        self.note_changes(entry);
        if entry.journal.schedule_write() {
            let id = entry.group.id();
            enqueue(self, &self.shard_of(id), Box::new(JournalWrite::new(id.to_owned())));
        }
    }

    fn note_changes(&self, entry: &mut Entry) {
        entry.journal.unwritten.extend(entry.group.finish_step(&*self.topics, self.now()));
    }
}
