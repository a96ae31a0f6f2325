//! Reads the tables of sources on other workers, while the remedy of a sink's report depends on whether one is gone.

use crate::monitor::{job::Job, observation::WorkerObservation};
use levada_env::time::{self, Duration};
use levada_table_sync::TableRecord;

/// The bounds of the pause between two runs. A read of the offsets waits for open transactions.
const MIN_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(300);
/// Within those bounds, the pause is this many times the run's duration, so a source with many tables is read less often.
const PAUSE_FACTOR: u32 = 20;
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Reads the stored offsets of the sources whose gone tables were asked for.
pub(crate) struct ForeignTables;

impl Job for ForeignTables {
    fn has_work(&self, seen: &WorkerObservation) -> bool {
        seen.monitor.gone_tables.has_wanted()
    }

    async fn run(&mut self, seen: &WorkerObservation) {
        let monitor = &*seen.monitor;

        for source in monitor.gone_tables.take_wanted() {
            // After a failure, the last result remains.
            if let Ok(Ok(stored)) = time::timeout(READ_TIMEOUT, monitor.herder.offset_store.all(&source)).await
                && let Some(profile) = monitor.profiles.get(&source)
            {
                monitor.gone_tables.replace(&profile, &TableRecord::all(&stored).collect::<Vec<_>>());
            }
        }
    }

    fn pause(&self, took: Duration) -> Duration {
        (took * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE)
    }
}
