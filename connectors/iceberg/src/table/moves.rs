//! Key changes whose new row omits unchanged values. Pure.
//!
//! Debezium sends a key change as a delete and an insert, often to different partitions. The omitted values are those that
//! the old row had at its delete. So the insert waits until that delete is in the buffer or committed, and a commit that has
//! the delete without the insert notes in its summary where the old row is. No value is guessed from a row with the old key,
//! which may be an earlier version or a later row.

use super::buffer::{Kind, Operation};
use crate::{assignment::Slot, row::MoveId};
use std::{
    collections::{BTreeMap, HashSet, VecDeque},
    time::Duration,
};
use xxhash_rust::xxh3::xxh3_64;

/// The summary entry.
pub(super) const SUMMARY_KEY: &str = "levada.moved-rows";
/// Rows that one summary notes.
pub(super) const MAX_NOTES: usize = 500;

/// Where the last version of a moved row is, in a file that is live in the snapshot with this note.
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

/// The move whose delete an operation needs.
pub(super) fn awaited(operation: &Operation) -> Option<MoveId> {
    operation.move_id.filter(|_| operation.kind == Kind::Upsert && operation.incomplete.is_some())
}

/// The moves of the buffered deletes.
pub(super) fn departing(operations: &[Operation]) -> HashSet<MoveId> {
    operations
        .iter()
        .filter(|operation| operation.kind == Kind::Delete)
        .filter_map(|operation| operation.move_id)
        .collect()
}

/// For each partition, the first insert that awaits one of the `missing` moves, if it has been buffered for `limit`.
pub(super) fn overdue(operations: &[Operation], missing: &HashSet<MoveId>, limit: Duration) -> Vec<MoveId> {
    let mut partitions = HashSet::new();
    let blocked = operations.iter().filter(|operation| awaited(operation).is_some_and(|id| missing.contains(&id)));
    let first = blocked.filter(|operation| partitions.insert(operation.slot));
    first.filter(|operation| operation.has_waited(limit)).filter_map(awaited).collect()
}

/// Puts each delete before the insert that awaits it, and keeps the order within each partition. Returns how many operations
/// are ready; the others follow them. The moves in `settled` need no delete.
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
