//! ISR changes that a leader requests (Kafka's AlterPartition).

use uuid::Uuid;

use super::elections::{finish, first_of, remember_eligible};
use super::reassignment::complete;
use super::{Standing, TopicRules, standing};
use crate::entities::PartitionImage;
use crate::image::MetadataImage;
use crate::record::MetadataRecord;

/// An ISR member with the broker epoch that the leader has seen (KIP-903). A request about an earlier registration must
/// not add a broker that has since lost its disk and registered again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InSyncReplica {
    /// The broker.
    pub broker_id: i32,
    /// Its broker epoch; -1 when the leader does not know it.
    pub broker_epoch: i64,
}

/// A leader's request to change the ISR.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrChange {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition.
    pub index: i32,
    /// The requesting leader.
    pub leader: i32,
    /// The epoch in which it leads.
    pub leader_epoch: i32,
    /// The partition epoch that it knows.
    pub partition_epoch: i32,
    /// The proposed ISR.
    pub isr: Vec<InSyncReplica>,
    /// Whether the leader has recovered from an unclean election.
    pub recovered: bool,
}

/// Why an ISR change is rejected. The caller maps this to Kafka's error codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum IsrError {
    /// No such partition.
    #[error("unknown topic or partition")]
    Unknown,
    /// The leader has newer metadata than this controller, which must therefore have been replaced.
    #[error("this node is no longer the controller")]
    NotController,
    /// Another leader has been elected.
    #[error("leader epoch is fenced")]
    FencedLeaderEpoch,
    /// The partition has changed since.
    #[error("the partition has changed")]
    InvalidUpdateVersion,
    /// The request is invalid.
    #[error("the request is not from the leader, or names other replicas")]
    InvalidRequest,
    /// A proposed member is offline, is shutting down, or has a different broker epoch.
    #[error("broker {0} is not eligible for the ISR")]
    IneligibleReplica(i32),
}

/// The record that changes the ISR. It also completes a reassignment whose replicas are then in sync.
pub fn alter_isr(
    image: &MetadataImage,
    rules: &dyn TopicRules,
    change: &IsrChange,
) -> Result<MetadataRecord, IsrError> {
    let topic = image.topic_by_id(change.topic_id).ok_or(IsrError::Unknown)?;
    let old = topic.partition(change.index).ok_or(IsrError::Unknown)?;
    check(image, old, change)?;
    let min_insync = rules.min_insync_replicas(image, topic);
    let mut new = old.clone();
    new.isr = change.isr.iter().map(|member| member.broker_id).collect();
    new.recovering &= !change.recovered;
    remember_eligible(&mut new, old, min_insync);
    if new.isr == old.isr && is_last_of_two(image, change.leader) {
        // The leader is about to commit the records that it has inherited, which the other replica may lack (invariant 1).
        new.eligible.clear();
    }
    complete(&mut new, min_insync, |id| standing(image, id));
    let partition = finish(old, new).unwrap_or_else(|| {
        // Nothing changes, but the leader waits for a partition epoch above its own.
        PartitionImage { partition_epoch: old.partition_epoch + 1, ..old.clone() }
    });
    Ok(MetadataRecord::PartitionState { topic_id: topic.id, index: change.index, partition })
}

/// Whether the cluster has two nodes, and the one besides `broker` is offline. `broker` is then the only voter, so the
/// other node cannot be elected without it, and loses little by not being eligible.
pub fn is_last_of_two(image: &MetadataImage, broker: i32) -> bool {
    image.brokers.len() == 2
        && image.brokers.keys().all(|id| (*id == broker) != (standing(image, *id) == Standing::Gone))
}

/// The record that removes the damaged replica of `broker` from the ISR and the eligible replicas, so that it can be
/// replicated again. Returns `None` if the broker leads and no other active ISR member can take over. Also returns
/// `None` for a follower that `min.insync.replicas` needs, because it sends its consumers to the leader.
pub fn resign(
    image: &MetadataImage,
    rules: &dyn TopicRules,
    (topic_id, index): (Uuid, i32),
    broker: i32,
) -> Option<MetadataRecord> {
    let topic = image.topic_by_id(topic_id)?;
    let old = topic.partition(index).filter(|old| old.leader != -1)?;
    let mut new = old.clone();
    new.isr.retain(|id| *id != broker);
    new.eligible.retain(|id| *id != broker);
    if old.leader == broker {
        let active: Vec<i32> = new.isr.iter().copied().filter(|id| image.is_active(*id)).collect();
        new.leader = first_of(&new.replicas, &active)?;
    } else if old.isr.contains(&broker) && new.isr.len() < new.min_insync(rules.min_insync_replicas(image, topic)) {
        return None;
    }
    let mut partition = finish(old, new)?;
    // A new epoch invalidates the replica's earlier fetches. Otherwise the leader would add it to the ISR again while
    // it truncates its log.
    partition.leader_epoch = old.leader_epoch + 1;
    Some(MetadataRecord::PartitionState { topic_id, index, partition })
}

fn check(image: &MetadataImage, old: &PartitionImage, change: &IsrChange) -> Result<(), IsrError> {
    if change.leader_epoch > old.leader_epoch || change.partition_epoch > old.partition_epoch {
        return Err(IsrError::NotController);
    }
    if change.leader_epoch < old.leader_epoch {
        return Err(IsrError::FencedLeaderEpoch);
    }
    if change.leader != old.leader {
        return Err(IsrError::InvalidRequest);
    }
    if change.partition_epoch < old.partition_epoch {
        return Err(IsrError::InvalidUpdateVersion);
    }
    let ids: Vec<i32> = change.isr.iter().map(|member| member.broker_id).collect();
    let known = ids.iter().enumerate().all(|(at, id)| old.replicas.contains(id) && !ids[..at].contains(id));
    let still_recovering = old.recovering && !change.recovered;
    if !known || !ids.contains(&old.leader) || (still_recovering && ids.len() > 1) {
        return Err(IsrError::InvalidRequest);
    }
    for member in &change.isr {
        let registered = image.brokers.get(&member.broker_id).map(|broker| broker.epoch);
        let is_itself = member.broker_epoch == -1 || registered == Some(member.broker_epoch);
        // A leader that is shutting down stays in the ISR until another replica takes over.
        let allowed = match standing(image, member.broker_id) {
            Standing::Full => true,
            Standing::Leaving => member.broker_id == old.leader,
            Standing::Gone => false,
        };
        if !allowed || !is_itself {
            return Err(IsrError::IneligibleReplica(member.broker_id));
        }
    }
    Ok(())
}
