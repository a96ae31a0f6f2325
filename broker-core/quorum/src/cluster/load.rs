//! Computes the load of each broker, and chooses the replicas and the preferred leader of a partition by it.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::racks::rack_mates;
use super::{Standing, TopicRules, standing};
use crate::entities::PartitionImage;
use crate::image::{MetadataImage, TopicImage};

/// Partitions from this size on are balanced by their bytes.
pub const LARGE_PARTITION_BYTES: u64 = 64 << 20;

/// Partitions that are spread by themselves, so that many empty ones cannot stand in for a few busy ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    /// The topics of the broker and of the worker.
    Internal,
    Small,
    Large,
}

/// How a partition counts towards the load.
#[derive(Debug, Clone, Copy)]
pub(super) struct Weight {
    pub class: Class,
    /// The bytes of a large partition, and 1 for any other.
    pub amount: u64,
    /// Whether it keeps its preferred leader.
    pub stays_in_place: bool,
    /// Its topic, if that is a user's and has several partitions.
    topic: Option<Uuid>,
}

impl Weight {
    pub(super) fn of(rules: &dyn TopicRules, topic: &TopicImage, index: i32) -> Self {
        let stays_in_place = rules.stays_in_place(topic);
        if stays_in_place || topic.is_internal() {
            return Self { class: Class::Internal, amount: 1, stays_in_place, topic: None };
        }

        let bytes = rules.partition_bytes(topic, index);
        let (class, amount) = if bytes >= LARGE_PARTITION_BYTES { (Class::Large, bytes) } else { (Class::Small, 1) };
        Self { class, amount, stays_in_place, topic: (topic.partitions.len() > 1).then_some(topic.id) }
    }
}

/// A broker's part of a class or of a topic.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Share {
    /// Its replicas: their number or, in [`Class::Large`], their bytes.
    pub held: u64,
    /// The number of partitions that prefer it as their leader.
    pub first: u64,
}

/// The brokers that can take partitions: those that are active and not draining.
pub(super) fn available_brokers(image: &MetadataImage) -> impl Iterator<Item = i32> {
    let active = image.brokers.values().filter(|broker| standing(image, broker.id) == Standing::Full);
    active.filter(|broker| !broker.draining).map(|broker| broker.id)
}

/// The load of all brokers, as it will be once the current moves are complete.
#[derive(Debug)]
pub(super) struct Load<'a> {
    pub image: &'a MetadataImage,
    /// The [`available_brokers`].
    pub brokers: Vec<i32>,
    /// The number of partitions that are being reassigned or are gaining replicas.
    pub moving: usize,
    classes: BTreeMap<(Class, i32), Share>,
    topics: BTreeMap<(Uuid, i32), Share>,
}

impl<'a> Load<'a> {
    pub(super) fn of(image: &'a MetadataImage, rules: &dyn TopicRules) -> Self {
        let brokers = available_brokers(image).collect();
        let mut load = Self { image, brokers, moving: 0, classes: BTreeMap::new(), topics: BTreeMap::new() };

        for topic in image.topics() {
            for (partition, index) in topic.partitions.iter().zip(0..) {
                load.moving += usize::from(is_moving(partition));
                // Replicas that are being removed must not count, or too many would leave the broker and move back.
                load.count(Weight::of(rules, topic, index), &target_of(partition), u64::saturating_add);
            }
        }
        load
    }

    /// A broker's part of the partition's class.
    pub(super) fn of_class(&self, weight: Weight, broker: i32) -> Share {
        self.classes.get(&(weight.class, broker)).copied().unwrap_or_default()
    }

    /// A broker's part of the partition's topic. It is empty for a topic that needs no spreading.
    pub(super) fn of_topic(&self, weight: Weight, broker: i32) -> Share {
        weight.topic.and_then(|topic| self.topics.get(&(topic, broker))).copied().unwrap_or_default()
    }

    /// A broker that is not in `others`: the least loaded one on the racks with the fewest of them.
    pub(super) fn least(&self, weight: Weight, others: &[i32]) -> Option<i32> {
        let free = self.brokers.iter().copied().filter(|id| !others.contains(id));
        free.min_by_key(|&id| {
            (rack_mates(self.image, id, others), self.of_topic(weight, id).held, self.of_class(weight, id).held)
        })
    }

    /// Chooses the replicas that replace `old`: those that `stay`, plus others up to `count`. It also balances
    /// leadership: the broker that leads the least of the topic, and then of the class, comes first.
    pub(super) fn choose(&mut self, weight: Weight, old: &[i32], stay: Vec<i32>, count: usize) -> Vec<i32> {
        self.count(weight, old, u64::saturating_sub);

        let mut target = stay;
        while target.len() < count {
            let Some(next) = self.least(weight, &target) else { break };
            target.push(next);
        }

        let keeps_leader = weight.stays_in_place && target.first() == old.first();
        let candidates = target.iter().copied().enumerate().filter(|(_, id)| self.brokers.contains(id));
        let leader =
            candidates.min_by_key(|&(_, id)| (self.of_topic(weight, id).first, self.of_class(weight, id).first));
        if !keeps_leader && let Some((at, _)) = leader {
            target[..=at].rotate_right(1);
        }

        self.count(weight, &target, u64::saturating_add);
        target
    }

    fn count(&mut self, weight: Weight, replicas: &[i32], change: fn(u64, u64) -> u64) {
        for (at, &id) in replicas.iter().enumerate() {
            let apply = |share: &mut Share, amount: u64| {
                share.held = change(share.held, amount);
                share.first = change(share.first, u64::from(at == 0));
            };

            apply(self.classes.entry((weight.class, id)).or_default(), weight.amount);
            if let Some(topic) = weight.topic {
                apply(self.topics.entry((topic, id)).or_default(), 1);
            }
        }
    }
}

/// The replicas that the partition has once its move is complete.
pub(crate) fn target_of(partition: &PartitionImage) -> Vec<i32> {
    partition.replicas.iter().copied().filter(|id| !partition.removing.contains(id)).collect()
}

pub(super) fn is_moving(partition: &PartitionImage) -> bool {
    !partition.adding.is_empty() || !partition.removing.is_empty()
}
