//! The heartbeat of the consumer protocol. A member uses it to join, subscribe, receive and confirm assignments, and
//! leave.

use std::collections::BTreeSet;

use levada_env::time::Duration;

use super::assignor::Assignor;
use super::member::{CurrentAssignment, MemberMetadata, Subscription};
use super::partition::Partition;

/// The epoch with which a member joins.
pub(crate) const JOIN_EPOCH: i32 = 0;
/// The epoch with which a member leaves.
pub(super) const LEAVE_EPOCH: i32 = -1;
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
    /// An empty string ends the subscription by regular expression.
    pub regex: Option<String>,
    pub assignor: Option<Assignor>,
    pub owned: Option<BTreeSet<Partition>>,
    /// Whether the sender may describe a topic.
    pub may_describe: &'a (dyn Fn(&str) -> bool + Sync),
    /// Memory still available to the members of all groups.
    pub available_bytes: usize,
}

/// The result of a [`Heartbeat`].
pub(crate) struct HeartbeatOutcome {
    pub epoch: i32,
    /// `None` if the member already knows its assignment.
    pub assignment: Option<Vec<Partition>>,
    /// When the member is to send the next heartbeat.
    pub interval: Duration,
}

impl Heartbeat<'_> {
    /// Whether the heartbeat has all fields. Clients send a full heartbeat when they join, and after an error or a lost
    /// response.
    pub(super) fn is_full(&self) -> bool {
        self.rebalance_timeout.is_some() && (self.topics.is_some() || self.regex.is_some()) && self.owned.is_some()
    }

    /// Whether the heartbeat's epoch is valid for the member. A member that missed the response with its new epoch may
    /// use the previous one, if it claims only partitions that it holds.
    pub(super) fn has_epoch_of(&self, current: &CurrentAssignment) -> bool {
        let holds_all = |owned: &BTreeSet<Partition>| owned.iter().all(|each| current.held_since(each).is_some());
        self.epoch == current.epoch
            || (self.epoch == current.previous_epoch && self.owned.as_ref().is_some_and(holds_all))
    }

    pub(super) fn update(&self, before: MemberMetadata) -> MemberMetadata {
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
