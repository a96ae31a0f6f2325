//! The leader lease: how long a node may act as a partition leader without contact with the controller.
//!
//! The controller fences an unresponsive node and elects other leaders. The node may not learn of that, and would then
//! acknowledge records that no consumer ever sees. So a node acts as a leader only while it holds a lease, and every
//! lease expires before the controller may fence the node.
//!
//! - The controller confirms its leadership with the other voters. A successor can start monitoring only after that,
//!   and must also wait for at least [`SESSION_TIMEOUT`]. The length of a lease is the same on every node and in every
//!   release; on a slow network only the wait before fencing grows.
//! - Once the controller has decided to fence a node, its grants to that node are valid only after that decision, however
//!   long the decision takes to commit.
//! - Each response of a node has a timestamp from the node's own clock, and the controller echoes the latest one. So
//!   the node knows the earliest time at which the lease can have been granted, however late the message arrives, and
//!   no two clocks are compared.

use levada_env::time::Duration;
use levada_env::{Env, Instant};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::liveness::SESSION_TIMEOUT;

/// Shorter than the controller's timeout, because clocks may run at slightly different speeds.
const LEASE: Duration = SESSION_TIMEOUT.saturating_sub(Duration::from_millis(200));

/// A lease renewal, which the controller sends with each watch request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The timestamp of the node's last response.
    pub heard: u64,
    /// The length of the lease in milliseconds, from the time of that response.
    pub millis: u64,
    /// The grant is valid only once the node has applied the metadata up to this offset. A fenced node must first learn
    /// which partitions it no longer leads.
    #[serde(default)]
    pub metadata_offset: i64,
}

/// This node's own lease, and the basis of the leases that it grants as the controller.
pub(super) struct Lease {
    started: Instant,
    /// A random base for timestamps, so that those of an earlier start are not valid in this one.
    first_stamp: u64,
    until: watch::Sender<Option<Instant>>,
    /// When this node last confirmed that it was the controller.
    confirmed: Mutex<Option<Instant>>,
}

impl Lease {
    /// A lease that is not held yet.
    pub(super) fn new(env: &Env) -> Self {
        Self {
            started: env.clock.now(),
            first_stamp: env.rng.next_u64() >> 1,
            until: watch::Sender::new(None),
            confirmed: Mutex::default(),
        }
    }

    pub(super) fn is_held(&self, now: Instant) -> bool {
        self.until.borrow().is_some_and(|until| now < until)
    }

    /// How long ago the lease expired, or the node started if it never held one.
    pub(super) fn lapsed_for(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.until.borrow().unwrap_or(self.started))
    }

    /// Subscribes to the expiry time of the lease.
    pub(super) fn watch(&self) -> watch::Receiver<Option<Instant>> {
        self.until.subscribe()
    }

    /// Records that this node was the controller at `at`.
    pub(super) fn confirm(&self, at: Instant) {
        *self.confirmed.lock() = Some(at);
        self.extend(at + LEASE);
    }

    /// A grant for a node whose last response had the timestamp `heard`.
    pub(super) fn grant(&self, heard: u64, metadata_offset: i64, now: Instant) -> Option<Grant> {
        let end = (*self.confirmed.lock())? + LEASE;
        let millis = end.saturating_duration_since(now).as_millis() as u64;
        (millis > 0).then_some(Grant { heard, millis, metadata_offset })
    }

    /// The timestamp for a response that is sent now.
    pub(super) fn stamp(&self, now: Instant) -> u64 {
        self.first_stamp + now.saturating_duration_since(self.started).as_millis() as u64
    }

    /// Accepts a grant from the controller. This node has applied the metadata up to `applied`.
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
    fn lease_counts_from_the_last_response_that_the_controller_received() {
        let (controller, node) = (Lease::new(&Env::real()), Lease::new(&Env::real()));
        let start = Instant::now() + STEP;
        let stamp = node.stamp(start);
        assert_eq!(controller.grant(stamp, 0, start), None, "who does not know that it is the controller gives none");
        controller.confirm(start);
        let grant = controller.grant(stamp, 0, start + STEP).unwrap();
        assert_eq!(grant.millis, LEASE.saturating_sub(STEP).as_millis() as u64);
        // The node was paused in the meantime, and reads the message late.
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
    fn timestamp_of_an_earlier_start_grants_no_lease() {
        let (earlier, now) = (Lease::new(&Env::real()), Instant::now() + STEP);
        let node = Lease::new(&Env::real());
        node.take(Grant { heard: earlier.stamp(now), millis: 1000, metadata_offset: 0 }, 0, now);
        assert!(!node.is_held(now));
    }
}
