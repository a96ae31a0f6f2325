//! Commits: waits until the results are acknowledged, then commits the input offsets, then the stores on disk.
//!
//! A crash between two of these steps repeats records and loses none. With `exactly_once_v2` the first two steps are one transaction.

use super::{
    StreamsError,
    metrics::{LAG, LATE, PROCESSED, WATERMARK},
    offset_metadata::metadata,
    thread::StreamThread,
};
use crate::store::SyncPoint;
use levada_client::{ClientError, offsets::CommittedOffset};
use levada_env::Instant;
use levada_kafka_wire::ErrorCode;
use levada_streams_protocol::Declaration;
use std::{sync::atomic::Ordering::Relaxed, time::Duration};

/// How often records that have been processed are deleted from repartition topics.
const PURGE_INTERVAL: Duration = Duration::from_secs(30);

/// How often a thread publishes its metrics between commits.
const METRICS_INTERVAL: Duration = Duration::from_secs(1);

impl StreamThread {
    /// Whether a commit is due: the commit interval has passed, the stores' uncommitted changes exceed their memory
    /// limit, or downstream watermarks are waiting for a commit.
    pub(super) fn is_commit_due(&self) -> bool {
        let held: usize = self.tasks.values().map(|running| running.task.uncommitted_bytes()).sum();
        let limit = self.shared.config.state_memory as usize / 4 / self.shared.config.threads.max(1);
        let is_report_due = || {
            self.committed_at.elapsed() >= self.shared.config.watermark_interval
                && self.tasks.keys().any(|task| self.shared.watermarks.reports(task.0))
                && self.offsets() != self.committed_offsets
        };
        self.committed_at.elapsed() >= self.shared.config.commit_interval() || held > limit || is_report_due()
    }

    /// Commits results, offsets and stores, in that order.
    pub(super) async fn commit(&mut self) -> Result<(), StreamsError> {
        self.committed_at = Instant::now();
        if !self.owns {
            return Ok(());
        }
        let time_ms = self.now();
        let ids: Vec<_> = self.tasks.keys().copied().collect();
        for id in &ids {
            if let Some(running) = self.tasks.get_mut(id) {
                running.task.flush()?;
            }
            self.send(*id).await?;
        }
        let offsets = self.offsets();
        let is_committed = if self.shared.config.exactly_once {
            self.commit_transaction(offsets).await?
        } else {
            self.commit_offsets(offsets).await?
        };
        self.note_deliveries();
        if !is_committed {
            return Ok(());
        }
        for (id, running) in &mut self.tasks {
            running.task.commit_stores(&running.changelogs)?;
            for (&store, &end_offset) in &running.changelogs {
                self.shared.save_sync_point(*id, store, SyncPoint { time_ms, end_offset })?;
            }
        }
        if let Some(metrics) = self.shared.metrics.thread(self.number) {
            metrics.commits.fetch_add(1, Relaxed);
        }
        self.update_metrics();
        self.purge().await;
        Ok(())
    }

    /// The offsets up to which the tasks have processed their partitions.
    fn offsets(&self) -> Vec<CommittedOffset> {
        let mut offsets = Vec::new();
        for running in self.tasks.values() {
            let times = running.task.graph().window_times();
            offsets.extend(running.task.inputs().iter().filter_map(|input| {
                let mut times = times.clone();
                input.read.add_to(&mut times);
                if self.shared.topology.is_cdc_table(&input.topic) {
                    times.insert(Declaration::COMMIT_MARKER.to_owned(), 1);
                }

                let (topic, metadata) = (input.topic.clone(), metadata(input.processed_time, &times));
                Some(CommittedOffset { topic, partition: input.partition, offset: input.position?, metadata })
            }));
        }
        offsets
    }

    /// Commits the offsets once the results are acknowledged. Returns false if the group rejected them.
    async fn commit_offsets(&mut self, offsets: Vec<CommittedOffset>) -> Result<bool, StreamsError> {
        self.producer.finish().await?;
        let entries = offsets.iter().cloned().map(|entry| (entry.topic, entry.partition, entry.offset, entry.metadata));
        match self.consumer.commit(entries.collect()).await {
            Ok(()) => {
                self.committed_offsets = offsets;
                Ok(true)
            }
            // The group is rebalancing. The next poll reports the outcome.
            Err(error) if is_rebalance(&error) => {
                tracing::info!(thread = self.number + 1, %error, "offsets were not committed; their records are processed again");
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Updates the changelog positions from the acknowledged records.
    fn note_deliveries(&mut self) {
        for delivery in self.producer.take_deliveries() {
            let Ok(first) = delivery.result else { continue };
            let Some(store) = self.changelogs.iter().position(|topic| *topic == delivery.topic) else { continue };
            let group = self.shared.topology.sub_topologies.iter().position(|group| group.stores.contains(&store));
            let id = group.map(|group| super::assign::TaskId(group, delivery.partition));
            if let Some(running) = id.and_then(|id| self.tasks.get_mut(&id)) {
                let end = running.changelogs.entry(store).or_default();
                *end = (*end).max(first + delivery.records as i64);
            }
        }
    }

    pub(super) fn update_metrics_if_due(&mut self) {
        if self.metrics_at.elapsed() >= METRICS_INTERVAL {
            self.update_metrics();
        }
    }

    fn update_metrics(&mut self) {
        self.metrics_at = Instant::now();
        let Some(metrics) = self.shared.metrics.thread(self.number) else { return };
        metrics.dropped.store(self.tasks.values().map(|running| running.task.dropped()).sum(), Relaxed);
        let mut series = Vec::new();
        for (id, running) in &self.tasks {
            let graph = running.task.graph();
            for (family, counts) in [(PROCESSED, graph.processed().collect::<Vec<_>>()), (LATE, graph.late().collect())]
            {
                series.extend(
                    counts
                        .into_iter()
                        .map(|(node, count)| (family, vec![("operator", node.to_string())], count as i64)),
                );
            }
            series.extend(running.task.inputs().iter().filter_map(|input| {
                let lag = self.consumer.lag_of(&input.topic, input.partition)?.max(0) + input.queue.len() as i64;
                Some((LAG, vec![("topic", input.topic.to_string()), ("partition", input.partition.to_string())], lag))
            }));
            series.extend(running.watermarks.earliest().map(|time| (WATERMARK, vec![("task", id.to_string())], time)));
        }
        *metrics.series.lock() = series;
    }

    /// Periodically deletes processed records from repartition topics.
    async fn purge(&mut self) {
        if self.purged_at.elapsed() < PURGE_INTERVAL {
            return;
        }
        self.purged_at = Instant::now();
        for running in self.tasks.values() {
            for input in running.task.inputs() {
                let name = input
                    .topic
                    .strip_prefix(&*self.shared.config.application_id)
                    .and_then(|rest| rest.strip_prefix('-'));
                let is_internal = name.is_some_and(|name| self.shared.topology.repartition_topics.contains_key(name));
                if let (true, Some(position)) = (is_internal, input.position)
                    && let Err(error) = self.shared.admin.delete_records(&input.topic, input.partition, position).await
                {
                    tracing::debug!(topic = %input.topic, %error, "processed records were not deleted");
                }
            }
        }
    }
}

pub(super) fn is_rebalance(error: &ClientError) -> bool {
    let code = error.code();
    error.is_retriable()
        || matches!(
            code,
            Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId)
        )
}
