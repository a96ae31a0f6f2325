//! The one request of the consumer protocol. With it a member joins, subscribes, gets and confirms assignments, and leaves.

use std::collections::BTreeSet;

use levada_env::time::Duration;

use super::member::{CurrentAssignment, MemberMetadata, Partition, Subscription};
use super::{Assignor, ConsumerGroup, RecordKey};
use crate::group::TopicLookup;
use crate::group::machine::{GroupError, Now};

/// The epoch with which a member joins.
pub(crate) const JOIN_EPOCH: i32 = 0;
/// The epoch with which a member leaves.
const LEAVE_EPOCH: i32 = -1;
/// The epoch with which a static member leaves and keeps its partitions for the length of a session.
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;

/// A member's heartbeat. `None` means that the value is the same as in the heartbeat before.
pub(crate) struct Heartbeat<'a> {
    pub member_id: String,
    pub epoch: i32,
    pub instance_id: Option<String>,
    pub rack_id: Option<String>,
    pub client_id: &'a str,
    pub client_host: &'a str,
    pub rebalance_timeout: Option<Duration>,
    pub topics: Option<BTreeSet<String>>,
    /// An empty text ends the subscription by regular expression.
    pub regex: Option<String>,
    pub assignor: Option<Assignor>,
    pub owned: Option<BTreeSet<Partition>>,
    /// Whether the sender may describe a topic.
    pub may_describe: &'a (dyn Fn(&str) -> bool + Sync),
    /// Memory that members of all groups may still take.
    pub room: usize,
}

/// The answer to a [`Heartbeat`].
pub(crate) struct HeartbeatAnswer {
    pub epoch: i32,
    /// `None` where the member knows its assignment.
    pub assignment: Option<Vec<Partition>>,
    /// When the member is to send the next heartbeat.
    pub interval: Duration,
}

impl Heartbeat<'_> {
    /// Clients send all fields when they join, and after an error or a lost answer.
    fn is_full(&self) -> bool {
        self.rebalance_timeout.is_some() && (self.topics.is_some() || self.regex.is_some()) && self.owned.is_some()
    }

    /// A member that missed the answer with its new epoch may use the epoch before, if it claims only partitions that it holds.
    fn has_epoch_of(&self, current: &CurrentAssignment) -> bool {
        let holds_all = |owned: &BTreeSet<Partition>| owned.iter().all(|each| current.held_since(each).is_some());
        self.epoch == current.epoch
            || (self.epoch == current.previous_epoch && self.owned.as_ref().is_some_and(holds_all))
    }

    fn update(&self, before: MemberMetadata) -> MemberMetadata {
        MemberMetadata {
            instance_id: self.instance_id.clone().or(before.instance_id),
            rack_id: self.rack_id.clone().or(before.rack_id),
            client_id: self.client_id.to_owned(),
            client_host: self.client_host.to_owned(),
            rebalance_timeout: self.rebalance_timeout.unwrap_or(before.rebalance_timeout),
            subscription: Subscription {
                topics: self.topics.clone().unwrap_or(before.subscription.topics),
                regex: self.regex.clone().or(before.subscription.regex).filter(|regex| !regex.is_empty()),
                assignor: self.assignor.or(before.subscription.assignor),
            },
            classic: None,
        }
    }
}

impl ConsumerGroup {
    /// Answers a heartbeat. A refused heartbeat changes nothing.
    pub(crate) fn heartbeat(
        &mut self,
        beat: &Heartbeat<'_>,
        lookup: &dyn TopicLookup,
        now: Now,
    ) -> Result<HeartbeatAnswer, GroupError> {
        let id = beat.member_id.as_str();
        if beat.epoch == JOIN_EPOCH {
            self.join(beat)?;
        } else {
            let member = self.sender(id, beat.instance_id.as_deref())?;
            if beat.epoch <= LEAVE_EPOCH {
                self.leave(beat, now);
                return Ok(HeartbeatAnswer { epoch: beat.epoch, assignment: None, interval: Duration::ZERO });
            }
            if !beat.has_epoch_of(&member.current) {
                return Err(GroupError::FencedMemberEpoch);
            }
            self.admit(id, beat.update(member.metadata.clone()), beat.room)?;
        }
        self.resolve_regex(id, lookup, beat.may_describe, now);
        self.update_targets(lookup, now);
        let differs = self.reconcile(id, beat.owned.as_ref(), now);
        self.renew_session(id, now);
        let current = &self.sender(id, None)?.current;
        Ok(HeartbeatAnswer {
            epoch: current.epoch,
            assignment: (differs || beat.is_full()).then(|| current.assigned.keys().copied().collect()),
            interval: self.options.consumer.heartbeat_interval,
        })
    }

    fn join(&mut self, beat: &Heartbeat<'_>) -> Result<(), GroupError> {
        self.check_alive()?;
        // A classic static member stops without a request, so it can be replaced at any time.
        if let Some((owner_id, owner)) = self.static_member(beat.instance_id.as_deref())
            && *owner_id != beat.member_id
            && owner.current.epoch != STATIC_LEAVE_EPOCH
            && !owner.is_classic()
        {
            return Err(GroupError::UnreleasedInstanceId);
        }
        self.admit(&beat.member_id, beat.update(MemberMetadata::default()), beat.room)?;
        self.set_rebalance_deadline(&beat.member_id, None);
        Ok(())
    }

    fn leave(&mut self, beat: &Heartbeat<'_>, now: Now) {
        let id = &beat.member_id;
        match self.members.get_mut(id) {
            Some(member) if beat.epoch == STATIC_LEAVE_EPOCH => {
                self.holders.remove(&member.current);
                let assigned = std::mem::take(&mut member.current.assigned);
                member.current =
                    CurrentAssignment { epoch: STATIC_LEAVE_EPOCH, assigned, ..CurrentAssignment::default() };
                member.rebalance_deadline = None;
                self.holders.add(&member.current);
                self.changed.insert(RecordKey::Current(id.clone()));
            }
            _ => self.remove_member(id, now),
        }
    }
}
