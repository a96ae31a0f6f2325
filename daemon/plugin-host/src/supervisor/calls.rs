//! The calls to which a child has not responded yet, and their deadlines.

use super::cause::Cause;
use crate::spec::Deadline;
use levada_env::Instant;
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// Whether the runtime has asked a task to stop, and whether the child was notified.
pub(crate) struct Cancellation {
    is_cancelled: Box<dyn Fn() -> bool + Send + Sync>,
    is_sent: AtomicBool,
    /// Whether the child is killed if a call outlasts the stop deadline.
    has_deadline: bool,
}

impl Cancellation {
    pub(crate) fn new(is_cancelled: impl Fn() -> bool + Send + Sync + 'static, has_deadline: bool) -> Arc<Self> {
        Arc::new(Self { is_cancelled: Box::new(is_cancelled), is_sent: AtomicBool::new(false), has_deadline })
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        (self.is_cancelled)()
    }

    /// Returns true once after the cancellation, when the child must be notified.
    pub(super) fn take_unsent(&self) -> bool {
        self.is_cancelled() && !self.is_sent.swap(true, Ordering::AcqRel)
    }
}

/// A call with its deadline.
pub(crate) struct Watched {
    pub(crate) object: u32,
    pub(crate) method: &'static str,
    pub(crate) deadline: Deadline,
    /// The cancellation state, if the object is a started task.
    pub(crate) cancellation: Option<Arc<Cancellation>>,
}

struct Running {
    call: Watched,
    since: Instant,
    cancelled_since: Option<Instant>,
}

#[derive(Default)]
pub(super) struct Calls {
    last_key: u64,
    running: HashMap<u64, Running>,
}

impl Calls {
    /// Returns the key for [`Self::end`].
    pub(super) fn begin(&mut self, call: Watched, now: Instant) -> u64 {
        self.last_key += 1;
        self.running.insert(self.last_key, Running { call, since: now, cancelled_since: None });
        self.last_key
    }

    pub(super) fn end(&mut self, key: u64) {
        self.running.remove(&key);
    }

    /// The tasks to notify of their cancellation, or the reason to kill the child.
    pub(super) fn check(&mut self, stop: Deadline, now: Instant) -> Result<Vec<u32>, Cause> {
        let mut cancelled = Vec::new();
        for Running { call, since, cancelled_since } in self.running.values_mut() {
            if now.duration_since(*since) >= call.deadline.enforced() {
                return Err(Cause::Deadline { method: call.method, deadline: call.deadline });
            }
            let Some(cancellation) = call.cancellation.as_ref().filter(|task| task.is_cancelled()) else { continue };
            if cancellation.has_deadline && now.duration_since(*cancelled_since.get_or_insert(now)) >= stop.enforced() {
                return Err(Cause::NotStopping { method: call.method, deadline: stop });
            }
            if cancellation.take_unsent() {
                cancelled.push(call.object);
            }
        }
        Ok(cancelled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::Limits;
    use std::time::Duration;

    #[test]
    fn a_cancelled_task_is_notified_once_and_gets_the_shorter_deadline() {
        let (limits, start, stops) = (Limits::default(), Instant::now(), Arc::new(AtomicBool::new(false)));
        let flag = Arc::clone(&stops);
        let cancellation = Some(Cancellation::new(move || flag.load(Ordering::Relaxed), true));
        let mut calls = Calls::default();
        let key = calls.begin(Watched { object: 7, method: "put", deadline: limits.task_call, cancellation }, start);
        let check = |calls: &mut Calls, seconds| {
            calls.check(limits.stop, start + Duration::from_secs(seconds)).map_err(|cause| cause.to_string())
        };
        assert_eq!(check(&mut calls, 100), Ok(vec![]));
        stops.store(true, Ordering::Relaxed);
        assert_eq!((check(&mut calls, 101), check(&mut calls, 105)), (Ok(vec![7]), Ok(vec![])));
        assert!(check(&mut calls, 106).unwrap_err().contains("task.shutdown.graceful.timeout.ms=5000"));
        calls.end(key);
        assert_eq!(check(&mut calls, 1000), Ok(vec![]));
    }
}
