//! What a broker knows of one partition's replicas, and what follows from it: a pure state machine.
//!
//! It decides the high watermark and when the in-sync set should change; [`super::Partition`] feeds it and carries out what it
//! says. "End" means how far a replica has the log safely: on disk, or for topics with `ack.durability=page-cache` written.
//!
//! - Invariant 2: the high watermark never goes back within a leader epoch, and passes only what every member of the
//!   *maximal* in-sync set has. That set is the committed one and a follower that is about to enter; who is about to leave counts
//!   until the controller has agreed.
//! - Invariant 1: nothing is committed while replicas outside of the set are eligible to lead. A leader with enough in-sync replicas first
//!   has the controller drop them.
//! - Invariant 3: metadata of an older partition epoch is ignored, and a follower's fetch counts for its own epoch only.

use std::collections::{BTreeMap, BTreeSet};

use levada_env::Instant;
use levada_env::time::Duration;

use levada_broker_quorum::PartitionImage;

/// How far a follower is, as the leader knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Follower {
    /// Its end; `None` before its first fetch in this leader epoch.
    end: Option<i64>,
    /// When it last had everything.
    caught_up: Option<Instant>,
    /// The leader's end at its last fetch, and when that was.
    last_fetch: Option<(i64, Instant)>,
    /// Its registration, as it says with each fetch.
    broker_epoch: i64,
    /// Its log start offset, as of its last fetch.
    log_start: i64,
    /// At its last fetch it still had records that the leader has deleted.
    has_deleted_records: bool,
}

impl Follower {
    const UNHEARD: Self = Self {
        end: None,
        caught_up: None,
        last_fetch: None,
        broker_epoch: -1,
        log_start: 0,
        has_deleted_records: false,
    };
}

/// A change of the in-sync set that the controller has not decided yet. Who comes in by it counts for the high watermark
/// already, who goes still does.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Pending {
    entering: Option<i32>,
    wanted: WantedIsr,
    /// Whether an answer is on its way; otherwise the same is asked again.
    asked: bool,
}

/// What the leader asks of the controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WantedIsr {
    /// The epoch in which it leads.
    pub leader_epoch: i32,
    /// The partition epoch that it knows.
    pub partition_epoch: i32,
    /// The set with the broker epoch of each member, as far as the leader has heard it; -1 otherwise.
    pub isr: Vec<(i32, i64)>,
}

/// How the controller answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IsrAnswer {
    /// It agreed; the new state comes with the metadata as well.
    Changed(PartitionImage),
    /// A follower may not be in sync: the leader goes on with the committed set.
    Ineligible,
    /// What was asked is out of date; the metadata that says so is on its way.
    Outdated,
    /// No answer: the same is asked again.
    Lost,
}

/// Leads, or follows somebody.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Role {
    Leader { start: i64, end: i64, followers: BTreeMap<i32, Follower>, pending: Option<Pending> },
    Follower,
}

/// What to do after new metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transition {
    /// Nothing changes for this broker's role.
    None,
    /// It leads from now on, in a new epoch.
    Lead,
    /// Somebody else does (-1: nobody). Waiting producers are told, and copying starts anew, also from the same leader.
    Follow(i32),
}

/// Limits that a partition's topic sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// `min.insync.replicas`.
    pub min_insync: usize,
    /// `replica.lag.time.max.ms`.
    pub lag_time: Duration,
}

/// See the module.
#[derive(Debug, Clone)]
pub struct ReplicaState {
    me: i32,
    image: PartitionImage,
    role: Role,
    high_watermark: i64,
    in_sync_end: i64,
    /// Brokers that are stopped or about to stop: they can't come in sync.
    inactive: BTreeSet<i32>,
}

impl ReplicaState {
    /// A replica that has just been loaded and follows nobody yet. `high_watermark` is what the checkpoint says, at most the log's
    /// end.
    pub fn new(me: i32, high_watermark: i64) -> Self {
        let image = PartitionImage { leader: -1, leader_epoch: -1, partition_epoch: -1, ..PartitionImage::default() };
        Self { me, image, role: Role::Follower, high_watermark, in_sync_end: 0, inactive: BTreeSet::new() }
    }

    /// Exclusive: consumers see what is below.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// Exclusive: every in-sync replica has this leader's log up to here. It passes the high watermark while too few are in sync.
    pub(crate) fn in_sync_end(&self) -> i64 {
        self.in_sync_end
    }

    /// The partition as the metadata had it last.
    pub fn image(&self) -> &PartitionImage {
        &self.image
    }

    /// Whether this broker leads.
    pub fn leads(&self) -> bool {
        matches!(self.role, Role::Leader { .. })
    }

    /// Take in newer metadata. `log_end` is the log's end at this moment, `end` how far it is safe.
    pub(crate) fn take_in(&mut self, new: &PartitionImage, log_end: i64, end: i64, now: Instant) -> Transition {
        // What is known already says nothing about a change of the in-sync set that is being asked for.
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
                    followers.entry(id).or_insert(Follower::UNHEARD);
                }
                *pending = None;
                Transition::None
            }
            role => {
                // Members of the set have had everything until now; they get the whole lag time to show up.
                let follower = |id| Follower { caught_up: new.isr.contains(&id).then_some(now), ..Follower::UNHEARD };
                let followers = others().map(|id| (id, follower(id))).collect();
                *role = Role::Leader { start: log_end, end, followers, pending: None };
                self.in_sync_end = 0;
                Transition::Lead
            }
        }
    }

    /// Followers in sync that have the log beyond `offset`, as far as the leader has heard.
    pub(crate) fn followers_beyond(&self, offset: i64) -> Vec<i32> {
        let Role::Leader { followers, .. } = &self.role else { return Vec::new() };
        let is_beyond = |(id, known): &(&i32, &Follower)| {
            self.image.isr.contains(id) && !self.inactive.contains(id) && known.end.is_some_and(|end| end > offset)
        };
        followers.iter().filter(is_beyond).map(|(id, _)| *id).collect()
    }

    /// Says which replicas may not come in sync. One outside of the set holds nothing up then, however recently it was there.
    pub(crate) fn set_inactive(&mut self, inactive: BTreeSet<i32>) {
        if let Role::Leader { followers, .. } = &mut self.role {
            // A broker may come back with an empty log. Producers must not wait while it copies.
            for (_, known) in followers.iter_mut().filter(|(id, _)| inactive.contains(id)) {
                (known.caught_up, known.last_fetch) = (None, None);
            }
        }
        self.inactive = inactive;
    }

    /// This broker has the log safely up to `end`.
    pub(crate) fn own_end(&mut self, end: i64) {
        if let Role::Leader { end: own, .. } = &mut self.role {
            *own = (*own).max(end);
        }
    }

    /// A follower's fetch at `end`: it has everything below. `leader_end` is the log's end.
    pub(crate) fn fetched(&mut self, follower: i32, broker_epoch: i64, end: i64, leader_end: i64, now: Instant) {
        let Role::Leader { followers, .. } = &mut self.role else { return };
        let Some(known) = followers.get_mut(&follower) else { return };
        if broker_epoch != -1 && broker_epoch < known.broker_epoch {
            return;
        }
        if end >= leader_end {
            known.caught_up = Some(now);
        } else if let Some((_, at)) = known.last_fetch.filter(|(seen, _)| end >= *seen) {
            // It has all that there was when it asked last.
            known.caught_up = known.caught_up.max(Some(at));
        }
        known.end = Some(end);
        known.last_fetch = Some((leader_end, now));
        known.broker_epoch = broker_epoch.max(known.broker_epoch);
    }

    /// Whether a follower that fetches at `end` did so last time too, although there were records to get: it may have rejected them.
    pub(crate) fn repeats_fetch(&self, follower: i32, end: i64) -> bool {
        let Role::Leader { followers, .. } = &self.role else { return false };
        let known = followers.get(&follower).filter(|known| known.end == Some(end));
        known.and_then(|known| known.last_fetch).is_some_and(|(leader_end, _)| leader_end > end)
    }

    /// A follower's fetch says that its log starts at `log_start`. The leader's starts at `leader_start`.
    pub(crate) fn follower_starts_at(&mut self, follower: i32, log_start: i64, leader_start: i64) {
        if let Role::Leader { followers, .. } = &mut self.role
            && let Some(known) = followers.get_mut(&follower)
        {
            (known.log_start, known.has_deleted_records) = (log_start, log_start < leader_start);
        }
    }

    /// The lowest log start offset of the followers that could be elected: a failover brings back no record below it.
    pub(crate) fn low_watermark(&self) -> i64 {
        let Role::Leader { followers, pending, .. } = &self.role else { return 0 };
        let entering = pending.as_ref().and_then(|pending| pending.entering);
        let may_lead =
            |id: &i32| self.image.isr.contains(id) || self.image.eligible.contains(id) || entering == Some(*id);
        followers.iter().filter(|(id, _)| may_lead(id)).map(|(_, known)| known.log_start).min().unwrap_or(i64::MAX)
    }

    /// Move the high watermark as far as it may go; the new one if it has moved.
    pub fn advance(&mut self, limits: Limits, now: Instant) -> Option<i64> {
        let Role::Leader { end, followers, pending, .. } = &self.role else { return None };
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
            // `acks=1` waits too: only below the minimum may its records be lost.
            return None;
        }
        self.in_sync_end = self.in_sync_end.max(lowest);
        (may_commit && lowest > self.high_watermark).then(|| {
            self.high_watermark = lowest;
            lowest
        })
    }

    fn has_enough_in_sync(&self, limits: Limits) -> bool {
        self.image.isr.len() >= self.image.min_insync(limits.min_insync)
    }

    /// A follower learns how far the leader is: it may show what it has itself.
    pub(crate) fn leader_says(&mut self, high_watermark: i64, own_end: i64) -> Option<i64> {
        let new = high_watermark.min(own_end);
        (!self.leads() && new > self.high_watermark).then(|| {
            self.high_watermark = new;
            new
        })
    }

    /// The log was cut: below the high watermark only after an election outside of the in-sync set.
    pub(crate) fn truncated(&mut self, log_end: i64) {
        self.high_watermark = self.high_watermark.min(log_end);
        self.in_sync_end = self.in_sync_end.min(log_end);
    }

    /// For tests of the checks: whatever the rules say.
    #[cfg(test)]
    pub(super) fn force_high_watermark(&mut self, offset: i64) {
        self.high_watermark = self.high_watermark.max(offset);
    }

    /// The in-sync set that the leader wants now, if it differs from the committed one and no answer is on its way. After a lost
    /// answer the same set again: the controller may have agreed to it.
    /// `may_enter` says whether a broker is registered, active and the one that fetches.
    pub(crate) fn wanted_isr(
        &mut self,
        limits: Limits,
        now: Instant,
        may_enter: impl Fn(i32, i64) -> bool,
    ) -> Option<WantedIsr> {
        let acknowledged = self.high_watermark.max(self.in_sync_end);
        // The controller drops the eligible replicas with any request for a set that is large enough.
        let drops_eligible = self.has_enough_in_sync(limits) && !self.image.eligible.is_empty();
        let Role::Leader { start, end, followers, pending } = &mut self.role else { return None };
        if let Some(pending) = pending {
            return (!std::mem::replace(&mut pending.asked, true)).then(|| pending.wanted.clone());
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
        let wanted = WantedIsr {
            leader_epoch: self.image.leader_epoch,
            partition_epoch: self.image.partition_epoch,
            isr: isr.into_iter().map(with_epoch).collect(),
        };
        *pending = Some(Pending { entering, wanted: wanted.clone(), asked: true });
        Some(wanted)
    }

    /// The controller's answer to the last [`Self::wanted_isr`].
    pub(crate) fn answered(&mut self, answer: IsrAnswer) {
        let Role::Leader { pending, followers, .. } = &mut self.role else { return };
        let Some(asked) = pending else { return };
        match answer {
            IsrAnswer::Changed(new) if new.leader == self.me && new.leader_epoch == self.image.leader_epoch => {
                if new.partition_epoch > self.image.partition_epoch {
                    // One that has gone may come back without data.
                    followers.retain(|id, _| new.replicas.contains(id));
                    self.image = new;
                    *pending = None;
                }
            }
            // An earlier copy of the question may still be on its way and be agreed to. Asking for the set as it is raises the
            // partition epoch, which makes such a copy void; until then the follower keeps counting.
            IsrAnswer::Ineligible => {
                asked.asked = false;
                asked.wanted.isr.retain(|(id, _)| self.image.isr.contains(id));
            }
            IsrAnswer::Lost => asked.asked = false,
            // Newer metadata replaces the whole state; until then who was to come in keeps counting.
            IsrAnswer::Changed(_) | IsrAnswer::Outdated => {}
        }
    }
}

fn is_recent(follower: &Follower, lag_time: Duration, now: Instant) -> bool {
    follower.caught_up.is_some_and(|at| now.saturating_duration_since(at) <= lag_time)
}
