//! Deletes the status records that only earlier releases write and read.

use crate::monitor::{job::Job, observation::WorkerObservation};
use levada_env::time::Duration;

const TICK: Duration = Duration::from_secs(1);
/// The tombstones of one run (invariant 9).
const MAX_TOMBSTONES: usize = 1024;

/// Leaves the records that an older worker of the group keeps current.
///
/// Those of a connector that has moved to this worker go at once. An older worker does nothing without a record, whereas
/// an outdated one could make it drop a column that has returned, or wait for a sink that never responds.
pub(crate) struct Retirement;

impl Job for Retirement {
    fn has_work(&self, seen: &WorkerObservation) -> bool {
        !seen.monitor.view().status_records.retired.is_empty()
    }

    async fn run(&mut self, seen: &WorkerObservation) {
        let status_records = &seen.monitor.view().status_records;
        let workload = &seen.workload;

        let is_unused = |connector: &str| !workload.has_older_workers() || !seen.contains(connector);
        let is_due =
            |connector: &str| workload.share(connector).has_instance() || (workload.is_first() && is_unused(connector));
        let tombstones = status_records.retired.tombstones(MAX_TOMBSTONES, is_due);

        if !tombstones.is_empty()
            && let Err(error) = status_records.delete_retired(tombstones).await
        {
            tracing::debug!(%error, "the status records of an earlier release could not be deleted, will retry");
        }
    }

    fn pause(&self, _: Duration) -> Duration {
        TICK
    }
}
