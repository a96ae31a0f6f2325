//! Groups in and out of memory, as their partitions of `__consumer_offsets` come and go.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_env::Instant;
use levada_wire::records::Batch;
use levada_wire::records::control::{ControlType, EndTxnMarker};

use super::any_group::AnyGroup;
use super::consumer::{RecordKey, StoredGroup};
use super::entry::Entry;
use super::groups::{Groups, OpenTransactions};
use super::inner::{Inner, Shard};
use super::machine::{Group, GroupError, GroupSnapshot};
use super::offsets::GroupOffsets;
use super::records::{OffsetsRecord, decode};
use crate::runtime::{Fault, Runtime, Service, loaded};

/// Largest decompressed batch. The coordinator's own are far smaller; this bounds what a damaged one can take (invariant 9).
const MAX_BATCH_BYTES: usize = 64 << 20;

/// What the log says of a partition.
#[derive(Default)]
pub(super) struct Replayed {
    /// Groups by id, each with its last state and its offsets.
    groups: BTreeMap<String, ReplayedGroup>,
    transactions: OpenTransactions,
}

/// What the log says of one group.
#[derive(Default)]
struct ReplayedGroup {
    classic: Option<GroupSnapshot>,
    consumer: StoredGroup,
    offsets: GroupOffsets,
}

impl From<Fault> for GroupError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Unavailable => Self::CoordinatorNotAvailable,
            Fault::Refused => Self::RecordRefused,
            Fault::NotCoordinator => Self::NotCoordinator,
            Fault::Loading => Self::CoordinatorLoadInProgress,
        }
    }
}

impl Inner {
    /// Waits a moment for the partition of `group`.
    pub(super) async fn ready(self: &Arc<Self>, group: &str) -> Result<(), GroupError> {
        if !self.runtime.is_active() {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        loaded(self, &self.shard_of(group)).await
    }
}

impl Service for Inner {
    type State = Groups;
    type Replayed = Replayed;
    type Error = GroupError;

    fn runtime(&self) -> &Runtime<Self> {
        &self.runtime
    }

    fn replay(partition: i32, batch: &Batch, replayed: &mut Replayed) {
        replay_batch(partition, batch, replayed);
    }

    fn install(self: &Arc<Self>, shard: &Shard, replayed: Replayed) {
        *shard.state.transactions.lock() = replayed.transactions;
        install(self, shard.index, replayed.groups);
    }

    fn unload(self: &Arc<Self>, shard: &Shard) {
        for entry in shard.state.entries() {
            let mut entry = entry.lock();
            let outputs = entry.group.dismiss(GroupError::NotCoordinator, self.now());
            self.carry_out(&mut entry, outputs);
            self.remove(&mut entry);
        }
        shard.state.transactions.lock().clear();
    }

    fn tick(self: &Arc<Self>, group: &str, deadline: Instant) {
        self.step(group, |entry, now| {
            if entry.armed != Some(deadline) {
                return ((), Vec::new());
            }
            entry.armed = None;
            ((), entry.group.tick(now))
        });
    }
}

fn replay_batch(index: i32, batch: &Batch, replayed: &mut Replayed) {
    let header = &batch.header;
    if header.is_control() {
        if let Some(marker) = marker_of(batch) {
            let commits = marker.control_type == ControlType::Commit;
            for group in replayed.transactions.remove(&header.producer_id).unwrap_or_default() {
                if let Some(ReplayedGroup { offsets, .. }) = replayed.groups.get_mut(&group) {
                    offsets.end_transaction(header.producer_id, commits);
                }
            }
        }
        return;
    }
    let producer = header.is_transactional().then_some(header.producer_id);
    let records = match batch.records(MAX_BATCH_BYTES) {
        Ok(records) => records,
        Err(error) => {
            tracing::error!(partition = index, offset = batch.header.base_offset, %error, "unreadable batch skipped");
            return;
        }
    };
    for record in records {
        let decoded = record.map_err(|error| error.to_string()).and_then(|record| {
            let Some(key) = record.key else { return Ok(None) };
            if let Some((group, key)) = RecordKey::decode(key.clone()).map_err(|error| error.to_string())? {
                replayed.groups.entry(group).or_default().consumer.apply(key, record.value.as_deref());
                return Ok(None);
            }
            decode(key, record.value).map_err(|error| error.to_string())
        });
        match decoded {
            Ok(Some(record)) => replay_record(record, producer, replayed),
            Ok(None) => {}
            Err(error) => {
                tracing::error!(
                    partition = index,
                    offset = batch.header.base_offset,
                    error,
                    "unreadable record skipped"
                );
            }
        }
    }
}

/// The marker in a control batch.
fn marker_of(batch: &Batch) -> Option<EndTxnMarker> {
    let record = batch.records(MAX_BATCH_BYTES).ok()?.next()?.ok()?;
    EndTxnMarker::parse(&record.key?, record.value.as_deref()).ok()?
}

fn replay_record(record: OffsetsRecord, producer: Option<i64>, replayed: &mut Replayed) {
    let groups = &mut replayed.groups;
    match (record, producer) {
        (OffsetsRecord::Offset { group, topic, partition, value: Some(value) }, Some(producer_id)) => {
            replayed.transactions.entry(producer_id).or_default().insert(group.clone());
            groups.entry(group).or_default().offsets.apply_pending(producer_id, &topic, partition, value);
        }
        (OffsetsRecord::Offset { group, topic, partition, value }, _) => {
            groups.entry(group).or_default().offsets.apply(&topic, partition, value);
        }
        (OffsetsRecord::Group { group, value }, _) => groups.entry(group).or_default().classic = value,
    }
}

fn install(inner: &Arc<Inner>, index: i32, replayed: BTreeMap<String, ReplayedGroup>) {
    let now = inner.now();
    for (id, ReplayedGroup { classic, consumer, offsets }) in replayed {
        let own = inner.shard_of(&id);
        if let Some(found) = own.state.find(&id) {
            // The topic was given more partitions once, and the group has records in two of them. Those in its own are the newer ones.
            if own.index != index {
                continue;
            }
            inner.remove(&mut found.lock());
        }
        let options = Arc::clone(&inner.machine_options);
        let group: AnyGroup = match (classic, consumer.restore(&id, Arc::clone(&options), now)) {
            (Some(snapshot), _) => Group::restore(id, snapshot, options, now).into(),
            (None, Some(group)) => group.into(),
            (None, None) if offsets.is_empty() => continue,
            (None, None) => Group::new(id, options).into(),
        };
        let used = group.record_keys();
        let mut entry = Entry::new(group, offsets);
        // A crash in the middle of a large write leaves records that belong to nothing. The group's next step deletes them.
        entry.journal.unwritten.extend(consumer.into_keys().filter(|key| !used.contains(key)));
        let loaded = inner.insert_loaded(entry);
        let mut entry = loaded.lock();
        let outputs = entry.group.after_restore(now);
        inner.carry_out(&mut entry, outputs);
        inner.rearm(&mut entry);
    }
}
