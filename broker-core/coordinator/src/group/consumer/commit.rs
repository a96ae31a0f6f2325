//! Who may commit and fetch the offsets of a consumer group, and when offsets may expire.

use super::{ConsumerGroup, Partition};
use crate::group::machine::{CommitRequest, GroupError, RetentionStart};

impl ConsumerGroup {
    /// Checks a commit for `partitions`.
    pub(crate) fn validate_commit(
        &self,
        request: &CommitRequest,
        mut partitions: impl Iterator<Item = Partition>,
    ) -> Result<(), GroupError> {
        self.check_alive()?;
        let (epoch, instance) = (request.generation, request.group_instance_id.as_deref());
        let names_no_member = request.member_id.is_empty() && instance.is_none();
        if epoch < 0 && (self.members.is_empty() || (request.transactional && names_no_member)) {
            return Ok(());
        }
        let member = self.sender(&request.member_id, instance)?;
        let current = &member.current;
        // A heartbeat may overtake a commit. The older epoch is good for partitions that the member has held ever since (KIP-1251).
        let is_still_held = |partition| current.held_since(&partition).is_some_and(|since| since <= epoch);
        if epoch == current.epoch || (epoch < current.epoch && partitions.all(is_still_held)) {
            Ok(())
        } else if member.is_classic() || request.transactional {
            Err(GroupError::IllegalGeneration)
        } else {
            Err(GroupError::StaleMemberEpoch)
        }
    }

    /// Checks a member's request for committed offsets.
    pub(crate) fn validate_fetch(&self, member_id: &str, epoch: i32) -> Result<(), GroupError> {
        if self.sender(member_id, None)?.current.epoch == epoch { Ok(()) } else { Err(GroupError::StaleMemberEpoch) }
    }

    /// Whether any member subscribes to the topic.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.members.values().any(|member| member.metadata.subscription.topics.contains(topic))
            || self.regexes.values().any(|resolved| resolved.topics.contains(topic))
    }

    /// When the retention of offsets starts to run. Offsets of subscribed topics never expire.
    pub(crate) fn retention_start(&self) -> RetentionStart {
        if self.members.is_empty() { RetentionStart::EmptySince(self.assigned_at_ms) } else { RetentionStart::Commit }
    }
}
