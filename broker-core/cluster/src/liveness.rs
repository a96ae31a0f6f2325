//! The controller's view of which nodes are alive.

use std::collections::BTreeMap;

use levada_env::Instant;
use levada_env::time::Duration;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A node that does not respond for this long is considered offline.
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

    /// Whether the node is offline. `since` is when this node started monitoring.
    pub(super) fn is_gone(&self, broker: i32, since: Instant, now: Instant) -> bool {
        let signal = self.signals.lock().get(&broker).copied();
        let heard = signal.and_then(|signal| signal.heard).map_or(since, |heard| heard.max(since));
        signal.is_some_and(|signal| signal.closed) || now.saturating_duration_since(heard) > SESSION_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_closed_port_counts_at_once_and_silence_after_a_while() {
        let liveness = Liveness::default();
        let start = Instant::now();
        assert!(!liveness.is_gone(1, start, start));
        liveness.closed(1);
        assert!(liveness.is_gone(1, start, start));
        liveness.heard(1, start);
        assert!(!liveness.is_gone(1, start, start + SESSION_TIMEOUT));
        let later = start + SESSION_TIMEOUT + Duration::from_millis(1);
        assert!(liveness.is_gone(1, start, later));
        assert!(!liveness.is_gone(1, later, later), "who has just begun to watch has heard nobody yet");
    }
}
