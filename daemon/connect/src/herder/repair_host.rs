//! Everything that [`crate::repair`] needs from the herder, beyond the public methods of the [`View`].

use super::{
    ages::Ages,
    gaps::{Gaps, lost_history, lost_stream},
    handle::HerderHandle,
    health_monitor::resolved,
    reviews,
    verify_host::{Services, deliver},
    view::View,
};
use crate::{
    pipeline::Profile,
    sink_task::SinkTaskOptions,
    store::{OffsetStore, StatusKey, StatusStore, TaskRequest},
    task::TaskTimes,
};
use levada_bus::{ConsumerOptions, GroupPosition};
use levada_connector_api::{Config, ConnectorError, Progress};
use levada_converters::BuiltinRegistry;
use levada_env::{
    Instant,
    time::{self, Duration},
};
use levada_reconciler::{ChangedTable, LogRepairs, PartitionPosition, Positions, SinkGaps};
use levada_table_sync::{Outcome, Review};
use levada_verify::{Control, TableReport};
use std::{collections::BTreeMap, pin::pin, sync::Arc};
use tokio::sync::oneshot;

/// The interval at which a verification that waits for a permit checks whether it is cancelled.
const CANCELLATION_POLL: Duration = Duration::from_millis(200);

/// Reads facts from the herder, and applies effects to it. It decides nothing. Cheap to clone.
#[derive(Clone)]
pub(crate) struct RepairHost {
    herder: HerderHandle,
    /// The origin of the reconciler's time.
    started: Instant,
}

impl RepairHost {
    pub(crate) fn new(herder: HerderHandle) -> Self {
        Self { herder, started: Instant::now() }
    }

    /// The reconciler's time.
    pub(crate) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn view(&self) -> &View {
        &self.herder.view
    }

    pub(crate) fn statuses(&self) -> &StatusStore {
        &self.view().statuses
    }

    pub(crate) fn offsets(&self) -> &OffsetStore {
        &self.herder.offset_store
    }

    /// The evidence from which the view computes how current each copy is.
    pub(crate) fn ages(&self) -> &Ages {
        &self.view().ages
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.herder.has_stopped()
    }

    /// Whether a connector exists, and its instance belongs to this worker.
    pub(crate) fn owns(&self, name: &str) -> bool {
        self.view().contains(name) && self.view().workload().owns(&StatusKey::Connector(name.to_owned()))
    }

    /// What a connector declares for its current configuration.
    pub(crate) async fn profile(&self, name: &str) -> Option<Arc<Profile>> {
        self.herder.current_profile(name).await
    }

    /// The last progress of a source's task on this worker, and the wall-clock time of that report.
    pub(crate) fn progress(&self, source: &str) -> Option<(i64, Progress)> {
        let (_, task) = self.view().running_tasks_of(source).into_iter().next()?;
        task.progress()
    }

    pub(crate) fn has_placeholder(&self, value: &str) -> bool {
        self.herder.options.providers.has_placeholder(value)
    }

    /// Consumer options with only a sink's topics. `None` if they are invalid or cannot be resolved now.
    pub(crate) async fn subscription(&self, sink: &str, config: Config) -> Option<ConsumerOptions> {
        let config = resolved(config, &["topics"], &self.herder.options.providers).await?;
        Some(SinkTaskOptions::from_config(sink, &config, TaskTimes::default(), String::new()).ok()?.consumer)
    }

    /// The last listing of a sink's consumer group.
    pub(crate) fn positions(&self, sink: &str) -> Option<Positions> {
        let listed = self.view().positions(sink)?;
        let position = |position: &GroupPosition| PartitionPosition {
            partition: position.partition.clone(),
            committed: position.committed,
            first_offset: position.first,
            start_offset: position.start,
            stable_end_offset: position.end,
            end_offset: position.high_watermark,
        };

        let requested_at = listed.requested_at?.saturating_duration_since(self.started);
        Some(Positions { requested_at, partitions: listed.partitions.iter().map(position).collect() })
    }

    /// When that listing was requested, in the reconciler's time.
    pub(crate) fn listed_at(&self, sink: &str) -> Option<Duration> {
        Some(self.view().positions(sink)?.requested_at?.saturating_duration_since(self.started))
    }

    /// False if the topic exists, or if that is not known.
    pub(crate) async fn is_topic_missing(&self, topic: &str) -> bool {
        matches!(self.herder.bus.describe_topic(topic, &[]).await, Ok(None))
    }

    pub(crate) fn gaps(&self, sink: &str) -> SinkGaps {
        let dismissals = self.view().dismissals(sink);
        let (gaps, mut dismissed) = self.statuses().read(|all| (Gaps::of(all, sink), all.gaps(sink)));
        dismissed.retain(|gap| dismissals.contains(&gap.id()));

        SinkGaps {
            end_offsets: gaps.end_offsets(&dismissals),
            refillable: gaps.refillable(&dismissals),
            rewritable: gaps.rewritable(),
            skipped_ids: gaps.skipped_ids(),
            dismissed,
        }
    }

    /// Ends the gaps with these ids. Skipped records leave a finding.
    pub(crate) fn close_gaps(&self, sink: &str, ids: &[String]) {
        let statuses = self.statuses();
        let (keys, findings) = statuses.read(|all| Gaps::of(all, sink)).refilled(sink, ids);

        for finding in &findings {
            statuses.put_gap(sink, finding);
        }
        for key in keys {
            statuses.remove(key);
        }
    }

    /// Stores the finding that the history of a topic, or of all tables of `source`, lacks changes, unless the sink has or
    /// had this one.
    pub(crate) fn add_lost_history(&self, source: &str, sink: &str, topic: Option<&str>, occurrence: String) {
        let finding = match topic {
            Some(topic) => lost_history(topic, occurrence),
            None => lost_stream(source, &occurrence),
        };
        let is_stored = self.statuses().read(|all| all.gaps(sink)).contains(&finding);

        if !is_stored && !self.view().dismissals(sink).contains(&finding.id()) {
            self.statuses().put_gap(sink, &finding);
        }
    }

    /// The state of the repairs of a source's change logs. This worker's own is newer than the status topic's replay.
    pub(crate) fn log_repairs(&self, source: &str) -> Option<LogRepairs> {
        let own = self.view().change_logs.repairs.lock().get(source).cloned();
        own.or_else(|| self.statuses().notes.log_repairs.get(source))
    }

    pub(crate) async fn store_log_repairs(&self, source: &str, repairs: LogRepairs) {
        self.view().change_logs.repairs.lock().insert(source.to_owned(), repairs.clone());

        let statuses = self.statuses();
        statuses.share(&statuses.notes.log_repairs, source, Some(repairs)).await;
    }

    /// Stores a connector's reviews of a source's tables.
    pub(crate) async fn store_reviews(&self, connector: &str, source: &str, reviews: Vec<(String, Review)>) {
        reviews::store(self.view(), connector, source, reviews).await;
    }

    /// Shows the reports of a source's tables on this worker.
    pub(crate) fn show_tables(&self, source: &str, tables: Vec<ChangedTable>) {
        self.view().changed_tables.write().insert(source.to_owned(), tables);
    }

    /// Drops what this worker holds for a source that it no longer owns.
    pub(crate) fn forget(&self, source: &str) {
        self.offsets().tables.forget(source);
        self.view().change_logs.repairs.lock().remove(source);
        self.view().changed_tables.write().remove(source);
    }

    /// Passes a request to the connector's tasks on this worker.
    pub(crate) fn deliver(&self, request: &TaskRequest) {
        deliver(self.view(), request);
    }

    /// The rate limit that a sink sets for its verifications.
    pub(crate) fn verification_rate(&self, sink: &str) -> Option<u64> {
        self.view().verification_rate(sink)
    }

    /// Waits for a permit, and verifies a sink on a thread of its own (invariant 10). `None` if it is cancelled first.
    pub(crate) async fn verify(
        &self,
        sink: &str,
        control: Arc<Control>,
        schemas: BuiltinRegistry,
    ) -> Option<Result<Vec<TableReport>, ConnectorError>> {
        let herder = &self.herder;

        let mut acquired = pin!(Arc::clone(&herder.view.verification_permits).acquire_owned());
        let permit = loop {
            match time::timeout(CANCELLATION_POLL, &mut acquired).await {
                Ok(permit) => break permit.ok()?,
                Err(_) if control.is_cancelled() => return None,
                Err(_) => {}
            }
        };

        let services = Services {
            view: Arc::clone(&herder.view),
            bus: Arc::clone(&herder.bus),
            offsets: Arc::clone(&herder.offset_store),
            options: Arc::clone(&herder.options),
            schemas,
        };
        let sink = sink.to_owned();
        let (sender, receiver) = oneshot::channel();

        // If the thread panics or cannot start, the sender is dropped.
        drop(levada_env::thread::spawn("verify", move || {
            let result = services.verify(&sink, &control).map(|compared| compared.tables);
            drop((permit, sender.send(result)));
        }));
        Some(receiver.await.unwrap_or_else(|_| Err(ConnectorError::fatal("its thread has ended unexpectedly"))))
    }

    /// What a verification's result says about each table of a source.
    pub(crate) fn outcomes(&self, source: &str, sink: &str, tables: &[TableReport]) -> BTreeMap<String, Outcome> {
        reviews::outcomes(self.view(), source, sink, tables)
    }
}
