//! Retries a failed operation on a record according to `errors.retry.*`.

use super::{ErrorPolicy, SharedTaskState, TaskMetrics};
use levada_connector_api::{ErrorKind, Result};
use levada_converters::ConvertError;
use levada_env::{Instant, time::Duration};

/// The outcome of the attempts.
#[derive(Debug)]
pub(crate) enum Tried<T> {
    /// The result of the last attempt.
    Done(Result<T>),
    /// The task was asked to stop before the retries were exhausted. The record's outcome is unknown, so it must be
    /// neither skipped nor counted as failed.
    Stopping,
}

/// Runs `operation` until it succeeds, fails permanently or reaches the retry timeout. A stop request ends the wait.
pub(crate) fn with_retries<T>(
    shared: &SharedTaskState,
    policy: &ErrorPolicy,
    operation: impl FnMut() -> Result<T>,
) -> Tried<T> {
    retry(policy, operation, |delay| {
        TaskMetrics::add(&shared.metrics.retries, 1);
        shared.wait_stop(delay)
    })
}

/// Runs a conversion until it succeeds or fails permanently. Returns `None` if the task is asked to stop first. An
/// external dependency may be unavailable for hours. The record then waits regardless of `errors.*`, and the health
/// shows why.
pub(crate) fn converted<T>(
    shared: &SharedTaskState,
    policy: &ErrorPolicy,
    watched: bool,
    mut operation: impl FnMut() -> Result<T, ConvertError>,
) -> Option<Result<T, ConvertError>> {
    let mut attempt = 0;
    loop {
        let done = {
            let _call = watched.then(|| shared.calling("converter"));
            operation()
        };
        let error = match done {
            Err(error) if error.retriable => error,
            done => {
                if attempt > 0 {
                    shared.call_succeeded("converter");
                }
                return Some(done);
            }
        };
        attempt += 1;
        TaskMetrics::add(&shared.metrics.retries, 1);
        shared.call_failed("converter", &error.to_string());
        let delay = policy.endless_delay(attempt);
        tracing::warn!(
            connector = %shared.id.connector, task = shared.id.task, %error,
            delay_ms = delay.as_millis() as u64, "a conversion failed and is retried"
        );
        if shared.wait_stop(delay) {
            return None;
        }
    }
}

/// The retry loop. `stops` waits, and returns whether the task was asked to stop.
fn retry<T>(
    policy: &ErrorPolicy,
    mut operation: impl FnMut() -> Result<T>,
    mut stops: impl FnMut(Duration) -> bool,
) -> Tried<T> {
    let started = Instant::now();
    let mut attempt = 0;
    loop {
        let error = match operation() {
            Err(error) if error.kind == ErrorKind::Retriable => error,
            result => return Tried::Done(result),
        };
        attempt += 1;
        // The elapsed nanoseconds are random enough to keep tasks from retrying in lockstep.
        let random = started.elapsed().as_nanos() as u64;
        let Some(delay) = policy.retry_delay(attempt, started.elapsed(), random) else {
            return Tried::Done(Err(error));
        };
        if stops(delay) {
            return Tried::Stopping;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::ConnectorError;

    #[test]
    fn a_stop_between_attempts_does_not_fail_the_record() {
        let policy = ErrorPolicy { retry_timeout: None, ..ErrorPolicy::default() };
        let failing = || Err::<(), _>(ConnectorError::retriable("not yet"));
        assert!(matches!(retry(&policy, failing, |_| true), Tried::Stopping));
        let once = ErrorPolicy::default();
        assert!(matches!(retry(&once, failing, |_| true), Tried::Done(Err(_))), "without time for tries it failed");
    }
}
