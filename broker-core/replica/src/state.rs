//! A pure state machine for one partition's replicas.
//!
//! It decides the high watermark and when the ISR should change. `roles` feeds it and applies its decisions. A
//! replica's "end" is its durable end offset: on disk, or only written for topics with `ack.durability=page-cache`.
//!
//! - Invariant 2: the high watermark never goes back within a leader epoch, and covers only records that every member
//!   of the *maximal* ISR has. That is the committed ISR plus a follower that is about to join. A follower that is
//!   about to leave counts until the controller has agreed.
//! - Invariant 1: nothing is committed while replicas outside the ISR are eligible to lead. A leader with enough
//!   in-sync replicas first asks the controller to drop them.
//! - Below `min.insync.replicas` nothing is committed, with one exception. A new leader cannot know which of the records
//!   that it inherits were acknowledged. The last node of a two-node cluster therefore commits them all, once it has had
//!   the other replica dropped from the eligible ones.
//! - Invariant 3: metadata of an older partition epoch is ignored, and a follower's fetch counts for its own epoch only.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use levada_env::Instant;
use levada_env::time::Duration;

use levada_broker_quorum::PartitionImage;

/// A follower's progress, as the leader knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Follower {
    /// The follower's durable end offset. `None` before its first fetch in this leader epoch.
    end: Option<i64>,
    /// When it was last caught up.
    caught_up: Option<Instant>,
    /// The leader's log end offset at the follower's last fetch, and the time of that fetch.
    last_fetch: Option<(i64, Instant)>,
    /// Its broker epoch, which it sends with each fetch.
    broker_epoch: i64,
    /// Its log start offset, as of its last fetch.
    log_start: i64,
    /// At its last fetch it still had records that the leader has deleted.
    has_deleted_records: bool,
}

impl Follower {
    const UNKNOWN: Self = Self {
        end: None,
        caught_up: None,
        last_fetch: None,
        broker_epoch: -1,
        log_start: 0,
        has_deleted_records: false,
    };
}

/// An ISR change that the controller has not decided yet. A joining follower already counts for the high watermark, and
/// a leaving one still does.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Pending {
    entering: Option<i32>,
    proposal: IsrProposal,
    /// Whether a request is in flight. If not, the proposal is sent again.
    in_flight: bool,
}

/// The ISR that a leader proposes to the controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrProposal {
    /// The epoch in which it leads.
    pub leader_epoch: i32,
    /// The partition epoch that it knows.
    pub partition_epoch: i32,
    /// The ISR with the broker epoch of each member, or -1 if the leader does not know it.
    pub isr: Vec<(i32, i64)>,
}

/// The controller's response to a proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IsrChangeResult {
    /// The change was accepted. The new state also arrives with the metadata.
    Changed(PartitionImage),
    /// A follower is not eligible for the ISR. The leader continues with the committed ISR.
    Ineligible,
    /// The proposal was stale, and newer metadata will arrive.
    Outdated,
    /// There was no response, and the proposal is sent again.
    Lost,
}

/// This broker's role in the partition.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Role {
    Leader { start: i64, end: i64, followers: BTreeMap<i32, Follower>, pending: Option<Pending> },
    Follower,
}

/// The role change that new metadata requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transition {
    /// Nothing changes for this broker's role.
    None,
    /// This broker becomes the leader of a new epoch.
    Lead,
    /// This broker follows the given one, or nobody if it is -1. Waiting producers fail, and replication restarts even
    /// if the leader is the same.
    Follow(i32),
}

/// Limits that a partition's topic sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limits {
    /// `min.insync.replicas`.
    pub min_insync: usize,
    /// `replica.lag.time.max.ms`.
    pub lag_time: Duration,
}

/// The replication state of one partition on this broker: its role, its metadata and its high watermark.
#[derive(Debug, Clone)]
pub(crate) struct ReplicaState {
    me: i32,
    image: PartitionImage,
    role: Role,
    high_watermark: i64,
    in_sync_end: i64,
    /// Brokers that are stopped or stopping, and cannot join the ISR.
    inactive: BTreeSet<i32>,
    /// This is the last running node of a two-node cluster.
    stands_alone: bool,
}

impl ReplicaState {
    /// A replica that was just loaded and follows nobody yet. `high_watermark` is the checkpoint's, and at most the log
    /// end offset.
    pub(crate) fn new(me: i32, high_watermark: i64) -> Self {
        let image = PartitionImage { leader: -1, leader_epoch: -1, partition_epoch: -1, ..PartitionImage::default() };
        let inactive = BTreeSet::new();
        Self { me, image, role: Role::Follower, high_watermark, in_sync_end: 0, inactive, stands_alone: false }
    }

    /// The high watermark. Consumers see only the records below it.
    pub(crate) fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The exclusive end offset up to which every in-sync replica has the leader's log. It exceeds the high watermark
    /// while the ISR is below `min.insync.replicas`.
    pub(crate) fn in_sync_end(&self) -> i64 {
        self.in_sync_end
    }

    /// The partition in the latest metadata that was applied.
    pub(crate) fn image(&self) -> &PartitionImage {
        &self.image
    }

    /// Whether this broker leads.
    pub(crate) fn leads(&self) -> bool {
        matches!(self.role, Role::Leader { .. })
    }

    /// Applies newer metadata. `log_end` is the current log end offset, and `end` the durable one.
    pub(crate) fn apply_image(&mut self, new: &PartitionImage, log_end: i64, end: i64, now: Instant) -> Transition {
        // Metadata that is already known must not cancel a pending ISR change.
        if new.partition_epoch <= self.image.partition_epoch || new.leader_epoch < self.image.leader_epoch {
            return Transition::None;
        }
        let newer_leader = new.leader_epoch > self.image.leader_epoch;
        let old = std::mem::replace(&mut self.image, new.clone());
        let me = self.me;
        if new.leader != me {
            let unchanged = !newer_leader && matches!(self.role, Role::Follower) && old.leader == new.leader;
            self.role = Role::Follower;
            return if unchanged { Transition::None } else { Transition::Follow(new.leader) };
        }
        let others = || new.replicas.iter().copied().filter(move |id| *id != me);
        match &mut self.role {
            Role::Leader { followers, pending, .. } if !newer_leader => {
                followers.retain(|id, _| new.replicas.contains(id));
                for id in others() {
                    followers.entry(id).or_insert(Follower::UNKNOWN);
                }
                *pending = None;
                Transition::None
            }
            role => {
                // ISR members count as caught up now, and have the whole lag time for their first fetch.
                let follower = |id| Follower { caught_up: new.isr.contains(&id).then_some(now), ..Follower::UNKNOWN };
                let followers = others().map(|id| (id, follower(id))).collect();
                *role = Role::Leader { start: log_end, end, followers, pending: None };
                self.in_sync_end = 0;
                Transition::Lead
            }
        }
    }

    /// The in-sync followers whose logs are known to reach `offset`, each with its end offset.
    pub(crate) fn followers_at(&self, offset: i64) -> Vec<(i32, i64)> {
        let Role::Leader { followers, .. } = &self.role else { return Vec::new() };
        let reaching = |(id, known): (&i32, &Follower)| {
            let is_in_sync = self.image.isr.contains(id) && !self.inactive.contains(id);
            known.end.filter(|end| is_in_sync && (known.log_start..=*end).contains(&offset)).map(|end| (*id, end))
        };
        followers.iter().filter_map(reaching).collect()
    }

    /// Whether a follower that is still fetching has the log up to `end_offset`, even if it is not in sync yet.
    pub(crate) fn has_follower_past(&self, end_offset: i64, limits: Limits, now: Instant) -> bool {
        let Role::Leader { followers, .. } = &self.role else { return false };
        followers.values().any(|known| {
            known.end >= Some(end_offset)
                && known.last_fetch.is_some_and(|(_, at)| now.saturating_duration_since(at) <= limits.lag_time)
        })
    }

    /// Sets the replicas that cannot join the ISR. Outside the ISR they do not hold back the high watermark, even if
    /// they were caught up recently.
    pub(crate) fn set_inactive(&mut self, inactive: BTreeSet<i32>) {
        if let Role::Leader { followers, .. } = &mut self.role {
            // A broker may return with an empty log. Producers must not wait while it catches up.
            for (_, known) in followers.iter_mut().filter(|(id, _)| inactive.contains(id)) {
                (known.caught_up, known.last_fetch) = (None, None);
            }
        }
        self.inactive = inactive;
    }

    /// Sets whether this is the last running node of a two-node cluster.
    pub(crate) fn set_stands_alone(&mut self, stands_alone: bool) {
        self.stands_alone = stands_alone;
    }

    /// Whether this leader must commit the records of earlier epochs without enough in-sync replicas.
    fn commits_inherited(&self) -> bool {
        self.stands_alone && matches!(self.role, Role::Leader { start, .. } if self.high_watermark < start)
    }

    /// Records this broker's durable end offset.
    pub(crate) fn own_end(&mut self, end: i64) {
        if let Role::Leader { end: own, .. } = &mut self.role {
            *own = (*own).max(end);
        }
    }

    /// Records a follower's fetch at `end`, below which it has everything. `leader_end` is the leader's log end offset.
    pub(crate) fn fetched(&mut self, follower: i32, broker_epoch: i64, end: i64, leader_end: i64, now: Instant) {
        let Role::Leader { followers, .. } = &mut self.role else { return };
        let Some(known) = followers.get_mut(&follower) else { return };
        if broker_epoch != -1 && broker_epoch < known.broker_epoch {
            return;
        }
        if end >= leader_end {
            known.caught_up = Some(now);
        } else if let Some((_, at)) = known.last_fetch.filter(|(seen, _)| end >= *seen) {
            // The follower has reached the leader's log end as of its previous fetch.
            known.caught_up = known.caught_up.max(Some(at));
        }
        known.end = Some(end);
        known.last_fetch = Some((leader_end, now));
        known.broker_epoch = broker_epoch.max(known.broker_epoch);
    }

    /// Whether the follower repeats its previous fetch offset `end`, although that fetch had records to return. The
    /// follower may have rejected them.
    pub(crate) fn repeats_fetch(&self, follower: i32, end: i64) -> bool {
        let Role::Leader { followers, .. } = &self.role else { return false };
        let known = followers.get(&follower).filter(|known| known.end == Some(end));
        known.and_then(|known| known.last_fetch).is_some_and(|(leader_end, _)| leader_end > end)
    }

    /// Records a follower's log start offset. The leader's is `leader_start`.
    pub(crate) fn follower_starts_at(&mut self, follower: i32, log_start: i64, leader_start: i64) {
        if let Role::Leader { followers, .. } = &mut self.role
            && let Some(known) = followers.get_mut(&follower)
        {
            (known.log_start, known.has_deleted_records) = (log_start, log_start < leader_start);
        }
    }

    /// The lowest log start offset of the followers that could be elected. A failover cannot restore a deleted record
    /// below it.
    pub(crate) fn low_watermark(&self) -> i64 {
        let Role::Leader { followers, pending, .. } = &self.role else { return 0 };
        let entering = pending.as_ref().and_then(|pending| pending.entering);
        let may_lead =
            |id: &i32| self.image.isr.contains(id) || self.image.eligible.contains(id) || entering == Some(*id);
        followers.iter().filter(|(id, _)| may_lead(id)).map(|(_, known)| known.log_start).min().unwrap_or(i64::MAX)
    }

    /// Advances the high watermark as far as possible. Returns the new value if it moved.
    pub(crate) fn advance(&mut self, limits: Limits, now: Instant) -> Option<i64> {
        let Role::Leader { start, end, followers, pending } = &self.role else { return None };
        let mut lowest = *end;
        for (id, follower) in followers {
            let counts = self.image.isr.contains(id)
                || pending.as_ref().is_some_and(|pending| pending.entering == Some(*id))
                || (!self.inactive.contains(id) && is_recent(follower, limits.lag_time, now));
            if counts {
                lowest = lowest.min(follower.end.unwrap_or(i64::MIN));
            }
        }
        let may_commit = self.has_enough_in_sync(limits);
        if may_commit && !self.image.eligible.is_empty() {
            // Hold back `acks=1` as well. Its records may be lost only while the ISR is below `min.insync.replicas`.
            return None;
        }
        self.in_sync_end = self.in_sync_end.max(lowest);
        let committed = if may_commit {
            lowest
        } else if self.commits_inherited() && self.image.eligible.is_empty() {
            lowest.min(*start)
        } else {
            return None;
        };
        (committed > self.high_watermark).then(|| {
            self.high_watermark = committed;
            committed
        })
    }

    fn has_enough_in_sync(&self, limits: Limits) -> bool {
        self.image.isr.len() >= self.image.min_insync(limits.min_insync)
    }

    /// Applies the leader's high watermark on a follower, up to its own durable end. Returns the new value if it moved.
    pub(crate) fn update_high_watermark_from_leader(&mut self, high_watermark: i64, own_end: i64) -> Option<i64> {
        let new = high_watermark.min(own_end);
        (!self.leads() && new > self.high_watermark).then(|| {
            self.high_watermark = new;
            new
        })
    }

    /// Records a truncation. It goes below the high watermark only after an election outside the ISR.
    pub(crate) fn truncated(&mut self, log_end: i64) {
        self.high_watermark = self.high_watermark.min(log_end);
        self.in_sync_end = self.in_sync_end.min(log_end);
    }

    /// Sets the high watermark against the rules, to test the checks.
    #[cfg(test)]
    pub(super) fn force_high_watermark(&mut self, offset: i64) {
        self.high_watermark = self.high_watermark.max(offset);
    }

    /// The ISR to propose now, if it differs from the committed one and no request is in flight. After a lost response
    /// the same ISR is proposed again, since the controller may have accepted it. `may_enter` returns whether a broker
    /// is registered and active with the given broker epoch.
    pub(crate) fn propose_isr(
        &mut self,
        limits: Limits,
        now: Instant,
        may_enter: impl Fn(i32, i64) -> bool,
    ) -> Option<IsrProposal> {
        let acknowledged = self.high_watermark.max(self.in_sync_end);
        // Any ISR change request that meets `min.insync.replicas` makes the controller drop the eligible replicas.
        // So does a request of the last node of two that changes nothing.
        let drops_eligible =
            (self.has_enough_in_sync(limits) || self.commits_inherited()) && !self.image.eligible.is_empty();
        let Role::Leader { start, end, followers, pending } = &mut self.role else { return None };
        if let Some(pending) = pending {
            return (!std::mem::replace(&mut pending.in_flight, true)).then(|| pending.proposal.clone());
        }
        let is_in = |id: &i32| self.image.isr.contains(id);
        let has_all = |follower: &Follower| {
            !follower.has_deleted_records && follower.end.is_some_and(|end| end >= acknowledged && end >= *start)
        };
        let entering =
            followers.iter().find(|(id, known)| !is_in(id) && has_all(known) && may_enter(**id, known.broker_epoch));
        let entering = entering.map(|(id, _)| *id);
        let isr: Vec<i32> = if entering.is_some() {
            self.image.isr.iter().copied().chain(entering).collect()
        } else {
            let lags = |id: &i32| {
                followers.get(id).is_some_and(|known| {
                    known.end.is_none_or(|theirs| theirs < *end) && !is_recent(known, limits.lag_time, now)
                })
            };
            let staying: Vec<i32> = self.image.isr.iter().copied().filter(|id| !lags(id)).collect();
            if staying.len() == self.image.isr.len() && !drops_eligible {
                return None;
            }
            staying
        };
        let with_epoch = |id: i32| (id, followers.get(&id).map_or(-1, |known| known.broker_epoch));
        let proposal = IsrProposal {
            leader_epoch: self.image.leader_epoch,
            partition_epoch: self.image.partition_epoch,
            isr: isr.into_iter().map(with_epoch).collect(),
        };
        *pending = Some(Pending { entering, proposal: proposal.clone(), in_flight: true });
        Some(proposal)
    }

    /// Applies the controller's response to the last [`Self::propose_isr`].
    pub(crate) fn on_isr_response(&mut self, response: IsrChangeResult) {
        let Role::Leader { pending, followers, .. } = &mut self.role else { return };
        let Some(pending_change) = pending else { return };
        match response {
            IsrChangeResult::Changed(new) if new.leader == self.me && new.leader_epoch == self.image.leader_epoch => {
                if new.partition_epoch > self.image.partition_epoch {
                    // A removed replica may come back without data.
                    followers.retain(|id, _| new.replicas.contains(id));
                    self.image = new;
                    *pending = None;
                }
            }
            // An earlier attempt of the request may still be in flight and be accepted. Proposing the unchanged ISR
            // raises the partition epoch, which fences that attempt. Until then the follower still counts for the high
            // watermark.
            IsrChangeResult::Ineligible => {
                pending_change.in_flight = false;
                pending_change.proposal.isr.retain(|(id, _)| self.image.isr.contains(id));
            }
            IsrChangeResult::Lost => pending_change.in_flight = false,
            // Newer metadata will replace the whole state. Until then the joining follower still counts for the high
            // watermark.
            IsrChangeResult::Changed(_) | IsrChangeResult::Outdated => {}
        }
    }
}

fn is_recent(follower: &Follower, lag_time: Duration, now: Instant) -> bool {
    follower.caught_up.is_some_and(|at| now.saturating_duration_since(at) <= lag_time)
}
