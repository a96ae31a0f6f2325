//! The start of every task: it waits while it is paused, and then connects to the log.

use super::{SharedTaskState, TargetState, TaskFailure, TaskStatus};
use levada_bus::{BoxFuture, Result as BusResult};
use std::time::Duration;

/// Wait between tries when the log can't be reached.
pub(crate) const BUS_RETRY: Duration = Duration::from_millis(500);

/// The name of that wait, as shown in the task's health.
const OPENING: &str = "connection to the log";

impl SharedTaskState {
    /// As in Kafka Connect, a paused task is not started until it resumes. Returns false if the task is asked to stop
    /// first.
    pub(crate) fn wait_to_begin(&self) -> bool {
        if self.target() == TargetState::Paused && !self.stopping() {
            self.report(TaskStatus::Paused);
            self.wait_unpaused();
        }
        !self.stopping()
    }

    /// Opens the task's producer or consumer, which `what` names. Waits for the log if necessary, and returns `None` if
    /// the task is asked to stop first.
    pub(crate) fn open_bus<'a, T>(
        &'a self,
        what: &str,
        open: impl FnMut() -> BoxFuture<'a, BusResult<T>>,
    ) -> Result<Option<T>, TaskFailure> {
        self.wait_for_bus(what, open).map_err(|error| TaskFailure::bus(&format!("could not start the {what}"), &error))
    }

    /// As [`SharedTaskState::open_bus`], for a caller that inspects the log's error.
    pub(crate) fn wait_for_bus<'a, T>(
        &'a self,
        what: &str,
        mut open: impl FnMut() -> BoxFuture<'a, BusResult<T>>,
    ) -> BusResult<Option<T>> {
        loop {
            match self.wait_or_stop(open()) {
                None => return Ok(None),
                Some(Err(error)) if error.is_retriable() => {
                    tracing::warn!(connector = %self.id.connector, task = self.id.task, %error, "no {what} yet");
                    self.call_failed(OPENING, &format!("no {what} yet: {error}"));
                    if self.wait_stop(BUS_RETRY) {
                        return Ok(None);
                    }
                }
                Some(result) => {
                    self.call_succeeded(OPENING);
                    return result.map(Some);
                }
            }
        }
    }
}
