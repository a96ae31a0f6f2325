//! Key changes whose new row omits unchanged values. Pure.
//!
//! Debezium sends a key change (a "move") as a delete and an insert, often to different partitions. The values that the
//! insert omits must be taken from the old row as of its delete. The insert therefore waits until that delete is
//! buffered or committed. A commit that contains the delete but not the insert records the old row's location in its
//! snapshot summary. Values are never taken from just any row with the old key, because that may be an earlier version
//! or a later row.

use super::buffer::{Kind, Operation};
use crate::{assignment::Slot, row::MoveId};
use std::{
    collections::{BTreeMap, HashSet, VecDeque},
    time::Duration,
};
use xxhash_rust::xxh3::xxh3_64;

/// The summary entry.
pub(super) const SUMMARY_KEY: &str = "levada.moved-rows";
/// The maximum number of moved rows that one snapshot summary records.
pub(super) const MAX_NOTES: usize = 500;

/// The location of the last version of a moved row. Its file is live in the snapshot whose summary has this note.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Note {
    pub id: MoveId,
    file: u64,
    pub position: u32,
}

impl Note {
    pub(super) fn new(id: MoveId, path: &str, position: u32) -> Self {
        Self { id, file: xxh3_64(path.as_bytes()), position }
    }

    pub(super) fn is_in(&self, path: &str) -> bool {
        self.file == xxh3_64(path.as_bytes())
    }

    pub(super) fn format(notes: &[Self]) -> String {
        let notes = notes.iter().map(|note| format!("{:x}:{:x}:{:x}", note.id, note.file, note.position));
        notes.collect::<Vec<_>>().join(",")
    }

    pub(super) fn parse(text: &str) -> impl Iterator<Item = Self> {
        text.split(',').filter_map(|note| {
            let mut numbers = note.split(':').map(|number| u64::from_str_radix(number, 16).ok());
            let (id, file, position) = (numbers.next()??, numbers.next()??, numbers.next()??);
            Some(Self { id: MoveId::new(id)?, file, position: position.try_into().ok()? })
        })
    }
}

/// The id of the key change whose delete this operation waits for, if any.
pub(super) fn awaited(operation: &Operation) -> Option<MoveId> {
    operation.move_id.filter(|_| operation.kind == Kind::Upsert && operation.incomplete.is_some())
}

/// The key change ids of the buffered deletes.
pub(super) fn departing(operations: &[Operation]) -> HashSet<MoveId> {
    operations
        .iter()
        .filter(|operation| operation.kind == Kind::Delete)
        .filter_map(|operation| operation.move_id)
        .collect()
}

/// For each partition, finds the first insert that waits for one of the `missing` key changes, if it has been buffered
/// for at least `limit`.
pub(super) fn overdue(operations: &[Operation], missing: &HashSet<MoveId>, limit: Duration) -> Vec<MoveId> {
    let mut partitions = HashSet::new();
    let blocked = operations.iter().filter(|operation| awaited(operation).is_some_and(|id| missing.contains(&id)));
    let first = blocked.filter(|operation| partitions.insert(operation.slot));
    first.filter(|operation| operation.has_waited(limit)).filter_map(awaited).collect()
}

/// Moves each delete before the insert that waits for it, and keeps the order within each partition. Returns the number
/// of ready operations, which come first. Inserts whose key change is in `settled` do not wait for a delete.
pub(super) fn order(operations: &mut Vec<Operation>, mut settled: HashSet<MoveId>) -> usize {
    if operations.iter().all(|operation| awaited(operation).is_none()) {
        return operations.len();
    }
    let mut waiting = BTreeMap::<Slot, VecDeque<Operation>>::new();
    for operation in std::mem::take(operations) {
        waiting.entry(operation.slot).or_default().push_back(operation);
        loop {
            let before = settled.len();
            for queue in waiting.values_mut() {
                while let Some(ready) = queue.pop_front_if(|next| awaited(next).is_none_or(|id| settled.contains(&id)))
                {
                    settled.extend(ready.move_id.filter(|_| ready.kind == Kind::Delete));
                    operations.push(ready);
                }
            }
            if settled.len() == before {
                break;
            }
        }
        waiting.retain(|_, queue| !queue.is_empty());
    }
    let ready = operations.len();
    operations.extend(waiting.into_values().flatten());
    ready
}
