//! Moves one member towards its target, so that no partition has two owners at any time.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::member::{CurrentAssignment, Member, MemberState};
use super::partition::Partition;

/// How many members hold each partition. The count exceeds one only after an upgrade from a classic group, or after a
/// crash in the middle of a write.
#[derive(Debug, Default)]
pub(super) struct Holders(HashMap<Partition, usize>);

impl Holders {
    pub(super) fn add(&mut self, assignment: &CurrentAssignment) {
        for partition in assignment.held() {
            *self.0.entry(*partition).or_default() += 1;
        }
    }

    pub(super) fn remove(&mut self, assignment: &CurrentAssignment) {
        for partition in assignment.held() {
            if let Some(count @ 2..) = self.0.remove(partition) {
                self.0.insert(*partition, count - 1);
            }
        }
    }

    pub(super) fn is_free(&self, partition: &Partition) -> bool {
        !self.0.contains_key(partition)
    }

    /// The number of held partitions.
    pub(super) fn count(&self) -> usize {
        self.0.len()
    }
}

pub(super) fn may_own_any(owned: Option<&BTreeSet<Partition>>, partitions: &BTreeMap<Partition, i32>) -> bool {
    partitions.keys().any(|partition| owned.is_none_or(|owned| owned.contains(partition)))
}

/// Computes the member's next assignment on the way to its target for `epoch`.
pub(super) fn next_assignment(
    member: &Member,
    epoch: i32,
    owned: Option<&BTreeSet<Partition>>,
    others: &Holders,
) -> CurrentAssignment {
    let current = &member.current;
    let (mut assigned, revoking): (BTreeMap<Partition, i32>, _) =
        current.assigned.iter().partition(|(partition, _)| member.target.contains(*partition));
    if may_own_any(owned, &revoking) {
        return CurrentAssignment { state: MemberState::UnrevokedPartitions, assigned, revoking, ..*current };
    }
    for partition in member.target.iter().filter(|partition| others.is_free(partition)) {
        assigned.entry(*partition).or_insert(epoch);
    }
    let is_whole = assigned.len() == member.target.len();
    CurrentAssignment {
        epoch,
        previous_epoch: if epoch == current.epoch { current.previous_epoch } else { current.epoch },
        state: if is_whole { MemberState::Stable } else { MemberState::UnreleasedPartitions },
        assigned,
        revoking: BTreeMap::new(),
    }
}
