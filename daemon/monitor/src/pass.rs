//! The monitor's one loop. Each pass observes the worker once, decides which jobs are due, and starts them.
//!
//! A pass waits for nothing. Whatever may wait for a server, a plugin or a disk is part of a job, which runs in the
//! background and leaves its result in the [`Monitor`] or in a note, where a later pass finds it. So a server that hangs
//! delays only the job that asked it (invariants 10 and 11).
//!
//! The jobs of one pass run concurrently. One that needs an order, such as positions that were listed after a sample, compares
//! the times of the results.
//!
//! The reconciler keeps a loop of its own (`repair/watch.rs`), because its steps follow responses and must not be cancelled.

use crate::{
    cleanup::Cleanup,
    history::{History, HistorySampler},
    kept_topics,
    monitor::{
        HeldLog, Monitor, TrimmedLog, WorkerObservation,
        job::ScheduledJob,
        jobs::{
            Advice, DeletedTopics, DiskWatch, ForeignTables, HealthLog, Holding, LateRuleRecords, LocalPaths,
            PositionPoll, Profiling, RenamedColumns, Retirement, Rotation, SharedHealth, SlotWatch, UnerasedCopies,
            UnfilledColumns, VerificationSchedule,
        },
        pipeline_checks, serve_requests,
    },
    repair::Repairs,
};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use levada_converters::BuiltinRegistry;
use levada_env::time::{self, Duration};
use levada_table_sync::setup::database::SourceSlot;
use std::sync::Arc;

/// The time between two passes while nothing changes.
const TICK: Duration = Duration::from_secs(1);
/// The same in a group, whose other workers wait for this one's notes.
const GROUP_TICK: Duration = Duration::from_millis(500);

/// What a node provides for the jobs that need more than the herder.
pub struct Node {
    /// Whether the node rehearses a restore. It then leaves the real databases and targets alone.
    pub is_rehearsal: bool,
    /// The repairs of the node's worker.
    pub repairs: Repairs,
    /// The schema registry, with which verifications read records.
    pub schemas: BuiltinRegistry,
    /// The kinds of replication slot that the built-in sources keep.
    pub slot_kinds: Vec<&'static dyn SourceSlot>,
    /// The log on the node's disk. `None` for a worker without a broker.
    pub log: Option<Arc<dyn TrimmedLog>>,
    /// The retention of that log.
    pub held_log: Option<Arc<dyn HeldLog>>,
    /// Deletes the topics of dropped tables.
    pub cleanup: Cleanup,
    /// Gets a sample of each connector.
    pub history: Arc<History>,
}

/// Starts the passes of a monitor, which end with its herder. `node` is `None` for a herder in a test.
pub fn start(monitor: &Arc<Monitor>, node: Option<Node>) {
    monitor.herder.spawn(serve_requests(Arc::clone(monitor)));
    pipeline_checks::serve_conflicts(monitor);
    kept_topics::serve(monitor);
    if let Some(log) = node.as_ref().and_then(|node| node.held_log.clone()) {
        monitor.holds.attach(log);
    }

    let own = Arc::clone(monitor);
    monitor.herder.spawn(async move {
        own.view().wait_ready().await;

        let mut jobs = worker_jobs();
        jobs.extend(node.map(node_jobs).unwrap_or_default());
        run(own, jobs).await;
    });
}

async fn run(monitor: Arc<Monitor>, mut jobs: Vec<ScheduledJob>) {
    let view = monitor.view();
    let mut configs = view.config_changed.subscribe();
    let mut workloads = view.workload.subscribe();
    let mut changes = 0;

    loop {
        let tick = if view.workload().is_alone() { TICK } else { GROUP_TICK };

        let seen = Arc::new(WorkerObservation::take(&monitor, changes, tick));
        for job in &mut jobs {
            job.start_if_due(&seen);
        }
        drop(seen);

        // A job that was busy during a change runs again as soon as it has ended.
        let outdated = jobs.iter().filter(|job| job.has_missed(changes));
        let mut outdated: FuturesUnordered<_> = outdated.map(ScheduledJob::ended).collect();

        tokio::select! {
            () = time::sleep(tick) => {}
            Some(()) = outdated.next() => {}
            _ = configs.changed() => changes += 1,
            _ = workloads.changed() => changes += 1,
            () = monitor.joins_group.notified() => changes += 1,
        }
    }
}

/// The jobs that need only the herder.
fn worker_jobs() -> Vec<ScheduledJob> {
    vec![
        // Observe
        ScheduledJob::new(PositionPoll),
        ScheduledJob::new(LocalPaths),
        ScheduledJob::new(UnerasedCopies),
        ScheduledJob::new(ForeignTables),
        // Publish
        ScheduledJob::new(SharedHealth::default()),
        ScheduledJob::new(HealthLog::default()),
        ScheduledJob::new(RenamedColumns::default()),
        ScheduledJob::new(UnfilledColumns),
        ScheduledJob::new(LateRuleRecords::default()),
        // Act
        ScheduledJob::new(Rotation::default()),
        ScheduledJob::new(Retirement),
    ]
}

/// The further jobs of a node.
fn node_jobs(node: Node) -> Vec<ScheduledJob> {
    let mut jobs = vec![
        ScheduledJob::new(Profiling::default()),
        ScheduledJob::new(Advice::default()),
        ScheduledJob::new(DeletedTopics::default()),
        ScheduledJob::new(HistorySampler(node.history)),
    ];
    if let Some(log) = node.log {
        jobs.extend([ScheduledJob::new(Holding(Arc::clone(&log))), ScheduledJob::new(DiskWatch(log))]);
    }

    if !node.is_rehearsal {
        jobs.extend([
            ScheduledJob::new(SlotWatch::new(node.slot_kinds)),
            ScheduledJob::new(node.repairs.freshness_job()),
            ScheduledJob::new(node.repairs.catalog_job()),
            ScheduledJob::new(node.repairs.applications_job()),
            ScheduledJob::new(VerificationSchedule::new(node.schemas)),
            ScheduledJob::new(node.cleanup),
        ]);
    }
    jobs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{monitor::job::Job, testing::herder_with};
    use levada_connect::testing::{MemoryBus, options};
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    const NEVER: Duration = Duration::from_secs(3600);

    /// A job that counts its runs.
    #[derive(Clone, Default)]
    struct Counted {
        runs: Arc<AtomicUsize>,
        takes: Duration,
        pause: Duration,
        panics: bool,
    }

    impl Counted {
        fn new(takes: Duration, pause: Duration) -> Self {
            Self { takes, pause, ..Self::default() }
        }

        fn runs(&self) -> usize {
            self.runs.load(Relaxed)
        }
    }

    impl Job for Counted {
        const FOLLOWS_CHANGES: bool = true;

        async fn run(&mut self, _: &WorkerObservation) {
            self.runs.fetch_add(1, Relaxed);
            assert!(!self.panics, "a bug in a job");
            time::sleep(self.takes).await;
        }

        fn pause(&self, _: Duration) -> Duration {
            self.pause
        }
    }

    /// Runs passes with these jobs. From then on the time is simulated, so the sleeps are exact.
    async fn run_passes(jobs: &[&Counted]) -> Arc<Monitor> {
        let (handle, _) = herder_with(&MemoryBus::new(), options()).await;
        tokio::time::pause();

        let jobs = jobs.iter().map(|job| ScheduledJob::new(Counted::clone(job))).collect();
        handle.spawn(run(Arc::clone(&handle.monitor), jobs));
        handle.monitor
    }

    #[tokio::test]
    async fn a_job_that_hangs_or_panics_delays_no_other() {
        let hanging = Counted::new(NEVER, TICK);
        let panicking = Counted { panics: true, ..Counted::new(Duration::ZERO, TICK) };
        let regular = Counted::new(Duration::from_millis(100), 3 * TICK);
        let _monitor = run_passes(&[&hanging, &panicking, &regular]).await;

        time::sleep(Duration::from_secs(14)).await;

        assert_eq!(regular.runs(), 5, "at 0, 3, 6, 9 and 12 s");
        assert_eq!(hanging.runs(), 1, "a job never runs twice at a time");
        assert_eq!(panicking.runs(), 2, "at 0 and 10 s");
    }

    #[tokio::test]
    async fn changes_during_a_run_cause_one_more_run_before_the_next_tick() {
        let job = Counted::new(Duration::from_millis(100), NEVER);
        let monitor = run_passes(&[&job]).await;

        for _ in 0..3 {
            time::sleep(Duration::from_millis(10)).await;
            monitor.view().config_changed.send_replace(());
        }
        assert_eq!(job.runs(), 1);

        time::sleep(Duration::from_millis(100)).await;
        assert_eq!(job.runs(), 2);

        time::sleep(10 * TICK).await;
        assert_eq!(job.runs(), 2);
    }
}
