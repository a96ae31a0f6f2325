//! Reads the commits of the upstream tasks and the end offsets, once per interval for the whole instance.

use super::{
    plan::{Topic, WatermarkPlan},
    snapshot::{Commit, Partition, Snapshot},
};
use crate::runtime::{
    StreamsConfig,
    offset_metadata::{time_in, window_times_in},
};
use levada_client::{Admin, ClientError, Cluster, TopicName, Transport, admin::LATEST, offsets};
use levada_env::Instant;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::sync::watch;

/// The latest snapshot.
pub(crate) type Snapshots = watch::Receiver<Option<Arc<Snapshot>>>;

/// Starts the monitor on `runtime`, if the plan has any watermark. It ends when the last receiver of the snapshots is
/// dropped.
pub(crate) fn start_monitor(
    runtime: &tokio::runtime::Handle,
    plan: &WatermarkPlan,
    cluster: &Cluster,
    config: &StreamsConfig,
) -> Snapshots {
    let (sender, snapshots) = watch::channel(None);
    if plan.clocks.is_empty() {
        return snapshots;
    }
    let upstream = || plan.writers.values().flat_map(|writer| &writer.inputs);
    let transport: Arc<dyn Transport> = Arc::new(cluster.for_client(&format!("{}-watermarks", config.application_id)));
    let monitor = Monitor {
        admin: Admin::new(transport.clone(), config.request_timeout),
        transport,
        group: config.application_id.clone(),
        timeout: config.request_timeout,
        upstream: partitions(upstream()),
        all: partitions(upstream().chain(plan.clocks.iter().flat_map(|clock| &clock.inputs))),
        named: Vec::new(),
    };
    runtime.spawn(monitor.run(sender, config.watermark_interval));
    snapshots
}

fn partitions<'a>(topics: impl Iterator<Item = &'a Topic>) -> Vec<Partition> {
    let all = topics.flat_map(|topic| (0..topic.partitions).map(|partition| (topic.name.clone(), partition)));
    all.collect::<BTreeSet<_>>().into_iter().collect()
}

struct Monitor {
    transport: Arc<dyn Transport>,
    admin: Admin,
    group: String,
    timeout: Duration,
    /// The input partitions of upstream tasks, sorted.
    upstream: Vec<Partition>,
    /// The input partitions of both upstream and downstream tasks.
    all: Vec<Partition>,
    /// `upstream` with topic ids; empty until they are looked up.
    named: Vec<(TopicName, i32)>,
}

impl Monitor {
    async fn run(mut self, sender: watch::Sender<Option<Arc<Snapshot>>>, interval: Duration) {
        let mut is_failing = false;
        while !sender.is_closed() {
            match self.snapshot().await {
                Ok(snapshot) => {
                    is_failing = false;
                    sender.send_replace(Some(Arc::new(snapshot)));
                }
                Err(error) => {
                    if !std::mem::replace(&mut is_failing, true) {
                        tracing::warn!(%error, "offsets can't be read; watermarks stall until they can");
                    }
                    self.named.clear();
                }
            }
            levada_env::time::sleep(interval).await;
        }
    }

    async fn snapshot(&mut self) -> Result<Snapshot, ClientError> {
        if self.named.is_empty() {
            for partitions in self.upstream.chunk_by(|one, other| one.0 == other.0) {
                let Some((name, _)) = partitions.first() else { continue };
                let topic = self
                    .admin
                    .topic(name)
                    .await?
                    .ok_or_else(|| ClientError::UnknownTopic { topic: name.to_string() })?;
                self.named.extend(
                    partitions
                        .iter()
                        .map(|(_, partition)| (TopicName { name: name.clone(), id: topic.id }, *partition)),
                );
            }
        }
        let started = Instant::now();
        let committed = offsets::fetch(&*self.transport, &self.group, Some(&self.named), &[], self.timeout).await?;
        // In this order: the end offsets must include every record that the commits cover.
        let ends = self.admin.list_offsets(&self.all, LATEST, false).await?;
        let commits = committed.into_iter().map(|found| {
            let commit = Commit {
                offset: found.offset,
                time: time_in(&found.metadata),
                times: window_times_in(&found.metadata),
            };
            ((found.topic, found.partition), commit)
        });
        Ok(Snapshot {
            started,
            commits: commits.collect(),
            ends: Arc::new(self.all.iter().cloned().zip(ends).collect()),
        })
    }
}
