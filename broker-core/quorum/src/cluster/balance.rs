//! Computes the load of each broker, and moves partitions to less loaded brokers.

use std::collections::BTreeMap;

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

    /// The least loaded broker that is not in `others`, preferably on a rack that none of them is on.
    fn least(&self, others: &[i32]) -> Option<i32> {
        let rack = |id: &i32| self.image.brokers.get(id).and_then(|broker| broker.rack.as_deref());
        let on_known_rack = |id: &i32| rack(id).is_some() && others.iter().any(|other| rack(other) == rack(id));
        let free = self.shares.iter().filter(|(id, _)| !others.contains(id));
        free.min_by_key(|(id, share)| (on_known_rack(id), share.held, **id)).map(|(id, _)| *id)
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
pub(super) fn target_of(partition: &PartitionImage) -> Vec<i32> {
    partition.replicas.iter().copied().filter(|id| !partition.removing.contains(id)).collect()
}

pub(super) fn is_moving(partition: &PartitionImage) -> bool {
    !partition.adding.is_empty() || !partition.removing.is_empty()
}

/// Records that start moving partitions from more loaded to less loaded brokers, especially new ones, with at most
/// `at_once` moves in progress. Only healthy partitions move.
pub fn balance(image: &MetadataImage, rules: &dyn TopicRules, at_once: usize) -> Vec<MetadataRecord> {
    let mut load = Load::of(image);
    let mut records = Vec::new();
    for topic in image.topics().filter(|topic| !rules.stays_in_place(topic)) {
        for (partition, index) in topic.partitions.iter().zip(0..) {
            if load.moving + records.len() >= at_once {
                return records;
            }
            let old = &partition.replicas;
            if is_moving(partition) || partition.leader == -1 || partition.isr.len() < old.len() {
                continue;
            }
            let fullest = old.iter().filter_map(|id| Some((load.held(*id)?, *id))).max();
            let Some((most, from)) = fullest else { continue };
            let stay: Vec<i32> = old.iter().copied().filter(|id| *id != from).collect();
            let to = load.least(&stay).filter(|to| load.held(*to).is_some_and(|least| least + 2 <= most));
            if to.is_none_or(|to| old.contains(&to)) {
                continue;
            }
            let target = load.choose(old, stay, old.len(), false);
            records.extend(reassign(image, rules, &topic.name, index, Some(&target)).ok());
        }
    }
    records
}
