//! The current generation: its number, the selected protocol and the subscribed topics.

use std::collections::BTreeSet;

use super::member::Member;
use super::members::Members;
use super::step::{GroupSnapshot, JoinGranted, JoinOutcome, JoinRequest, JoinedMember, SyncGranted, SyncRequest};
use super::subscription::{CONSUMER_PROTOCOL_TYPE, subscribed_topics};

/// What the members agreed on in the last completed join phase.
#[derive(Debug, Clone, Default)]
pub(super) struct Generation {
    id: i32,
    protocol_type: Option<String>,
    protocol_name: Option<String>,
    /// The topics of all subscriptions, or `None` if they are unknown.
    subscribed_topics: Option<BTreeSet<String>>,
}

impl Generation {
    pub(super) fn restore(
        id: i32,
        protocol_type: Option<String>,
        protocol_name: Option<String>,
        members: &Members,
    ) -> Self {
        let mut generation = Self { id: id.max(0), protocol_type, protocol_name, subscribed_topics: None };
        generation.subscribed_topics = generation.compute_subscribed_topics(members);
        generation
    }

    /// Starts the next generation with `members`, which may be empty.
    pub(super) fn advance(&mut self, members: &Members) {
        self.id = self.id.checked_add(1).unwrap_or(1);
        self.protocol_name = members.select_protocol();
        self.subscribed_topics = self.compute_subscribed_topics(members);
    }

    fn compute_subscribed_topics(&self, members: &Members) -> Option<BTreeSet<String>> {
        if !members.is_empty() && !self.is_consumer() {
            return None;
        }
        let mut all = BTreeSet::new();
        for (_, member) in members.iter() {
            all.extend(subscribed_topics(&member.metadata(self.protocol_name()))?);
        }
        Some(all)
    }

    pub(super) fn id(&self) -> i32 {
        self.id
    }

    /// The first member of an empty group sets the protocol type.
    pub(super) fn set_protocol_type(&mut self, protocol_type: &str) {
        self.protocol_type = Some(protocol_type.to_owned());
    }

    pub(super) fn has_known_subscriptions(&self) -> bool {
        self.is_consumer() && self.subscribed_topics.is_some()
    }

    /// Whether a SyncGroup request names another protocol than the generation's.
    pub(super) fn conflicts_with(&self, request: &SyncRequest) -> bool {
        differs(request.protocol_type.as_deref(), self.protocol_type())
            || differs(request.protocol_name.as_deref(), self.protocol_name())
    }

    /// Protocol type; `None` for a group that only holds offsets.
    pub(super) fn protocol_type(&self) -> Option<&str> {
        self.protocol_type.as_deref()
    }

    /// The generation's protocol.
    pub(super) fn protocol_name(&self) -> Option<&str> {
        self.protocol_name.as_deref()
    }

    pub(super) fn is_consumer(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL_TYPE)
    }

    /// Whether members consume `topic`. Also true if their subscriptions are unknown.
    pub(super) fn is_subscribed_to(&self, members: &Members, topic: &str) -> bool {
        match &self.subscribed_topics {
            Some(topics) => topics.contains(topic),
            None => self.is_consumer() && !members.is_empty(),
        }
    }

    pub(super) fn supports(&self, members: &Members, request: &JoinRequest) -> bool {
        if members.is_empty() {
            return !request.protocol_type.is_empty() && !request.protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(request.protocol_type.as_str())
            && members.share_protocol(&request.protocols)
    }

    /// Whether a returning static member requires a rebalance: the selected protocol changes or, for consumers, the
    /// topics do. Other metadata (owned partitions, user data) differs after every restart and is ignored.
    pub(super) fn bounce_changes_group(&self, members: &Members, before: &Member, request: &JoinRequest) -> bool {
        if members.select_protocol() != self.protocol_name {
            return true;
        }
        if !self.is_consumer() {
            return false;
        }
        let name = self.protocol_name.as_deref();
        let new = request.protocols.iter().find(|protocol| Some(protocol.name.as_str()) == name);
        let new = new.and_then(|protocol| subscribed_topics(&protocol.metadata));
        match (subscribed_topics(&before.metadata(name)), new) {
            (Some(before), Some(new)) => before != new,
            _ => false,
        }
    }

    /// The JoinGroup response for a member of the current generation.
    pub(super) fn join_response(&self, members: &Members, member_id: &str, skip_assignment: bool) -> JoinOutcome {
        let protocol = self.protocol_name.as_deref();
        let joined = if members.is_leader(member_id) {
            let joined = |(id, member): (&String, &Member)| JoinedMember {
                member_id: id.clone(),
                group_instance_id: member.group_instance_id.clone(),
                metadata: member.metadata(protocol),
            };
            members.iter().map(joined).collect()
        } else {
            Vec::new()
        };
        JoinOutcome::Granted(Box::new(JoinGranted {
            member_id: member_id.to_owned(),
            generation: self.id,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol_name.clone(),
            leader: members.leader().unwrap_or_default().to_owned(),
            skip_assignment,
            members: joined,
        }))
    }

    pub(super) fn sync_response(&self, members: &Members, member_id: &str) -> SyncGranted {
        SyncGranted {
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol_name.clone(),
            assignment: members.get(member_id).map(|member| member.assignment.clone()).unwrap_or_default(),
        }
    }

    /// The state to persist, with the members' current assignments.
    pub(super) fn snapshot(&self, members: &Members, state_since_ms: Option<i64>) -> GroupSnapshot {
        let protocol = self.protocol_name.as_deref();
        let member = |(id, member): (&String, &Member)| member.snapshot(id, protocol, member.assignment.clone());
        GroupSnapshot {
            protocol_type: self.protocol_type.clone(),
            generation: self.id,
            protocol_name: self.protocol_name.clone(),
            leader: members.leader().map(str::to_owned),
            state_since_ms,
            members: members.iter().map(member).collect(),
        }
    }
}

/// Whether both are known and differ (KIP-559).
fn differs(claimed: Option<&str>, actual: Option<&str>) -> bool {
    matches!((claimed, actual), (Some(claimed), Some(actual)) if claimed != actual)
}
