//! Computes the load of each broker, and moves partitions to other racks and to less loaded brokers.

use std::collections::BTreeMap;

use super::racks::{rack_mates, racks};
use super::reassignment::reassign;
use super::{Standing, TopicRules, standing};
use crate::entities::PartitionImage;
use crate::image::MetadataImage;
use crate::record::MetadataRecord;

/// A broker's number of replicas, and of partitions that prefer it as their leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Share {
    held: usize,
    first: usize,
}

/// The load of the brokers that can take partitions: those that are active and not draining.
#[derive(Debug)]
pub(super) struct Load<'a> {
    image: &'a MetadataImage,
    shares: BTreeMap<i32, Share>,
    /// The number of partitions that are being reassigned or are gaining replicas.
    pub(super) moving: usize,
}

impl<'a> Load<'a> {
    pub(super) fn of(image: &'a MetadataImage) -> Self {
        let takes_more = |id: &&i32| {
            standing(image, **id) == Standing::Full && image.brokers.get(id).is_some_and(|broker| !broker.draining)
        };
        let shares = image.brokers.keys().filter(takes_more).map(|id| (*id, Share::default())).collect();
        let mut load = Self { image, shares, moving: 0 };
        for partition in image.topics().flat_map(|topic| &topic.partitions) {
            load.moving += usize::from(is_moving(partition));
            // Replicas that are being removed must not count, or too many would leave the broker and have to move back.
            load.count(&target_of(partition), 1);
        }
        load
    }

    /// The number of brokers that can take partitions.
    pub(super) fn brokers(&self) -> usize {
        self.shares.len()
    }

    fn held(&self, id: i32) -> Option<usize> {
        self.shares.get(&id).map(|share| share.held)
    }

    fn count(&mut self, replicas: &[i32], change: isize) {
        for (id, at) in replicas.iter().zip(0..) {
            if let Some(share) = self.shares.get_mut(id) {
                share.held = share.held.saturating_add_signed(change);
                share.first = share.first.saturating_add_signed(if at == 0 { change } else { 0 });
            }
        }
    }

    /// A broker that is not in `others`: the least loaded one on the racks with the fewest of them.
    fn least(&self, others: &[i32]) -> Option<i32> {
        let free = self.shares.iter().filter(|(id, _)| !others.contains(id));
        free.min_by_key(|(id, share)| (rack_mates(self.image, **id, others), share.held, **id)).map(|(id, _)| *id)
    }

    /// The most loaded of the `movable` replicas whose move to the best other broker is a `gain`.
    fn to_move(&self, replicas: &[i32], movable: &[i32], gain: impl Fn(i32, i32, &[i32]) -> bool) -> Option<i32> {
        let helps = |from: &i32| {
            let stay = without(replicas, *from);
            self.least(&stay).is_some_and(|to| to != *from && gain(*from, to, &stay))
        };
        movable.iter().copied().filter(helps).max_by_key(|id| (self.held(*id), *id))
    }

    /// A replica that shares its rack with more of the others than it would elsewhere.
    fn crowded(&self, replicas: &[i32], keeps_first: bool) -> Option<i32> {
        let is_crowded = |id: &i32| rack_mates(self.image, *id, replicas) > 0;
        let movable: Vec<i32> = replicas.iter().copied().skip(keeps_first.into()).filter(is_crowded).collect();
        self.to_move(replicas, &movable, |from, to, stay| {
            rack_mates(self.image, to, stay) < rack_mates(self.image, from, stay)
        })
    }

    /// A replica whose broker holds at least two more than another one that could take it. That one is never on a more
    /// crowded rack, because [`Self::least`] would then prefer the replica's own broker.
    fn overloaded(&self, replicas: &[i32]) -> Option<i32> {
        let fewest = self.shares.values().map(|share| share.held).min()?;
        let exceeds = |id: i32, other: usize| self.held(id).is_some_and(|held| other + 2 <= held);
        let movable: Vec<i32> = replicas.iter().copied().filter(|id| exceeds(*id, fewest)).collect();
        self.to_move(replicas, &movable, |from, to, _| self.held(to).is_some_and(|held| exceeds(from, held)))
    }

    /// Chooses the replicas that replace `old`: those that `stay`, plus others up to `count`. Unless `keeps_first` is
    /// true, it also balances leadership: the broker that is the preferred leader of the fewest partitions comes first.
    pub(super) fn choose(&mut self, old: &[i32], stay: Vec<i32>, count: usize, keeps_first: bool) -> Vec<i32> {
        self.count(old, -1);
        let mut target = stay;
        while target.len() < count {
            let Some(next) = self.least(&target) else { break };
            target.push(next);
        }
        let first_in = |id: &i32| self.shares.get(id).map_or(usize::MAX, |share| share.first);
        let fewest = target.iter().zip(0..).min_by_key(|(id, at)| (first_in(id), *at)).map(|(_, at)| at);
        let is_kept = keeps_first && target.first() == old.first();
        if let Some(at) = fewest.filter(|_| !is_kept) {
            target[..=at].rotate_right(1);
        }
        self.count(&target, 1);
        target
    }
}

/// The replicas that the partition has once its move is complete.
pub(crate) fn target_of(partition: &PartitionImage) -> Vec<i32> {
    partition.replicas.iter().copied().filter(|id| !partition.removing.contains(id)).collect()
}

pub(super) fn is_moving(partition: &PartitionImage) -> bool {
    !partition.adding.is_empty() || !partition.removing.is_empty()
}

fn without(replicas: &[i32], broker: i32) -> Vec<i32> {
    replicas.iter().copied().filter(|id| *id != broker).collect()
}

/// Why a replica moves.
#[derive(Debug, Clone, Copy)]
enum Goal {
    SpreadOverRacks,
    EvenLoad,
}

/// Records that start moving replicas, with at most `at_once` moves in progress: first to racks that have fewer replicas
/// of their partition, and then from more loaded to less loaded brokers, especially new ones. Only healthy partitions
/// move.
pub fn balance(image: &MetadataImage, rules: &dyn TopicRules, at_once: usize) -> Vec<MetadataRecord> {
    let spreading =
        if racks(image).is_empty() { Vec::new() } else { moves(image, rules, at_once, Goal::SpreadOverRacks) };
    if spreading.is_empty() { moves(image, rules, at_once, Goal::EvenLoad) } else { spreading }
}

fn moves(image: &MetadataImage, rules: &dyn TopicRules, at_once: usize, goal: Goal) -> Vec<MetadataRecord> {
    let mut load = Load::of(image);
    let mut records = Vec::new();
    for topic in image.topics() {
        let stays_in_place = rules.stays_in_place(topic);
        for (partition, index) in topic.partitions.iter().zip(0..) {
            if load.moving + records.len() >= at_once {
                return records;
            }
            let old = &partition.replicas;
            if is_moving(partition) || partition.leader == -1 || partition.isr.len() < old.len() {
                continue;
            }
            let from = match goal {
                Goal::SpreadOverRacks => load.crowded(old, stays_in_place),
                Goal::EvenLoad if stays_in_place => None,
                Goal::EvenLoad => load.overloaded(old),
            };
            let Some(from) = from else { continue };
            let target = load.choose(old, without(old, from), old.len(), stays_in_place);
            records.extend(reassign(image, rules, &topic.name, index, Some(&target)).ok());
        }
    }
    records
}
