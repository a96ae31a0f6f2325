//! Elects the leader of a leaderless partition by comparing the logs of its replicas.
//!
//! The metadata lists the *candidates*, which should have every committed record: the ISR and the eligible replicas.
//! But a restarted broker may no longer have those records: it may run on a backup or a VM snapshot, or may have lost
//! its page cache. So the candidate with the highest (last epoch, end offset) is elected, unless another replica
//! provably has more (invariant 1).

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::elections::ElectionError;
use super::reassignment::complete;
use super::{Standing, TopicRules, standing};
use crate::entities::PartitionImage;
use crate::image::{MetadataImage, TopicImage};
use crate::record::MetadataRecord;

/// The end of a replica's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    /// Leader epoch of the last record; -1 if there is no record or the epoch is unknown.
    pub last_epoch: i32,
    /// The log end offset.
    pub end_offset: i64,
    /// The records below this offset are known to be committed.
    pub high_watermark: i64,
    /// False if records below the end are missing, damaged or unreadable.
    pub is_complete: bool,
}

impl LogPosition {
    /// The position of a replica without a log.
    pub const EMPTY: Self = Self { last_epoch: -1, end_offset: 0, high_watermark: 0, is_complete: true };

    /// Whether this log proves that `other` lacks committed records. A log that ends in an earlier epoch than `other`
    /// proves nothing, because an unclean election may have discarded its records.
    fn proves_loss_in(&self, other: &Self) -> bool {
        self.high_watermark > other.end_offset && (self.last_epoch == -1 || self.last_epoch >= other.last_epoch)
    }

    /// Whether this log may lead in place of `other`. A later epoch alone is not enough: it may be the uncommitted tail of a deposed leader.
    fn supersedes(&self, other: &Self) -> bool {
        let is_same_history = other.end_offset == 0 || (self.last_epoch >= 0 && self.last_epoch == other.last_epoch);
        let has_more = (self.end_offset, self.is_complete) > (other.end_offset, other.is_complete);
        (self.is_complete || !other.is_complete) && (self.proves_loss_in(other) || (is_same_history && has_more))
    }
}

/// What a broker reports about its replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaReport {
    /// Its log.
    pub position: LogPosition,
    /// The broker epoch. `None` if the broker has not registered since its start, or may still be following the
    /// previous leader.
    pub broker_epoch: Option<i64>,
}

/// The reports on one partition, by broker id.
pub type Reports = BTreeMap<i32, ReplicaReport>;

/// How strict an election is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElectionMode {
    /// Fenced brokers may be starting: wait for those that could have more records.
    AwaitReplicas,
    /// Elect among the active brokers. The election is unclean only if `unclean.leader.election.enable` allows that.
    ActiveReplicas,
    /// An operator accepts the loss of committed records.
    Unclean,
}

/// Whether the partition has no leader, and an active replica that could be elected without an operator.
pub fn may_be_electable(
    image: &MetadataImage,
    rules: &dyn TopicRules,
    topic: &TopicImage,
    partition: &PartitionImage,
) -> bool {
    let may_lead =
        |id: &i32| image.is_active(*id) && (partition.is_candidate(*id) || rules.unclean_leader_election(image, topic));
    partition.leader == -1 && partition.replicas.iter().any(may_lead)
}

/// The record that gives a leaderless partition a leader. `reports` must have been collected in the partition's current leader epoch.
pub fn elect_by_logs(
    image: &MetadataImage,
    rules: &dyn TopicRules,
    topic: &TopicImage,
    index: i32,
    reports: &Reports,
    mode: ElectionMode,
) -> Result<MetadataRecord, ElectionError> {
    let old = topic.partition(index).ok_or(ElectionError::Unknown)?;
    if old.leader != -1 {
        return Err(ElectionError::NotNeeded);
    }
    let reported: Vec<(i32, LogPosition)> =
        old.replicas.iter().filter_map(|id| Some((*id, reports.get(id)?.position))).collect();
    let is_current = |id: &i32| reports.get(id).and_then(|report| report.broker_epoch) == Some(image.brokers[id].epoch);
    // Wait for the reports of all active brokers. Each either responds or is fenced soon.
    if !old.replicas.iter().filter(|id| image.is_active(**id)).all(is_current) {
        return Err(ElectionError::ReportsPending);
    }
    let active = || reported.iter().copied().filter(|(id, _)| image.is_active(*id));
    // Among equal logs, `min_by_key` returns the first in replica order, which is the order of preference.
    let longest = |(_, log): &(i32, LogPosition)| Reverse((log.last_epoch, log.end_offset, log.is_complete));
    let candidates = active().filter(|(id, _)| old.is_candidate(*id));
    let candidate = candidates.min_by_key(|replica| (!replica.1.is_complete, longest(replica)));
    let first = candidate.or_else(|| active().min_by_key(longest)).ok_or(ElectionError::NoneEligible)?;
    let (leader, log) = active().filter(|(_, log)| log.supersedes(&first.1)).min_by_key(longest).unwrap_or(first);

    if mode == ElectionMode::AwaitReplicas {
        let is_silent_candidate = |id: &i32| old.is_candidate(*id) && !reports.contains_key(id);
        let is_ahead = |(id, other): &(i32, LogPosition)| {
            !image.is_active(*id) && (other.last_epoch, other.end_offset) > (log.last_epoch, log.end_offset)
        };
        let has_majority = 2 * reported.len() > old.replicas.len();
        if !has_majority || old.replicas.iter().any(is_silent_candidate) || reported.iter().any(is_ahead) {
            return Err(ElectionError::ReportsPending);
        }
    }
    let is_unclean = candidate.is_none() || reported.iter().any(|(_, other)| other.proves_loss_in(&log));
    if is_unclean && mode != ElectionMode::Unclean && !rules.unclean_leader_election(image, topic) {
        return Err(ElectionError::NoneEligible);
    }

    let last_epoch = reported.iter().map(|(_, log)| log.last_epoch).max().unwrap_or(-1);
    let mut partition = led_by(old, leader, last_epoch);
    partition.recovering |= is_unclean;
    if !is_unclean {
        let is_stale = |id: &i32| reports.get(id).is_some_and(|report| log.proves_loss_in(&report.position));
        let stays_eligible = |id: &i32| *id != leader && old.is_candidate(*id) && !is_stale(id);
        partition.eligible = old.replicas.iter().copied().filter(stays_eligible).collect();
    }
    complete(&mut partition, rules.min_insync_replicas(image, topic), |id| standing(image, id));
    Ok(MetadataRecord::PartitionState { topic_id: topic.id, index, partition })
}

/// The record that makes `broker` the leader, because it holds committed records that the leader of `leader_epoch`
/// lacks. `last_epoch` is the epoch of the broker's last record. Returns `None` if the partition has had another
/// election since.
pub fn reclaim(
    image: &MetadataImage,
    (topic_id, index): (Uuid, i32),
    broker: i32,
    leader_epoch: i32,
    last_epoch: i32,
) -> Option<MetadataRecord> {
    let old = image.topic_by_id(topic_id)?.partition(index)?;
    let may_lead = old.replicas.contains(&broker) && standing(image, broker) == Standing::Full;
    (may_lead && old.leader_epoch == leader_epoch && !old.recovering).then(|| MetadataRecord::PartitionState {
        topic_id,
        index,
        partition: led_by(old, broker, last_epoch),
    })
}

/// The partition with `leader` as its only candidate. The new epoch also exceeds `last_epoch`, because an epoch must
/// never be reused (invariant 3). A log can be ahead of the metadata if a voter was restored from a backup.
fn led_by(old: &PartitionImage, leader: i32, last_epoch: i32) -> PartitionImage {
    PartitionImage {
        leader,
        isr: vec![leader],
        eligible: Vec::new(),
        leader_epoch: old.leader_epoch.max(last_epoch).saturating_add(1),
        partition_epoch: old.partition_epoch + 1,
        ..old.clone()
    }
}
