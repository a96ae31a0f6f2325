//! Partition reassignment: the new replicas catch up first, then the old ones are removed.

use super::elections::{finish, first_of};
use super::{Standing, TopicRules, standing};
use crate::entities::PartitionImage;
use crate::image::MetadataImage;
use crate::record::MetadataRecord;

/// Why a partition is not moved.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReassignmentError {
    /// No such partition.
    #[error("unknown topic or partition")]
    Unknown,
    /// The target is empty, or has a duplicate or unknown broker.
    #[error("{0}")]
    Assignment(String),
    /// There is nothing to cancel.
    #[error("the partition is not being reassigned")]
    NoneInProgress,
}

/// The record that begins to move a partition to `target`, or with `None` cancels a running move.
pub fn reassign(
    image: &MetadataImage,
    rules: &dyn TopicRules,
    topic: &str,
    index: i32,
    target: Option<&[i32]>,
) -> Result<MetadataRecord, ReassignmentError> {
    let topic = image.topic(topic).ok_or(ReassignmentError::Unknown)?;
    let old = topic.partition(index).ok_or(ReassignmentError::Unknown)?;
    let mut new = match target {
        Some(target) => begin(image, old, target)?,
        None => cancel(old)?,
    };
    complete(&mut new, rules.min_insync_replicas(image, topic), |id| standing(image, id));
    let partition = finish(old, new).unwrap_or_else(|| old.clone());
    Ok(MetadataRecord::PartitionState { topic_id: topic.id, index, partition })
}

fn begin(image: &MetadataImage, old: &PartitionImage, target: &[i32]) -> Result<PartitionImage, ReassignmentError> {
    let reject = |text: String| Err(ReassignmentError::Assignment(text));
    if target.is_empty() {
        return reject("the replica list is empty".to_owned());
    }
    for (at, id) in target.iter().enumerate() {
        if !image.brokers.contains_key(id) {
            return reject(format!("broker {id} does not exist"));
        }
        if target[..at].contains(id) {
            return reject(format!("broker {id} is listed twice"));
        }
    }
    let original: Vec<i32> = old.replicas.iter().copied().filter(|id| !old.adding.contains(id)).collect();
    let adding: Vec<i32> = target.iter().copied().filter(|id| !original.contains(id)).collect();
    let removing: Vec<i32> = original.into_iter().filter(|id| !target.contains(id)).collect();
    let replicas: Vec<i32> = target.iter().chain(&removing).copied().collect();
    // Replicas that an earlier target added and this one does not include are removed immediately.
    let isr: Vec<i32> = old.isr.iter().copied().filter(|id| replicas.contains(id)).collect();
    if isr.is_empty() && !old.isr.is_empty() {
        return reject(
            "only replicas that the ongoing reassignment adds are in sync: wait for it, or keep one of them".to_owned(),
        );
    }
    let eligible = eligible_of(old, &replicas);
    Ok(PartitionImage { replicas, isr, adding, removing, eligible, ..old.clone() })
}

fn cancel(old: &PartitionImage) -> Result<PartitionImage, ReassignmentError> {
    if old.adding.is_empty() && old.removing.is_empty() {
        return Err(ReassignmentError::NoneInProgress);
    }
    let stays = |ids: &[i32]| ids.iter().copied().filter(|id| !old.adding.contains(id)).collect::<Vec<i32>>();
    let (replicas, isr) = (stays(&old.replicas), stays(&old.isr));
    if isr.is_empty() {
        return Err(ReassignmentError::Assignment("only added replicas are in sync".to_owned()));
    }
    let eligible = eligible_of(old, &replicas);
    Ok(PartitionImage { replicas, isr, adding: Vec::new(), removing: Vec::new(), eligible, ..old.clone() })
}

/// The eligible replicas that are still in `replicas`. A removed replica deletes its log, so it must not be eligible to
/// lead if it is added again.
fn eligible_of(old: &PartitionImage, replicas: &[i32]) -> Vec<i32> {
    old.eligible.iter().copied().filter(|id| replicas.contains(id)).collect()
}

/// Completes a reassignment whose new replicas are in sync, and elects another leader if the current one was removed.
///
/// Enough of the remaining replicas must be in sync too. Otherwise completing the move would leave fewer than
/// `min.insync.replicas`.
pub(super) fn complete(new: &mut PartitionImage, min_insync: usize, standing: impl Fn(i32) -> Standing) {
    let moving = !new.adding.is_empty() || !new.removing.is_empty();
    let target: Vec<i32> = new.replicas.iter().copied().filter(|id| !new.removing.contains(id)).collect();
    let in_sync: Vec<i32> = new.isr.iter().copied().filter(|id| target.contains(id)).collect();
    let wanted = if new.adding.is_empty() { target.len() } else { min_insync.clamp(1, target.len().max(1)) };
    if moving && new.adding.iter().all(|id| in_sync.contains(id)) && in_sync.len() >= wanted {
        new.eligible.retain(|id| target.contains(id));
        (new.replicas, new.isr) = (target, in_sync);
        (new.adding, new.removing) = (Vec::new(), Vec::new());
    }
    if new.leader != -1 && !new.isr.contains(&new.leader) {
        let there: Vec<i32> = new.isr.iter().copied().filter(|id| standing(*id) == Standing::Full).collect();
        new.leader = first_of(&new.replicas, &there).unwrap_or(-1);
    }
}
