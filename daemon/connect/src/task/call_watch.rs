//! Tracks the running calls into connector code, so that a hang can be detected.

use levada_env::Instant;
use parking_lot::Mutex;
use std::{
    thread::{self, ThreadId},
    time::Duration,
};

/// Which calls run now, and since when. Written once per call, and read by the supervisor.
#[derive(Debug, Default)]
pub(super) struct CallWatch(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    last: Option<&'static str>,
    panicked: Option<&'static str>,
    /// The running calls. There are two entries, because a transform can run during an overlapped `poll` or `put`.
    running: [Option<(&'static str, Instant)>; 2],
    /// The thread of each running call.
    threads: [Option<ThreadId>; 2],
}

impl CallWatch {
    /// Marks the start of `call`; the guard marks its end.
    pub(super) fn begin(&self, call: &'static str) -> CallGuard<'_> {
        let mut state = self.0.lock();
        let slot = usize::from(state.running[0].is_some());
        (state.last, state.running[slot]) = (Some(call), Some((call, Instant::now())));
        state.threads[slot] = Some(thread::current().id());
        CallGuard { watch: self, slot }
    }

    /// Restarts the age of the call that runs on this thread, because it has made progress. A report from another thread
    /// does not show that the call is alive.
    pub(super) fn renew(&self) {
        let (state, own) = (&mut *self.0.lock(), Some(thread::current().id()));
        for (running, _) in state.running.iter_mut().zip(state.threads).filter(|(_, thread)| *thread == own) {
            *running = running.map(|(call, _)| (call, Instant::now()));
        }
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
    fn only_a_calls_own_thread_renews_it() {
        let watch = CallWatch::default();
        let since = || watch.0.lock().running[0].map(|(_, since)| since);
        let (_put, began) = (watch.begin("put"), since());
        thread::scope(|scope| drop(scope.spawn(|| watch.renew())));
        assert_eq!(since(), began);
        watch.renew();
        assert!(since() > began);
    }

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
