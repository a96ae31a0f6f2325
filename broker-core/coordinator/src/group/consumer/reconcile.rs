//! Moves one member towards its target, so that no partition has two owners at any time.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::member::{CurrentAssignment, Member, MemberState, Partition};
use super::{ConsumerGroup, RecordKey};
use crate::group::machine::Now;

/// How many members hold each partition. Only an assignment taken over from a classic group, or a write that a crash cut, makes it two.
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

impl ConsumerGroup {
    /// Makes the member's next step. `owned` is what the member says it owns, if it says so. True if its assigned partitions changed.
    pub(super) fn reconcile(&mut self, id: &str, owned: Option<&BTreeSet<Partition>>, now: Now) -> bool {
        let Some(member) = self.members.get_mut(id) else { return false };
        let stays = match member.current.state {
            MemberState::Stable => member.current.epoch == self.assignment_epoch,
            MemberState::UnrevokedPartitions => may_own_any(owned, &member.current.revoking),
            MemberState::UnreleasedPartitions => false,
        };
        if stays {
            return false;
        }
        self.holders.remove(&member.current);
        let next = next_assignment(member, self.assignment_epoch, owned, &self.holders);
        self.holders.add(&next);
        let differs = next.assigned != member.current.assigned;
        if next != member.current {
            member.rebalance_deadline =
                (!next.revoking.is_empty()).then(|| now.instant + member.metadata.rebalance_timeout);
            member.current = next;
            self.changed.insert(RecordKey::Current(id.to_owned()));
        }
        differs
    }
}

fn may_own_any(owned: Option<&BTreeSet<Partition>>, partitions: &BTreeMap<Partition, i32>) -> bool {
    partitions.keys().any(|partition| owned.is_none_or(|owned| owned.contains(partition)))
}

fn next_assignment(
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
