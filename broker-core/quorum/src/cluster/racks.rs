//! Racks (`broker.rack`): how well a set of brokers is spread over them, and what the loss of one would stop.
//!
//! A broker without a rack shares it with no other broker.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::TopicRules;
use crate::image::MetadataImage;

/// The rack of a broker. Earlier releases may have registered an empty one.
pub fn rack_of(image: &MetadataImage, broker: i32) -> Option<&str> {
    image.brokers.get(&broker)?.rack.as_deref().filter(|rack| !rack.is_empty())
}

/// The number of `others` that are on the rack of `broker`, not counting itself.
pub fn rack_mates(image: &MetadataImage, broker: i32, others: &[i32]) -> usize {
    let Some(rack) = rack_of(image, broker) else { return 0 };
    others.iter().filter(|other| **other != broker && rack_of(image, **other) == Some(rack)).count()
}

/// The racks of all registered brokers.
pub(super) fn racks(image: &MetadataImage) -> BTreeSet<&str> {
    image.brokers.keys().filter_map(|id| rack_of(image, *id)).collect()
}

/// Assigns the replicas of `count` new partitions. Their first replicas take turns from `brokers[start]` on. Each
/// further one goes to the rack with the fewest so far. `spare` brokers are used only if there are too few others.
pub(crate) fn assign(
    image: &MetadataImage,
    (brokers, spare): (&[i32], &[i32]),
    start: usize,
    count: usize,
    factor: usize,
) -> Vec<Vec<i32>> {
    // The first replicas are fixed, so all of them count before any other is placed.
    let mut held: BTreeMap<i32, usize> = BTreeMap::new();
    for id in brokers.iter().cycle().skip(start).take(count) {
        *held.entry(*id).or_default() += 1;
    }
    let mut replicas_of = |turn: usize| {
        let mut replicas = Vec::with_capacity(factor);
        for ring in [brokers, spare] {
            let in_turn = || ring.iter().copied().cycle().skip(turn % ring.len().max(1)).take(ring.len());
            if replicas.is_empty() {
                replicas.extend(in_turn().next());
            }
            while replicas.len() < factor {
                // Without racks, taking turns is balanced already.
                let load = |id: i32| rack_of(image, id).and(held.get(&id)).copied().unwrap_or(0);
                let free = in_turn().filter(|id| !replicas.contains(id));
                let Some(next) = free.min_by_key(|id| (rack_mates(image, *id, &replicas), load(*id))) else { break };
                replicas.push(next);
            }
        }
        for id in replicas.iter().skip(1) {
            *held.entry(*id).or_default() += 1;
        }
        replicas
    };
    (start..start + count).map(&mut replicas_of).collect()
}

/// Orders brokers so that neighbours are on different racks, and so are the leaders of consecutive partitions.
pub(crate) fn alternate(image: &MetadataImage, brokers: &[i32]) -> Vec<i32> {
    let place = |(at, id): (usize, &i32)| (rack_mates(image, *id, &brokers[..at]), rack_of(image, *id), *id);
    let places: BTreeSet<_> = brokers.iter().enumerate().map(place).collect();
    places.into_iter().map(|(.., id)| id).collect()
}

/// What would stop if all brokers of one rack failed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RackRisk {
    /// The rack.
    pub rack: String,
    /// Half of the voters or more are on it.
    pub stops_quorum: bool,
    /// By topic, the partitions that have all their replicas on it.
    pub offline: BTreeMap<String, Vec<i32>>,
    /// By topic, the partitions that would keep fewer replicas than `min.insync.replicas`.
    pub under_min_isr: BTreeMap<String, Vec<i32>>,
}

impl RackRisk {
    /// The number of partitions that would stop.
    pub fn partitions(&self) -> usize {
        self.offline.values().chain(self.under_min_isr.values()).map(Vec::len).sum()
    }
}

/// The risk of each rack, by the current assignment: replicas that a move adds do not count yet. A cluster on fewer
/// than two racks is not meant to survive the loss of one, and gets no entry.
pub fn rack_risks(image: &MetadataImage, rules: &dyn TopicRules, voters: &[i32]) -> Vec<RackRisk> {
    let racks = racks(image);
    if racks.len() < 2 {
        return Vec::new();
    }
    let new_risk = |rack: &str| {
        let lost = voters.iter().filter(|id| rack_of(image, **id) == Some(rack)).count();
        RackRisk { rack: rack.to_owned(), stops_quorum: lost > 0 && 2 * lost >= voters.len(), ..RackRisk::default() }
    };
    let mut risks: Vec<RackRisk> = racks.into_iter().map(new_risk).collect();
    for topic in image.topics() {
        let min_insync = rules.min_insync_replicas(image, topic);
        for (partition, index) in topic.partitions.iter().zip(0..) {
            for risk in &mut risks {
                let survives = |id: &&i32| !partition.adding.contains(id) && rack_of(image, **id) != Some(&risk.rack);
                let list = match partition.replicas.iter().filter(survives).count() {
                    0 => &mut risk.offline,
                    left if left < partition.min_insync(min_insync) => &mut risk.under_min_isr,
                    _ => continue,
                };
                list.entry(topic.name.to_string()).or_default().push(index);
            }
        }
    }
    risks
}
