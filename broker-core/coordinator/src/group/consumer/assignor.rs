//! The broker's assignors: pure functions from subscriptions to one set of partitions for each member.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use uuid::Uuid;

use super::partition::{Partition, partitions_of};

/// Equal subscriptions are balanced in one round. This bounds the work for unequal ones (invariant 9).
const BALANCING_ROUNDS: usize = 10;
/// How many of a member's topics are compared to choose the partition that moves.
const TOPICS_COMPARED: usize = 16;

/// The values of `group.remote.assignor`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Assignor {
    /// Gives the members equal numbers of partitions, and minimizes partition movement.
    Uniform,
    /// Gives each member one range of each topic: the same range in topics with the same size and subscribers.
    Range,
}

/// A member as an assignor sees it.
pub(super) struct Subscriber<'a> {
    /// The sort key for range assignment. For a static member this is the instance id, so that it keeps its range
    /// across a restart.
    pub name: &'a str,
    pub topics: BTreeSet<Uuid>,
    /// The member's last target.
    pub before: &'a BTreeSet<Partition>,
}

/// The number of partitions of each topic.
type Sizes = BTreeMap<Uuid, i32>;

impl Assignor {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// The targets, in the order of `members`.
    pub(super) fn assign(self, members: &[Subscriber<'_>], sizes: &Sizes) -> Vec<BTreeSet<Partition>> {
        let mut shares = vec![Share::default(); members.len()];
        match self {
            Self::Range => deal_ranges(members, sizes, &mut shares),
            Self::Uniform => {
                deal_uniformly(members, sizes, &mut shares);
                for _ in 0..BALANCING_ROUNDS {
                    if !balance(members, &mut shares) {
                        break;
                    }
                }
            }
        }
        let target =
            |share: Share| share.topics.into_iter().flat_map(|(id, indexes)| partitions_of(id, indexes)).collect();
        shares.into_iter().map(target).collect()
    }
}

/// The partitions assigned to one member so far.
#[derive(Clone, Default)]
struct Share {
    topics: BTreeMap<Uuid, Vec<i32>>,
    count: usize,
}

impl Share {
    fn add(&mut self, (topic, index): Partition) {
        self.topics.entry(topic).or_default().push(index);
        self.count += 1;
    }

    /// Removes a partition of one of the `wanted` topics. It prefers a topic with many partitions, so that each topic
    /// is spread evenly too.
    fn take(&mut self, wanted: &BTreeSet<Uuid>) -> Option<Partition> {
        let candidates = self.topics.iter_mut().filter(|(topic, _)| wanted.contains(*topic)).take(TOPICS_COMPARED);
        let (&topic, indexes) = candidates.max_by_key(|(_, indexes)| indexes.len())?;
        let index = indexes.pop()?;
        if indexes.is_empty() {
            self.topics.remove(&topic);
        }
        self.count -= 1;
        Some((topic, index))
    }
}

/// The positions of the members that subscribe to a topic.
fn subscribers(members: &[Subscriber<'_>], topic: Uuid) -> Vec<usize> {
    (0..members.len()).filter(|at| members[*at].topics.contains(&topic)).collect()
}

fn deal_ranges(members: &[Subscriber<'_>], sizes: &Sizes, shares: &mut [Share]) {
    for (&topic, &size) in sizes {
        let mut takers = subscribers(members, topic);
        takers.sort_by_key(|at| members[*at].name);
        let mut left = 0..size;
        for (served, at) in takers.iter().enumerate() {
            let count = left.len().div_ceil(takers.len() - served);
            left.by_ref().take(count).for_each(|index| shares[*at].add((topic, index)));
        }
    }
}

/// Keeps each partition with its previous owner, and gives each unassigned one to the subscriber with the fewest
/// partitions.
fn deal_uniformly(members: &[Subscriber<'_>], sizes: &Sizes, shares: &mut [Share]) {
    let mut kept = HashSet::new();
    for (member, share) in members.iter().zip(&mut *shares) {
        for &(topic, index) in member.before {
            let exists = sizes.get(&topic).is_some_and(|size| (0..*size).contains(&index));
            if exists && member.topics.contains(&topic) && kept.insert((topic, index)) {
                share.add((topic, index));
            }
        }
    }
    let mut topics: Vec<_> = sizes.iter().map(|(topic, size)| (*topic, *size, subscribers(members, *topic))).collect();
    // Topics with few subscribers leave little choice, so they go first.
    topics.sort_by_key(|(_, _, takers)| takers.len());
    for (topic, size, takers) in topics {
        let mut by_count: BTreeSet<_> = takers.into_iter().map(|at| (shares[at].count, at)).collect();
        for index in (0..size).filter(|index| !kept.contains(&(topic, *index))) {
            let Some((count, at)) = by_count.pop_first() else { break };
            shares[at].add((topic, index));
            by_count.insert((count + 1, at));
        }
    }
}

/// Moves partitions from the members with the most to members with at least two fewer. True if any moved.
fn balance(members: &[Subscriber<'_>], shares: &mut [Share]) -> bool {
    let mut by_count: BTreeSet<_> = shares.iter().enumerate().map(|(at, share)| (share.count, at)).collect();
    let mut moved = false;
    while let Some((highest, giver)) = by_count.pop_last() {
        let found = by_count
            .iter()
            .take_while(|(count, _)| count + 1 < highest)
            .find_map(|&(count, taker)| Some((count, taker, shares[giver].take(&members[taker].topics)?)));
        if let Some((count, taker, partition)) = found {
            shares[taker].add(partition);
            by_count.remove(&(count, taker));
            by_count.extend([(count + 1, taker), (highest - 1, giver)]);
            moved = true;
        }
    }
    moved
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    type Targets = Vec<BTreeSet<Partition>>;

    /// Bit `n` of a member's mask subscribes it to topic `n`.
    fn has(mask: u8, topic: u128) -> bool {
        (mask >> topic) & 1 == 1
    }

    fn assign(assignor: Assignor, sizes: &[i32], masks: &[u8], before: &[BTreeSet<Partition>]) -> Targets {
        let nothing = BTreeSet::new();
        let member = |(at, mask): (usize, &u8)| Subscriber {
            name: "",
            topics: (0..8).filter(|bit| has(*mask, *bit)).map(Uuid::from_u128).collect(),
            before: before.get(at).unwrap_or(&nothing),
        };
        let members: Vec<_> = masks.iter().enumerate().map(member).collect();
        assignor.assign(&members, &(0..).map(Uuid::from_u128).zip(sizes.iter().copied()).collect())
    }

    #[test]
    fn range_gives_a_member_the_same_partitions_of_equal_topics() {
        let targets = assign(Assignor::Range, &[5, 5], &[3, 3, 3], &[]);
        let indexes: Vec<Vec<i32>> = targets.iter().map(|target| target.iter().map(|p| p.1).collect()).collect();
        assert_eq!(indexes, [vec![0, 1, 0, 1], vec![2, 3, 2, 3], vec![4, 4]]);
    }

    proptest! {
        #[test]
        fn each_partition_goes_to_one_subscriber(sizes in vec(1..12i32, 4), old in vec(0..16u8, 0..6), masks in vec(0..16u8, 1..6)) {
            let before = assign(Assignor::Uniform, &[8; 4], &old, &[]);
            for assignor in [Assignor::Uniform, Assignor::Range] {
                let targets = assign(assignor, &sizes, &masks, &before);
                let wanted: i32 = (0..4usize).filter(|n| masks.iter().any(|mask| has(*mask, *n as u128))).map(|n| sizes[n]).sum();
                prop_assert_eq!(targets.iter().flatten().count(), wanted as usize);
                prop_assert_eq!(targets.iter().flatten().collect::<BTreeSet<_>>().len(), wanted as usize);
                for (target, mask) in targets.iter().zip(&masks) {
                    prop_assert!(target.iter().all(|(topic, _)| has(*mask, topic.as_u128())));
                }
            }
        }

        #[test]
        fn uniform_is_even_and_moves_partitions_only_to_a_new_member(sizes in vec(1..30i32, 1..5), count in 1..9usize) {
            let before = assign(Assignor::Uniform, &sizes, &vec![255; count], &[]);
            let after = assign(Assignor::Uniform, &sizes, &vec![255; count + 1], &before);
            let counts = || after.iter().map(BTreeSet::len);
            prop_assert!(counts().max().unwrap() - counts().min().unwrap() <= 1);
            prop_assert!(after.iter().zip(&before).all(|(after, before)| after.is_subset(before)));
        }
    }
}
