//! Moves partitions off a broker that is being drained.

use super::TopicRules;
use super::load::{Load, Weight, is_moving, target_of};
use super::reassignment::reassign;
use crate::image::MetadataImage;
use crate::record::MetadataRecord;

/// No such broker.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("node {0} does not exist")]
pub struct UnknownBroker(i32);

/// The record that starts or stops draining a broker.
pub fn drain_broker(image: &MetadataImage, id: i32, drain: bool) -> Result<Vec<MetadataRecord>, UnknownBroker> {
    let broker = image.brokers.get(&id).ok_or(UnknownBroker(id))?;
    Ok(if broker.draining == drain { Vec::new() } else { vec![MetadataRecord::DrainBroker { broker_id: id, drain }] })
}

/// Records that start moving partitions off draining brokers, with at most `at_once` moves in progress. If no other
/// broker can take a replica, the partition has one replica fewer until another broker joins. If such a broker is only
/// offline, the drain waits for it.
pub fn drain(image: &MetadataImage, rules: &dyn TopicRules, at_once: usize) -> Vec<MetadataRecord> {
    let leaving = |id: &i32| image.brokers.get(id).is_some_and(|broker| broker.draining);
    if !image.brokers.keys().any(&leaving) {
        return Vec::new();
    }
    let cancelled = cancel_moves_to(image, rules, leaving);
    if !cancelled.is_empty() {
        return cancelled;
    }
    let remaining = image.brokers.keys().filter(|id| !leaving(id)).count();
    let mut load = Load::of(image, rules);
    let mut records = Vec::new();
    for topic in image.topics() {
        for (partition, index) in topic.partitions.iter().zip(0..) {
            if load.moving >= at_once {
                return records;
            }
            if is_moving(partition) || !partition.replicas.iter().any(&leaving) {
                continue;
            }
            let old = &partition.replicas;
            let stay = old.iter().copied().filter(|id| !leaving(id)).collect();
            let target = load.choose(Weight::of(rules, topic, index), old, stay, old.len());
            // The last broker keeps its replicas.
            if !target.is_empty() && target.len() >= old.len().min(remaining) {
                if let Ok(moved) = reassign(image, rules, &topic.name, index, Some(&target)) {
                    records.push(moved);
                    load.moving += 1;
                }

                let is_unrecorded =
                    image.has_chosen_replication(topic.id) && image.factor_to_restore(topic.id).is_none();
                if target.len() < old.len() && is_unrecorded {
                    let restore_to = i16::try_from(old.len()).ok();
                    records.push(MetadataRecord::ChosenReplication { topic_id: topic.id, restore_to });
                }
            }
        }
    }
    records
}

/// Records that cancel the reassignments that wait for a draining broker to join the ISR. That broker may be dead, and
/// then they would never complete.
fn cancel_moves_to(
    image: &MetadataImage,
    rules: &dyn TopicRules,
    leaving: impl Fn(&i32) -> bool,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for topic in image.topics() {
        for (partition, index) in topic.partitions.iter().zip(0..).filter(|(partition, _)| is_moving(partition)) {
            let awaited = if partition.adding.is_empty() { target_of(partition) } else { partition.adding.clone() };
            if awaited.iter().any(&leaving) {
                records.extend(reassign(image, rules, &topic.name, index, None).ok());
            }
        }
    }
    records
}
