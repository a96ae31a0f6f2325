//! Which nodes are there, as the controller sees them.

use std::collections::BTreeMap;

use levada_env::Instant;
use levada_env::time::Duration;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A node that is silent for so long is taken for gone.
pub(super) const SILENCE: Duration = Duration::from_millis(1500);

#[derive(Debug, Clone, Copy)]
struct Sign {
    heard: Option<Instant>,
    /// Nobody listens at its address any more.
    closed: bool,
}

/// Signs of life of the other nodes.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    signs: Mutex<BTreeMap<i32, Sign>>,
    /// Woken when a node is found to be gone.
    pub changed: Notify,
}

impl Liveness {
    /// The node has answered.
    pub(super) fn heard(&self, broker: i32, now: Instant) {
        self.signs.lock().insert(broker, Sign { heard: Some(now), closed: false });
    }

    /// The node's machine says that nobody listens there.
    pub(super) fn closed(&self, broker: i32) {
        let mut signs = self.signs.lock();
        let sign = signs.entry(broker).or_insert(Sign { heard: None, closed: false });
        if !std::mem::replace(&mut sign.closed, true) {
            self.changed.notify_one();
        }
    }

    /// Forgets everything: this node did not look for a while, and must not take that for silence of the others.
    pub(super) fn forget(&self) {
        self.signs.lock().clear();
    }

    /// Whether the node's last answer is at most `within` old, and its port has not been found closed since.
    pub(super) fn has_answered(&self, broker: i32, within: Duration, now: Instant) -> bool {
        let heard = self.signs.lock().get(&broker).filter(|sign| !sign.closed).and_then(|sign| sign.heard);
        heard.is_some_and(|heard| now.saturating_duration_since(heard) <= within)
    }

    /// Whether the node is gone. `since` is when this node began to watch.
    pub(super) fn is_gone(&self, broker: i32, since: Instant, now: Instant) -> bool {
        let sign = self.signs.lock().get(&broker).copied();
        let heard = sign.and_then(|sign| sign.heard).map_or(since, |heard| heard.max(since));
        sign.is_some_and(|sign| sign.closed) || now.saturating_duration_since(heard) > SILENCE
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
        assert!(!liveness.is_gone(1, start, start + SILENCE));
        let later = start + SILENCE + Duration::from_millis(1);
        assert!(liveness.is_gone(1, start, later));
        assert!(!liveness.is_gone(1, later, later), "who has just begun to watch has heard nobody yet");
    }
}
