//! How long a node may answer as a leader without news of the controller.
//!
//! The controller takes a silent node for gone, and then others lead in its place. Such a node can't hear of that: if it went on, it would
//! acknowledge records that nobody ever sees. So each node answers for what it leads only while it holds a lease, and every lease ends
//! before the controller may take its node for gone.
//!
//! - The controller asks the other voters whether it still is the controller. Another one begins to watch after that at the earliest, and has
//!   to be patient for [`SILENCE`](super::liveness::SILENCE) as well.
//! - Each node says with its answers when they were sent, by its own clock. The controller repeats what it has heard last. So the node knows a
//!   time before which the lease can't have been given, however late the message comes, and no two clocks are compared.

use levada_env::time::Duration;
use levada_env::{Env, Instant};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::liveness::SILENCE;

/// Less than the controller's patience, as clocks may run at somewhat different speeds.
const LEASE: Duration = SILENCE.saturating_sub(Duration::from_millis(200));

/// What the controller gives a node with each question.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The stamp in the node's last answer.
    pub heard: u64,
    /// Milliseconds that the node may go on after it sent that answer.
    pub millis: u64,
    /// The grant counts only at a node that has the metadata up to this offset. A fenced node first has to learn what it no longer leads.
    #[serde(default)]
    pub metadata_offset: i64,
}

/// This node's own lease, and what it may give to others while it is the controller.
pub(super) struct Lease {
    started: Instant,
    /// Stamps are counted from here, so that one of an earlier start is none of this one.
    first_stamp: u64,
    until: watch::Sender<Option<Instant>>,
    /// When this node last knew for certain that it was the controller.
    confirmed: Mutex<Option<Instant>>,
}

impl Lease {
    /// None yet.
    pub(super) fn new(env: &Env) -> Self {
        Self {
            started: env.clock.now(),
            first_stamp: env.rng.next_u64() >> 1,
            until: watch::Sender::new(None),
            confirmed: Mutex::default(),
        }
    }

    /// Whether this node holds it.
    pub(super) fn is_held(&self, now: Instant) -> bool {
        self.until.borrow().is_some_and(|until| now < until)
    }

    /// How long this node has been without it.
    pub(super) fn lapsed_for(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.until.borrow().unwrap_or(self.started))
    }

    /// Hears of every new end of the lease.
    pub(super) fn watch(&self) -> watch::Receiver<Option<Instant>> {
        self.until.subscribe()
    }

    /// This node was the controller at `at`.
    pub(super) fn confirm(&self, at: Instant) {
        *self.confirmed.lock() = Some(at);
        self.extend(at + LEASE);
    }

    /// For a node whose last answer had the stamp `heard`.
    pub(super) fn grant(&self, heard: u64, metadata_offset: i64, now: Instant) -> Option<Grant> {
        let end = (*self.confirmed.lock())? + LEASE;
        let millis = end.saturating_duration_since(now).as_millis() as u64;
        (millis > 0).then_some(Grant { heard, millis, metadata_offset })
    }

    /// For an answer that is sent now.
    pub(super) fn stamp(&self, now: Instant) -> u64 {
        self.first_stamp + now.saturating_duration_since(self.started).as_millis() as u64
    }

    /// Takes what the controller gives. This node has applied the metadata up to `applied`.
    pub(super) fn take(&self, grant: Grant, applied: i64, now: Instant) {
        let Some(sent) = grant.heard.checked_sub(self.first_stamp) else { return };
        let sent = self.started + Duration::from_millis(sent);
        if sent <= now && applied >= grant.metadata_offset {
            self.extend(sent + Duration::from_millis(grant.millis).min(LEASE));
        }
    }

    fn extend(&self, end: Instant) {
        self.until.send_if_modified(|until| {
            let is_later = until.is_none_or(|until| until < end);
            if is_later {
                *until = Some(end);
            }
            is_later
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(250);

    #[test]
    fn a_lease_counts_from_the_last_answer_that_the_controller_has_heard() {
        let (controller, node) = (Lease::new(&Env::real()), Lease::new(&Env::real()));
        let start = Instant::now() + STEP;
        let stamp = node.stamp(start);
        assert_eq!(controller.grant(stamp, 0, start), None, "who does not know that it is the controller gives none");
        controller.confirm(start);
        let grant = controller.grant(stamp, 0, start + STEP).unwrap();
        assert_eq!(grant.millis, LEASE.saturating_sub(STEP).as_millis() as u64);
        // The node was stopped meanwhile, and reads the message late.
        node.take(grant, 0, start + 2 * LEASE);
        assert!(!node.is_held(start + 2 * LEASE));
        assert!(node.is_held(start + LEASE / 2) && !node.is_held(start + LEASE));
        assert!(controller.is_held(start + LEASE / 2) && !controller.is_held(start + LEASE));
    }

    #[test]
    fn a_fenced_node_gets_no_lease_before_it_knows_of_its_successors() {
        let (node, now) = (Lease::new(&Env::real()), Instant::now() + STEP);
        let grant = Grant { heard: node.stamp(now), millis: 1000, metadata_offset: 7 };
        node.take(grant, 6, now);
        assert!(!node.is_held(now));
        node.take(grant, 7, now);
        assert!(node.is_held(now));
    }

    #[test]
    fn a_stamp_of_an_earlier_start_gives_nothing() {
        let (earlier, now) = (Lease::new(&Env::real()), Instant::now() + STEP);
        let node = Lease::new(&Env::real());
        node.take(Grant { heard: earlier.stamp(now), millis: 1000, metadata_offset: 0 }, 0, now);
        assert!(!node.is_held(now));
    }
}
