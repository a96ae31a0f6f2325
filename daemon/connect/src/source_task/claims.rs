//! Has a task with `preset=table` pass the checks of [`crate::row_claims`] before it writes.
//!
//! Each function returns `false` if the task is asked to stop first.

use super::SourceTaskOptions;
use crate::{
    row_claims::{Claimant, Conflict, RowClaims},
    task::{SharedTaskState, TaskFailure},
};
use std::time::Duration;

const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The name of the retried call in the task's health.
const CHECK: &str = "check of earlier rows";

/// A table can be wrong although its source has nothing to send, so a restore and a reset are checked at the start.
pub(super) fn start(shared: &SharedTaskState, options: &SourceTaskOptions) -> Result<bool, TaskFailure> {
    let Some((source, claims)) = options.claimant.as_ref().zip(shared.runtime.listener.row_claims()) else {
        return Ok(true);
    };

    Ok(pass(shared, source, || claims.start(source))?
        && claim_topics(shared, source, claims, &claims.reset_topics(source))?)
}

/// Call this before the task's first record for an existing topic.
pub(super) fn claim(shared: &SharedTaskState, options: &SourceTaskOptions, topic: &str) -> Result<bool, TaskFailure> {
    let Some((source, claims)) = options.claimant.as_ref().zip(shared.runtime.listener.row_claims()) else {
        return Ok(true);
    };
    claim_topics(shared, source, claims, &[topic.to_owned()])
}

fn claim_topics(
    shared: &SharedTaskState,
    source: &Claimant,
    claims: &RowClaims,
    topics: &[String],
) -> Result<bool, TaskFailure> {
    pass(shared, source, || async {
        for (topic, id) in shared.runtime.bus.topic_ids(topics).await? {
            if let Err(conflict) = claims.claim(source, &topic, &id).await? {
                return Ok(Err(conflict));
            }
        }
        Ok(Ok(()))
    })
}

/// Repeats a check until the cluster responds.
fn pass<F>(shared: &SharedTaskState, source: &Claimant, check: impl Fn() -> F) -> Result<bool, TaskFailure>
where
    F: Future<Output = levada_bus::Result<Result<(), Conflict>>>,
{
    loop {
        match shared.wait_or_stop(check()) {
            None => return Ok(false),
            Some(Ok(verdict)) => {
                shared.call_succeeded(CHECK);
                return verdict.map(|()| true).map_err(|conflict| TaskFailure::connect(source.explain(&conflict)));
            }
            Some(Err(error)) if error.is_retriable() => shared.call_failed(CHECK, &error.to_string()),
            Some(Err(error)) => return Err(TaskFailure::bus("could not check the source's earlier rows", &error)),
        }

        if shared.wait_stop(RETRY_DELAY) {
            return Ok(false);
        }
    }
}
