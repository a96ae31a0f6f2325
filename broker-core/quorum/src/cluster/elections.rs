//! Decides the ISR and the leader of a partition from the states of the brokers.

use super::{Standing, standing};
use crate::entities::PartitionImage;
use crate::image::MetadataImage;
use crate::record::MetadataRecord;

/// Why a requested election did not happen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ElectionError {
    /// No such partition.
    #[error("unknown topic or partition")]
    Unknown,
    /// The requested replica is already the leader.
    #[error("no election is needed")]
    NotNeeded,
    /// The preferred replica is out of sync or offline.
    #[error("the preferred leader is not available")]
    PreferredNotAvailable,
    /// No replica is online.
    #[error("no replica is eligible as leader")]
    NoneEligible,
    /// A replica that may have the most records has not reported its log yet.
    #[error("not all running replicas have reported their logs yet; try again")]
    ReportsPending,
}

/// The new state of the partition, given the `standing` of each broker. `None` if it needs no change.
///
/// Offline ISR members leave the ISR, but stay eligible to lead ([`PartitionImage::eligible`]) until the leader drops
/// them. The remaining brokers may be dead too, as after a power cut. The last ISR members never leave, because only
/// they have every committed record (invariant 1).
///
/// A leader that is active and in sync stays; otherwise the first active ISR member takes over. If there is none, the partition has no
/// leader until [`super::elect_by_logs`] has compared its replicas.
pub(super) fn settle(old: &PartitionImage, standing: impl Fn(i32) -> Standing) -> Option<PartitionImage> {
    if old.leader == -1 && old.replicas.len() > 1 {
        return None;
    }
    let mut new = old.clone();
    let (active, gone): (Vec<i32>, Vec<i32>) = old.isr.iter().partition(|id| standing(**id) == Standing::Full);
    if active.is_empty() {
        // A leader that is shutting down leads until it is gone.
        if !old.isr.contains(&old.leader) || standing(old.leader) != Standing::Leaving {
            new.leader = -1;
        }
    } else {
        new.isr = active;
        new.eligible.extend(gone.into_iter().filter(|id| !old.eligible.contains(id)));
        if !new.isr.contains(&new.leader) {
            new.leader = first_of(&new.replicas, &new.isr).unwrap_or(-1);
        }
    }
    finish(old, new)
}

/// Updates the eligible replicas after an ISR change that the leader requested. Nothing is committed while the ISR is
/// below `min_insync`, so replicas that leave it then stay eligible.
pub(super) fn remember_eligible(new: &mut PartitionImage, old: &PartitionImage, min_insync: usize) {
    if new.isr.len() >= new.min_insync(min_insync) {
        new.eligible.clear();
        return;
    }
    new.eligible.retain(|id| !new.isr.contains(id));
    for id in old.isr.iter().filter(|id| !new.isr.contains(id)) {
        if !new.eligible.contains(id) {
            new.eligible.push(*id);
        }
    }
}

pub(super) fn first_of(order: &[i32], among: &[i32]) -> Option<i32> {
    order.iter().copied().find(|id| among.contains(id))
}

/// Returns `new` with its epochs raised according to how it differs from `old`. `None` if they are equal.
pub(super) fn finish(old: &PartitionImage, mut new: PartitionImage) -> Option<PartitionImage> {
    if new == *old {
        return None;
    }
    // A removed replica deletes its log. If it is added again, its earlier fetches must not bring it into the ISR (invariant 1).
    let removes_replica = old.replicas.iter().any(|id| !new.replicas.contains(id));
    if new.leader != old.leader || removes_replica {
        new.leader_epoch = old.leader_epoch + 1;
    }
    new.partition_epoch = old.partition_epoch + 1;
    Some(new)
}

/// Preferred leader elections for at most `limit` partitions whose first replica is active and in sync, but not the
/// leader.
pub fn prefer_first_replicas(image: &MetadataImage, limit: usize) -> Vec<MetadataRecord> {
    let moved = image.topics().flat_map(|topic| {
        topic.partitions.iter().zip(0..).filter_map(|(partition, index)| {
            let partition = prefer_first_replica(image, partition).ok()?;
            Some(MetadataRecord::PartitionState { topic_id: topic.id, index, partition })
        })
    });
    moved.take(limit).collect()
}

/// The partition led by its first replica.
fn prefer_first_replica(image: &MetadataImage, old: &PartitionImage) -> Result<PartitionImage, ElectionError> {
    let first = old.replicas.first().copied().unwrap_or(-1);
    if old.leader == first {
        return Err(ElectionError::NotNeeded);
    }
    if !old.isr.contains(&first) || standing(image, first) != Standing::Full {
        return Err(ElectionError::PreferredNotAvailable);
    }
    finish(old, PartitionImage { leader: first, ..old.clone() }).ok_or(ElectionError::NotNeeded)
}

/// A preferred election: the first replica takes over.
pub fn elect_preferred(image: &MetadataImage, topic: &str, index: i32) -> Result<MetadataRecord, ElectionError> {
    let topic = image.topic(topic).ok_or(ElectionError::Unknown)?;
    let partition = prefer_first_replica(image, topic.partition(index).ok_or(ElectionError::Unknown)?)?;
    Ok(MetadataRecord::PartitionState { topic_id: topic.id, index, partition })
}
