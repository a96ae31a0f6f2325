//! Interrupts a session's work when the task must stop, or when one mirrored table holds up the others.

use crate::kinds::TABLE_SLOW;
use levada_connector_api::{Diagnostic, Remedy, SinkTaskContext};
use levada_connector_support::problems::Problems;
use std::{
    cell::{Cell, RefCell},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::time::sleep;

/// The time that running work gets to finish once the task must stop.
const GRACE: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PART: &str = "slow table";

#[derive(Default)]
pub(super) struct Watchdog {
    /// `mirror.table.timeout.ms`; zero for none.
    pub timeout: Duration,
    /// Whether a slow table can get a connection of its own. Otherwise it is only reported.
    pub may_interrupt: bool,
    /// Another thread sets this to end the work at once.
    pub abort: Arc<AtomicBool>,
    topic: RefCell<Option<Arc<str>>>,
    /// It counts polls, so that a process which was frozen blames no table.
    waited: Cell<Duration>,
}

impl Watchdog {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { timeout, ..Self::default() }
    }

    /// Notes that the session now waits for the table of this topic, or for none.
    pub(super) fn enter(&self, topic: Option<&Arc<str>>) {
        if self.topic.replace(topic.cloned()).as_ref() != topic {
            self.waited.take();
        }
    }

    /// The topic whose table the last work has waited for at its end.
    pub(super) fn topic(&self) -> Option<Arc<str>> {
        self.topic.borrow().clone()
    }

    fn is_overdue(&self) -> bool {
        !self.timeout.is_zero() && self.waited.get() >= self.timeout
    }

    /// Whether the last work was interrupted because of a slow table.
    pub(super) fn has_interrupted(&self) -> bool {
        self.may_interrupt && self.is_overdue()
    }

    /// Completes when the work has to be interrupted.
    pub(super) async fn interruption(&self, context: &dyn SinkTaskContext, problems: &Problems) {
        while !self.abort.load(Ordering::Relaxed) && !self.has_interrupted() {
            if context.cancelled() {
                return sleep(GRACE).await;
            }
            sleep(POLL_INTERVAL).await;
            if let Some(topic) = &*self.topic.borrow() {
                self.waited.set(self.waited.get() + POLL_INTERVAL);
                if self.is_overdue() && !self.may_interrupt {
                    problems.set(PART, vec![self.report(context.connector(), topic, "Any other tables wait for it")]);
                }
            }
        }
    }

    /// Called when the work has ended.
    pub(super) fn clear(problems: &Problems) {
        problems.set(PART, Vec::new());
    }

    /// The report of a slow table. `effect` is a sentence.
    pub(super) fn report(&self, connector: &str, topic: &str, effect: &str) -> Diagnostic {
        let (timeout_ms, key) = (self.timeout.as_millis(), "mirror.table.timeout.ms");
        let text = format!(
            "the table of topic {topic} is slow: one write has exceeded {key}={timeout_ms}. {effect}. Check its triggers \
             and indexes in the target"
        );
        let longer = Remedy::set("If such writes are normal, run", connector, &[(key, &(timeout_ms * 6).to_string())]);
        Diagnostic::degraded(text).with_kind(TABLE_SLOW).with_topic(topic).with_remedy(longer)
    }
}

/// Completes once the task must stop.
pub(super) async fn cancelled(context: &dyn SinkTaskContext) {
    while !context.cancelled() {
        sleep(POLL_INTERVAL).await;
    }
}
