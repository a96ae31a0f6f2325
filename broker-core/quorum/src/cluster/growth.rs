//! Topics whose replication factor nobody chose get more replicas as nodes join, and so do topics that a drain left with too few.

use super::TopicRules;
use super::balance::{Load, is_moving};
use super::reassignment::reassign;
use crate::image::{ConfigResource, MetadataImage, TopicImage};
use crate::record::MetadataRecord;

/// How many copies such a topic has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replication {
    /// Replicas of each partition, as far as there are nodes.
    pub factor: usize,
    /// Most partitions that grow at a time, so that copying does not crowd out the clients.
    pub at_once: usize,
}

impl Default for Replication {
    fn default() -> Self {
        Self { factor: 3, at_once: 32 }
    }
}

/// Records that begin to add replicas to partitions which have too few, on the brokers that hold the least, and on racks that
/// have none yet where there are such.
pub fn grow_replication(image: &MetadataImage, rules: &dyn TopicRules, policy: Replication) -> Vec<MetadataRecord> {
    let mut load = Load::of(image);
    let mut records = Vec::new();
    for topic in image.topics() {
        let wanted = if image.has_chosen_replication(topic.id) {
            image.factor_to_restore(topic.id)
        } else {
            Some(policy.factor)
        };
        let Some(factor) = wanted.map(|wanted| wanted.min(load.brokers())) else { continue };
        for (partition, index) in topic.partitions.iter().zip(0..) {
            if load.moving + records.len() >= policy.at_once {
                return records;
            }
            let small = partition.replicas.len() < factor && !is_moving(partition) && partition.leader != -1;
            if !small {
                continue;
            }
            let old = &partition.replicas;
            let target = load.choose(old, old.clone(), factor, rules.stays_in_place(topic));
            let Ok(moved) = reassign(image, rules, &topic.name, index, Some(&target)) else { continue };
            records.push(moved);
            if factor >= SAFE_FACTOR && index == 0 && !rules.has_chosen_min_insync(image, topic) {
                records.push(two_in_sync(topic));
            }
        }
    }
    records
}

/// With so many replicas one may be away, and what is acknowledged is still on two disks.
pub const SAFE_FACTOR: usize = 3;

/// The record that has a topic's records acknowledged only when two replicas have them.
fn two_in_sync(topic: &TopicImage) -> MetadataRecord {
    MetadataRecord::Config {
        resource: ConfigResource::Topic(topic.name.clone()),
        key: "min.insync.replicas".to_owned(),
        value: Some("2".to_owned()),
    }
}
