//! The members of a classic group, with their leader, their assignments and totals over them.
//!
//! Every change goes through this type, so the index of static members, the protocol counts, the number of parked joins
//! and the byte count always agree with the members. The simulation verifies this with `Members::check`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use levada_env::time::{Duration, Instant};

use super::member::{Member, ParkedJoin};
use super::step::{GroupError, MemberSnapshot, Protocol};

/// Members by id.
#[derive(Debug, Clone, Default)]
pub(crate) struct Members {
    by_id: BTreeMap<String, Member>,
    by_instance: BTreeMap<String, String>,
    by_arrival: BTreeMap<u64, String>,
    protocol_counts: BTreeMap<String, usize>,
    awaiting_join: usize,
    bytes: usize,
    next_arrival: u64,
    leader: Option<String>,
    /// Total size of the assignments of the current generation.
    assignment_bytes: usize,
}

impl Members {
    /// Restores members from the log. The oldest member leads if `leader` is not a member.
    pub(super) fn restore(
        stored: Vec<MemberSnapshot>,
        leader: Option<String>,
        protocol: Option<&str>,
        now: Instant,
    ) -> Self {
        let assignment_bytes = stored.iter().map(|member| member.assignment.len()).sum();
        let mut members = Self { assignment_bytes, ..Self::default() };
        for member in stored {
            if !members.contains(&member.member_id) {
                let arrival = members.next_arrival();
                members.insert(member.member_id.clone(), Member::loaded(member, protocol, arrival, now));
            }
        }
        members.leader = leader.filter(|id| members.contains(id)).or_else(|| members.oldest(|_| true).cloned());
        members
    }

    /// Adds a new member. It becomes the leader if there is none.
    pub(super) fn add(&mut self, id: &str, member: Member) {
        self.insert(id.to_owned(), member);
        self.leader.get_or_insert_with(|| id.to_owned());
    }

    /// Replaces the static member `old` with `member`, which inherits its leadership.
    pub(super) fn replace(&mut self, old: &str, id: &str, member: Member) {
        self.take(old);
        if self.is_leader(old) {
            self.leader = Some(id.to_owned());
        }
        self.insert(id.to_owned(), member);
    }

    /// Removes a member. If it was the leader, the oldest remaining member leads.
    pub(super) fn remove(&mut self, id: &str) -> Option<Member> {
        let member = self.take(id)?;
        if self.is_leader(id) {
            self.leader = self.oldest(|_| true).cloned();
        }
        Some(member)
    }

    pub(super) fn leader(&self) -> Option<&str> {
        self.leader.as_deref()
    }

    pub(super) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    /// Checks that a request comes from a member, and from the one that owns its instance id (KIP-345).
    pub(super) fn validate(&self, member_id: &str, instance: Option<&str>) -> Result<(), GroupError> {
        if let Some(instance) = instance {
            match self.owner_of(instance) {
                None => return Err(GroupError::UnknownMemberId),
                Some(owner) if owner != member_id => return Err(GroupError::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.contains(member_id) { Ok(()) } else { Err(GroupError::UnknownMemberId) }
    }

    /// Keeps the leader if it rejoined, or else elects the oldest member that did. Returns false if none rejoined.
    pub(super) fn elect_joined_leader(&mut self) -> bool {
        let leader = self.leader.as_deref().and_then(|id| self.get(id));
        if leader.is_some_and(Member::is_awaiting_join) {
            return true;
        }
        let Some(elected) = self.oldest(Member::is_awaiting_join).cloned() else { return false };
        self.leader = Some(elected);
        true
    }

    pub(super) fn renew_session(&mut self, id: &str, now: Instant) {
        if let Some(member) = self.by_id.get_mut(id) {
            member.renew_session(now);
        }
    }

    /// The earliest session deadline.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.by_id.values().filter_map(|member| member.session_deadline).min()
    }

    /// Returns the members whose session has expired. The caller removes them.
    pub(super) fn expire_sessions(&mut self, now: Instant) -> Vec<String> {
        let mut expired = Vec::new();
        for (id, member) in &mut self.by_id {
            if member.session_deadline.is_none_or(|deadline| deadline > now) {
                continue;
            }
            if !member.is_new && (member.is_awaiting_join() || member.is_awaiting_sync()) {
                // A parked request keeps the member alive. Its session restarts with the response.
                member.session_deadline = None;
            } else {
                expired.push(id.clone());
            }
        }
        expired
    }

    /// The dynamic members that have not rejoined. Static members stay until their session expires, since they may be
    /// restarting.
    pub(super) fn not_rejoined(&self) -> Vec<String> {
        let missing = self.iter().filter(|(_, member)| !member.is_awaiting_join() && !member.is_static());
        missing.map(|(id, _)| id.clone()).collect()
    }

    /// Clears all assignments and restarts the sessions of the members that rejoined. A static member that did not
    /// rejoin keeps its deadline.
    pub(super) fn begin_generation(&mut self, now: Instant) {
        self.assignment_bytes = 0;
        for member in self.by_id.values_mut() {
            member.assignment = Bytes::new();
            if member.is_awaiting_join() {
                member.is_new = false;
                member.renew_session(now);
            }
        }
    }

    /// Applies the leader's assignments, once they are durable.
    pub(super) fn assign(&mut self, mut assignments: BTreeMap<String, Bytes>) {
        self.assignment_bytes = assignments.values().map(Bytes::len).sum();
        for (id, member) in &mut self.by_id {
            member.assignment = assignments.remove(id).unwrap_or_default();
        }
    }

    pub(super) fn assignment_bytes(&self) -> usize {
        self.assignment_bytes
    }

    /// Allocates the next number in the members' order of arrival.
    pub(super) fn next_arrival(&mut self) -> u64 {
        self.next_arrival += 1;
        self.next_arrival
    }

    /// Adds a member under a new id. A static member's instance id must be free.
    fn insert(&mut self, id: String, member: Member) {
        debug_assert!(!self.by_id.contains_key(&id), "member ids are fresh");
        if let Some(instance) = &member.group_instance_id {
            self.by_instance.insert(instance.clone(), id.clone());
        }
        self.count_in(&member);
        self.awaiting_join += usize::from(member.is_awaiting_join());
        self.by_arrival.insert(member.arrival, id.clone());
        self.by_id.insert(id, member);
    }

    /// Removes a member, including its parked requests.
    fn take(&mut self, id: &str) -> Option<Member> {
        let member = self.by_id.remove(id)?;
        if let Some(instance) = &member.group_instance_id
            && self.by_instance.get(instance).is_some_and(|owner| owner == id)
        {
            self.by_instance.remove(instance);
        }
        self.count_out(&member);
        self.awaiting_join -= usize::from(member.is_awaiting_join());
        self.by_arrival.remove(&member.arrival);
        Some(member)
    }

    /// Replaces a member's protocols and timeouts.
    pub(super) fn update(&mut self, id: &str, protocols: Vec<Protocol>, session: Duration, rebalance: Duration) {
        let Some(mut member) = self.by_id.remove(id) else { return };
        self.count_out(&member);
        member.protocols = protocols;
        member.session_timeout = session;
        member.rebalance_timeout = rebalance;
        self.count_in(&member);
        self.by_id.insert(id.to_owned(), member);
    }

    /// Parks a JoinGroup and returns the one that it displaces.
    pub(super) fn park_join(&mut self, id: &str, join: ParkedJoin) -> Option<ParkedJoin> {
        let displaced = self.by_id.get_mut(id)?.join.replace(join);
        self.awaiting_join += usize::from(displaced.is_none());
        displaced
    }

    /// Removes the parked JoinGroup so that the caller can complete it.
    pub(super) fn take_join(&mut self, id: &str) -> Option<ParkedJoin> {
        let taken = self.by_id.get_mut(id)?.join.take();
        self.awaiting_join -= usize::from(taken.is_some());
        taken
    }

    fn count_in(&mut self, member: &Member) {
        self.bytes += member.bytes();
        for name in distinct_names(&member.protocols) {
            *self.protocol_counts.entry(name.to_owned()).or_default() += 1;
        }
    }

    fn count_out(&mut self, member: &Member) {
        self.bytes -= member.bytes();
        for name in distinct_names(&member.protocols) {
            let left = self.protocol_counts.get_mut(name).map(|count| {
                *count -= 1;
                *count
            });
            if left == Some(0) {
                self.protocol_counts.remove(name);
            }
        }
    }

    /// The member with this id.
    pub(crate) fn get(&self, id: &str) -> Option<&Member> {
        self.by_id.get(id)
    }

    /// Mutable access to a member. The caller must not change anything that the totals count.
    pub(super) fn get_mut(&mut self, id: &str) -> Option<&mut Member> {
        self.by_id.get_mut(id)
    }

    /// True if `id` is a member.
    pub(crate) fn contains(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    /// The member that owns a `group.instance.id`.
    pub(crate) fn owner_of(&self, instance: &str) -> Option<&str> {
        self.by_instance.get(instance).map(String::as_str)
    }

    /// Number of members.
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// True without members.
    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Ids and members, by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.by_id.iter()
    }

    /// All member ids.
    pub(super) fn ids(&self) -> Vec<String> {
        self.by_id.keys().cloned().collect()
    }

    /// Members with a parked JoinGroup.
    pub(crate) fn awaiting_join(&self) -> usize {
        self.awaiting_join
    }

    /// Memory that all members take.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The largest rebalance timeout of any member.
    pub(crate) fn rebalance_timeout(&self) -> Duration {
        self.by_id.values().map(|member| member.rebalance_timeout).max().unwrap_or_default()
    }

    /// The oldest member that satisfies `fits`.
    fn oldest(&self, fits: impl Fn(&Member) -> bool) -> Option<&String> {
        self.by_arrival.values().find(|id| self.by_id.get(*id).is_some_and(&fits))
    }

    /// Whether all members support some protocol of `offered`.
    pub(super) fn share_protocol(&self, offered: &[Protocol]) -> bool {
        offered.iter().any(|protocol| self.protocol_counts.get(&protocol.name) == Some(&self.len()))
    }

    /// Selects the protocol with the most votes among those that all members support. The first name wins a tie.
    pub(super) fn select_protocol(&self) -> Option<String> {
        let common = self.protocol_counts.iter().filter(|(_, count)| **count == self.len());
        let candidates: BTreeSet<&str> = common.map(|(name, _)| name.as_str()).collect();
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.by_id.values() {
            if let Some(name) = member.vote(&candidates) {
                *votes.entry(name).or_default() += 1;
            }
        }
        let best = votes.values().copied().max()?;
        votes.into_iter().find(|(_, count)| *count == best).map(|(name, _)| name.to_owned())
    }

    /// Panics unless the totals agree with the members.
    #[cfg(test)]
    pub(super) fn check(&self) {
        assert_eq!(self.awaiting_join, self.by_id.values().filter(|member| member.is_awaiting_join()).count());
        assert_eq!(self.bytes, self.by_id.values().map(Member::bytes).sum::<usize>());
        let statics = self.by_id.iter().filter(|(_, member)| member.is_static());
        let index: BTreeMap<String, String> =
            statics.map(|(id, member)| (member.group_instance_id.clone().unwrap(), id.clone())).collect();
        assert_eq!(self.by_instance, index);
        let arrivals: BTreeMap<u64, String> =
            self.by_id.iter().map(|(id, member)| (member.arrival, id.clone())).collect();
        assert_eq!(self.by_arrival, arrivals);
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for member in self.by_id.values() {
            for name in distinct_names(&member.protocols) {
                *counts.entry(name.to_owned()).or_default() += 1;
            }
        }
        assert_eq!(self.protocol_counts, counts);
    }
}

/// Protocol names without repetitions: a client may send one twice, and it must not count as two members.
fn distinct_names(protocols: &[Protocol]) -> BTreeSet<&str> {
    protocols.iter().map(|protocol| protocol.name.as_str()).collect()
}
