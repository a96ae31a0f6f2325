//! The controller's view of which nodes are alive.

use std::collections::BTreeMap;

use levada_env::Instant;
use levada_env::time::Duration;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A node that does not respond for this long is considered offline. A slow network adds to it.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_millis(1500);

#[derive(Debug, Clone, Copy)]
struct Signal {
    heard: Option<Instant>,
    /// The node's port was found closed.
    closed: bool,
}

/// The latest liveness signal of each other node.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    signals: Mutex<BTreeMap<i32, Signal>>,
    /// For each node, the metadata offset on which its latest fencing was decided.
    fencings: Mutex<BTreeMap<i32, i64>>,
    /// Notified when a node's port is found closed.
    pub changed: Notify,
}

impl Liveness {
    /// Records a response from the node.
    pub(super) fn heard(&self, broker: i32, now: Instant) {
        self.signals.lock().insert(broker, Signal { heard: Some(now), closed: false });
    }

    /// Records that the node's port is closed.
    pub(super) fn closed(&self, broker: i32) {
        let mut signals = self.signals.lock();
        let signal = signals.entry(broker).or_insert(Signal { heard: None, closed: false });
        if !std::mem::replace(&mut signal.closed, true) {
            self.changed.notify_one();
        }
    }

    /// Clears all state. A period in which this node was not monitoring must not count against the others.
    pub(super) fn forget(&self) {
        self.signals.lock().clear();
    }

    /// Whether the node's last response is at most `within` old, and its port has not been found closed since.
    pub(super) fn has_responded(&self, broker: i32, within: Duration, now: Instant) -> bool {
        let heard = self.signals.lock().get(&broker).filter(|signal| !signal.closed).and_then(|signal| signal.heard);
        heard.is_some_and(|heard| now.saturating_duration_since(heard) <= within)
    }

    /// Whether to fence the node in the image at `offset`, because it is offline or that was already decided. `since` is
    /// when this node started monitoring, and `slack` extends the timeout.
    pub(super) fn condemn(&self, broker: i32, offset: i64, since: Instant, slack: Duration, now: Instant) -> bool {
        // The lock is held until the decision is recorded. So a later response gets no lease that ignores it.
        let signals = self.signals.lock();
        let signal = signals.get(&broker);
        let heard = signal.and_then(|signal| signal.heard).map_or(since, |heard| heard.max(since));
        let is_silent = now.saturating_duration_since(heard) > SESSION_TIMEOUT + slack;
        let mut fencings = self.fencings.lock();
        if is_silent || signal.is_some_and(|signal| signal.closed) {
            fencings.insert(broker, offset);
        }
        fencings.get(&broker) == Some(&offset)
    }

    /// The metadata offset from which on the latest decision to fence the node is either committed or void.
    pub(super) fn fencing_settled_at(&self, broker: i32) -> i64 {
        self.fencings.lock().get(&broker).map_or(0, |offset| offset + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_closed_port_counts_at_once_and_silence_after_a_while() {
        let liveness = Liveness::default();
        let start = Instant::now();
        let condemn = |offset, since, now| liveness.condemn(1, offset, since, Duration::ZERO, now);
        assert!(!condemn(1, start, start));
        liveness.closed(1);
        assert!(condemn(2, start, start));
        liveness.heard(1, start);
        assert!(!condemn(3, start, start + SESSION_TIMEOUT));
        let later = start + SESSION_TIMEOUT + Duration::from_millis(1);
        assert!(!liveness.condemn(1, 3, start, Duration::from_millis(1), later), "a slow network extends the timeout");
        assert!(condemn(4, start, later));
        assert!(!condemn(5, later, later), "who has just begun to watch has heard nobody yet");
    }

    #[test]
    fn a_response_does_not_undo_a_fencing_that_may_still_commit() {
        let (liveness, now) = (Liveness::default(), Instant::now());
        liveness.closed(1);
        assert!(liveness.condemn(1, 7, now, Duration::ZERO, now));
        liveness.heard(1, now);
        assert_eq!(liveness.fencing_settled_at(1), 8);
        assert!(liveness.condemn(1, 7, now, Duration::ZERO, now));
        assert!(!liveness.condemn(1, 8, now, Duration::ZERO, now));
    }
}
