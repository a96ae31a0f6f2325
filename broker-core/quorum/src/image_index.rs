//! What an image derives from its records, so that a change need not scan all topics.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::entities::{ConfigResource, PartitionImage};
use super::shared_map::SharedMap;

/// How many partitions are assigned to a broker. Both the old and the new replicas of a running move count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BrokerLoad {
    /// Its replicas.
    pub replicas: usize,
    /// The partitions that prefer it as their leader.
    pub preferred_leaders: usize,
}

/// Counts over all partitions of an image.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct PartitionCounts {
    pub total: usize,
    pub by_broker: BTreeMap<i32, BrokerLoad>,
    /// The number of partitions without a leader, for each topic that has any.
    pub leaderless: SharedMap<Uuid, usize>,
}

impl PartitionCounts {
    /// Counts a partition that is added (`change` is 1) or removed (-1).
    pub(super) fn count(&mut self, topic: Uuid, partition: &PartitionImage, change: isize) {
        self.total = self.total.saturating_add_signed(change);
        for (position, broker) in partition.replicas.iter().enumerate() {
            let load = self.by_broker.entry(*broker).or_default();
            load.replicas = load.replicas.saturating_add_signed(change);
            if position == 0 {
                load.preferred_leaders = load.preferred_leaders.saturating_add_signed(change);
            }
            if load.replicas == 0 {
                self.by_broker.remove(broker);
            }
        }
        if partition.leader == -1 {
            match self.leaderless.get(&topic).copied().unwrap_or(0).saturating_add_signed(change) {
                0 => self.leaderless.remove_cow(&topic),
                count => self.leaderless.insert_cow(topic, count),
            };
        }
    }
}

/// What may differ between an image and the one that it was made from.
#[derive(Debug, Clone, Default)]
pub(super) struct Delta {
    /// The offset of the earlier image. `None` if anything may differ.
    since: Option<i64>,
    pub topics: BTreeSet<Uuid>,
    pub configs: BTreeSet<ConfigResource>,
}

impl Delta {
    pub(super) fn starting_at(offset: i64) -> Self {
        Self { since: Some(offset), ..Self::default() }
    }

    /// This delta, if it lists everything that has changed since `offset`.
    pub(super) fn since(&self, offset: i64) -> Option<&Self> {
        (self.since == Some(offset)).then_some(self)
    }

    pub(super) fn note_topic(&mut self, id: Uuid) {
        if self.since.is_some() {
            self.topics.insert(id);
        }
    }

    pub(super) fn note_config(&mut self, resource: &ConfigResource) {
        if self.since.is_some() {
            self.configs.insert(resource.clone());
        }
    }
}

/// Images with the same content are equal, however they were made.
impl PartialEq for Delta {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
