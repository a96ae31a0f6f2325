//! Tracks the running calls into connector code, so that a hang can be detected.

use levada_env::Instant;
use parking_lot::Mutex;
use std::time::Duration;

/// Which calls run now, and since when. Written once per call, and read by the supervisor.
#[derive(Debug, Default)]
pub(super) struct CallWatch(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    last: Option<&'static str>,
    panicked: Option<&'static str>,
    /// The running calls. There are two entries, because a transform can run during an overlapped `poll` or `put`.
    running: [Option<(&'static str, Instant)>; 2],
}

impl CallWatch {
    /// Marks the start of `call`; the guard marks its end.
    pub(super) fn begin(&self, call: &'static str) -> CallGuard<'_> {
        let mut state = self.0.lock();
        let slot = usize::from(state.running[0].is_some());
        (state.last, state.running[slot]) = (Some(call), Some((call, Instant::now())));
        CallGuard { watch: self, slot }
    }

    /// The oldest running call and its age.
    pub(super) fn current(&self) -> Option<(&'static str, Duration)> {
        let running = self.0.lock().running;
        running.into_iter().flatten().map(|(call, since)| (call, since.elapsed())).max_by_key(|(_, age)| *age)
    }

    /// The call that panicked, or else the one that began last.
    pub(super) fn last(&self) -> Option<&'static str> {
        let state = self.0.lock();
        state.panicked.or(state.last)
    }
}

/// Ends a watched call when dropped, also by a panic.
pub(crate) struct CallGuard<'a> {
    watch: &'a CallWatch,
    slot: usize,
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.watch.0.lock();
        let ended = state.running[self.slot].take();
        if std::thread::panicking() {
            state.panicked = ended.map(|(call, _)| call);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transform_does_not_hide_the_poll_beside_it() {
        let watch = CallWatch::default();
        let poll = watch.begin("poll");
        drop(watch.begin("transform"));
        assert_eq!(watch.current().map(|(call, _)| call), Some("poll"));
        drop(poll);
        assert_eq!(watch.current(), None);
    }
}
