//! A group of either protocol. It routes each request to the right state machine, and switches the protocol as members
//! join and leave.

use std::collections::BTreeSet;

use levada_env::Instant;

use super::TopicLookup;
use super::consumer::{
    ConsumerGroup, ConsumerGroupState, Heartbeat, HeartbeatOutcome, JOIN_EPOCH, Partition, RecordKey,
};
use super::machine::{
    CommitRequest, Group, GroupError, GroupState, JoinOutcome, JoinRequest, LeaveMember, LeaveResults, Now, Output,
    PersistToken, RetentionStart, SyncRequest, Ticket,
};

/// A classic group or a consumer group. Methods without a comment are those of [`Group`].
#[derive(Debug)]
pub(super) enum AnyGroup {
    Classic(Box<Group>),
    Consumer(Box<ConsumerGroup>),
}

impl From<Group> for AnyGroup {
    fn from(group: Group) -> Self {
        Self::Classic(Box::new(group))
    }
}

impl From<ConsumerGroup> for AnyGroup {
    fn from(group: ConsumerGroup) -> Self {
        Self::Consumer(Box::new(group))
    }
}

impl AnyGroup {
    /// The group, if it is a consumer group.
    pub(crate) fn as_consumer(&self) -> Option<&ConsumerGroup> {
        if let Self::Consumer(group) = self { Some(group) } else { None }
    }

    pub(super) fn id(&self) -> &str {
        match self {
            Self::Classic(group) => group.id(),
            Self::Consumer(group) => group.id(),
        }
    }

    /// The state; for a consumer group, the nearest classic one.
    pub(super) fn state(&self) -> GroupState {
        match self {
            Self::Classic(group) => group.state(),
            Self::Consumer(group) => match group.state() {
                ConsumerGroupState::Empty => GroupState::Empty,
                ConsumerGroupState::Assigning => GroupState::PreparingRebalance,
                ConsumerGroupState::Reconciling => GroupState::CompletingRebalance,
                ConsumerGroupState::Stable => GroupState::Stable,
                ConsumerGroupState::Dead => GroupState::Dead,
            },
        }
    }

    pub(crate) fn is_blank(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_blank(),
            Self::Consumer(_) => false,
        }
    }

    pub(crate) fn member_bytes(&self) -> usize {
        match self {
            Self::Classic(group) => group.member_bytes(),
            Self::Consumer(group) => group.member_bytes(),
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        match self {
            Self::Classic(group) => group.next_deadline(),
            Self::Consumer(group) => group.next_deadline(),
        }
    }

    pub(super) fn tick(&mut self, now: Now) -> Vec<Output> {
        match self {
            Self::Classic(group) => group.tick(now),
            Self::Consumer(group) => {
                group.tick(now);
                Vec::new()
            }
        }
    }

    pub(crate) fn after_restore(&mut self, now: Now) -> Vec<Output> {
        match self {
            Self::Classic(group) => group.after_restore(now),
            Self::Consumer(_) => Vec::new(),
        }
    }

    pub(crate) fn persisted(&mut self, token: PersistToken, result: Result<(), GroupError>, now: Now) -> Vec<Output> {
        match self {
            Self::Classic(group) => group.persisted(token, result, now),
            Self::Consumer(_) => Vec::new(),
        }
    }

    pub(super) fn kill(&mut self, now: Now) -> Vec<Output> {
        self.dismiss(GroupError::CoordinatorNotAvailable, now)
    }

    pub(crate) fn dismiss(&mut self, error: GroupError, now: Now) -> Vec<Output> {
        match self {
            Self::Classic(group) => group.dismiss(error, now),
            Self::Consumer(group) => {
                group.set_dead(true);
                Vec::new()
            }
        }
    }

    pub(crate) fn revive(&mut self, now: Now) {
        match self {
            Self::Classic(group) => group.revive(now),
            Self::Consumer(group) => group.set_dead(false),
        }
    }

    pub(super) fn join(
        &mut self,
        request: JoinRequest,
        ticket: Ticket,
        topics: &dyn TopicLookup,
        now: Now,
    ) -> Vec<Output> {
        match self {
            Self::Classic(group) => group.join(request, ticket, now),
            Self::Consumer(group) => {
                let response = match group.classic_join(&request, topics, now) {
                    Ok(granted) => JoinOutcome::Granted(Box::new(granted)),
                    Err(error @ GroupError::MemberIdRequired) => {
                        JoinOutcome::Rejected { error, member_id: request.fresh_member_id }
                    }
                    Err(error) => JoinOutcome::Rejected { error, member_id: request.member_id },
                };
                vec![Output::Join(ticket, response)]
            }
        }
    }

    pub(super) fn sync(
        &mut self,
        request: SyncRequest,
        ticket: Ticket,
        topics: &dyn TopicLookup,
        now: Now,
    ) -> Vec<Output> {
        match self {
            Self::Classic(group) => group.sync(request, ticket, now),
            Self::Consumer(group) => vec![Output::Sync(ticket, group.classic_sync(&request, topics, now))],
        }
    }

    pub(super) fn heartbeat(
        &mut self,
        id: &str,
        instance: Option<&str>,
        generation: i32,
        now: Now,
    ) -> Result<(), GroupError> {
        match self {
            Self::Classic(group) => group.heartbeat(id, instance, generation, now),
            Self::Consumer(group) => group.classic_heartbeat(id, instance, generation, now),
        }
    }

    pub(super) fn leave(
        &mut self,
        leaving: &[LeaveMember],
        now: Now,
    ) -> Result<(LeaveResults, Vec<Output>), GroupError> {
        match self {
            Self::Classic(group) => group.leave(leaving, now),
            Self::Consumer(group) => {
                Ok((leaving.iter().map(|member| group.classic_leave(member, now)).collect(), Vec::new()))
            }
        }
    }

    pub(crate) fn validate_commit(
        &mut self,
        request: &CommitRequest,
        partitions: impl Iterator<Item = Partition>,
        now: Now,
    ) -> Result<(), GroupError> {
        match self {
            Self::Classic(group) => group.validate_commit(request, now),
            Self::Consumer(group) => group.validate_commit(request, partitions),
        }
    }

    pub(crate) fn validate_delete(&self) -> Result<(), GroupError> {
        match self {
            Self::Classic(group) => group.validate_delete(),
            Self::Consumer(group) => match group.state() {
                ConsumerGroupState::Empty => Ok(()),
                ConsumerGroupState::Dead => Err(GroupError::GroupIdNotFound),
                _ => Err(GroupError::NonEmptyGroup),
            },
        }
    }

    pub(crate) fn validate_offset_delete(&self) -> Result<(), GroupError> {
        match self {
            Self::Classic(group) => group.validate_offset_delete(),
            Self::Consumer(_) => Ok(()),
        }
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Self::Classic(group) => group.is_subscribed_to(topic),
            Self::Consumer(group) => group.is_subscribed_to(topic),
        }
    }

    pub(crate) fn retention_start(&self) -> RetentionStart {
        match self {
            Self::Classic(group) => group.retention_start(),
            Self::Consumer(group) => group.retention_start(),
        }
    }

    /// Handles ConsumerGroupHeartbeat. The first member that joins with it upgrades a classic group to a consumer
    /// group.
    pub(crate) fn consumer_heartbeat(
        &mut self,
        beat: &Heartbeat<'_>,
        topics: &dyn TopicLookup,
        now: Now,
    ) -> Result<HeartbeatOutcome, GroupError> {
        match self {
            Self::Consumer(group) => group.heartbeat(beat, topics, now),
            Self::Classic(classic) if beat.epoch == JOIN_EPOCH => {
                let mut group = ConsumerGroup::upgrade(classic, topics, now)?;
                let response = group.heartbeat(beat, topics, now)?;
                *self = group.into();
                Ok(response)
            }
            Self::Classic(classic) if classic.generation() == 0 => Err(GroupError::GroupIdNotFound),
            // The group may have been downgraded to a classic group when this member's session expired. This error
            // makes the member rejoin.
            Self::Classic(_) => Err(GroupError::UnknownMemberId),
        }
    }

    /// Turns a consumer group into a classic group. Returns the keys of the records that change.
    pub(super) fn downgrade(&mut self, topics: &dyn TopicLookup, now: Now) -> BTreeSet<RecordKey> {
        let Self::Consumer(group) = self else { return BTreeSet::new() };
        let mut changed = group.take_changed();
        changed.extend(group.record_keys());
        changed.insert(RecordKey::Classic);
        *self = group.downgrade(topics, now).into();
        changed
    }

    /// Ends a step, and downgrades a consumer group that has only classic members left. Returns the keys of the changed
    /// records.
    pub(crate) fn finish_step(&mut self, topics: &dyn TopicLookup, now: Now) -> BTreeSet<RecordKey> {
        match self {
            Self::Classic(_) => BTreeSet::new(),
            Self::Consumer(group) if group.has_only_classic_members() => self.downgrade(topics, now),
            Self::Consumer(group) => group.take_changed(),
        }
    }

    /// The keys of the group's own records in the log, without those of its offsets.
    pub(crate) fn record_keys(&self) -> BTreeSet<RecordKey> {
        match self {
            Self::Classic(group) if group.generation() == 0 && group.protocol_type().is_none() => BTreeSet::new(),
            Self::Classic(_) => BTreeSet::from([RecordKey::Classic]),
            Self::Consumer(group) => group.record_keys(),
        }
    }
}
