//! When a node's worker joins the group of workers.
//!
//! A worker on an external cluster always joins. A single node runs its connectors without a group, so that they start
//! at once. It joins when a second node or a brokerless worker appears. A node with a broker joins only once there is a
//! connector, unless it sends alerts.

use super::log::Log;
use crate::config::{Settings, keys};
use levada_broker::Broker;
use levada_connect::{
    group::{self, GroupOptions, Member},
    herder::Workload,
};
use levada_env::{
    Disk, Env,
    time::{self, Duration},
};
use levada_monitor::monitor::{Monitor, scan_local_paths};
use std::{path::PathBuf, sync::Arc};
use tokio::task::JoinHandle;

const CLIENT_ID: &str = "connect-worker-group";
/// How often a single node checks for other workers. A new [`Member`] waits several times as long for this node to join.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A file in the data directory. Without it a restarted node would start all tasks while other workers run them.
pub(super) const MARKER: &str = "has-other-workers";
const MARKER_TEXT: &str = "Other workers share this node's connectors. Remove this file when they are gone for good.\n";

/// What the herder runs before the worker has joined.
pub(super) fn first_workload(env: &Env, settings: &Settings, log: &Log) -> Workload {
    let is_single = log.broker.as_ref().is_some_and(|broker| !broker.image().is_cluster());
    let has_company = settings.get(keys::node::JOIN).is_some() || env.disk.exists(&marker(settings));
    if is_single && !has_company { Workload::Alone } else { Workload::Waiting }
}

/// The worker's membership, which runs as a task until [`Membership::leave`].
pub(super) struct Membership {
    member: Arc<Member>,
    task: JoinHandle<()>,
}

impl Membership {
    pub(super) fn start(env: &Env, settings: &Settings, log: &Log, worker_id: &str, monitor: Arc<Monitor>) -> Self {
        let herder = monitor.herder().clone();
        let options = options(settings, worker_id);
        let group_id = options.group_id.clone();
        let member = Arc::new(Member::new((log.transports)(CLIENT_ID), options, herder.clone()));
        let (running, broker, disk, marker) = (member.clone(), log.broker.clone(), env.disk.clone(), marker(settings));

        // The group chooses who sends the alerts, and a cluster without connectors has problems too.
        let sends_alerts = settings.get(keys::worker::ALERTS_URL).is_some_and(|url| !url.trim().is_empty());

        let task = tokio::spawn(async move {
            if let Some(broker) = broker {
                if herder.view().workload().is_alone() {
                    wait_for_company(&broker, &group_id, disk, marker).await;
                }
                herder.view().wait_ready().await;
                if !sends_alerts && herder.view().configured_tasks().is_empty() {
                    herder.assign(Workload::Waiting).await;
                    herder.view().wait_for_tasks(|tasks| !tasks.is_empty()).await;
                }
            }
            scan_local_paths(&monitor, running.path_scans());
            running.run().await;
        });
        Self { member, task }
    }

    /// See [`Member::shutdown_reason`].
    pub(super) async fn shutdown_reason(&self) -> String {
        self.member.shutdown_reason().await
    }

    /// Hands the tasks to the other workers. The herder must have stopped them.
    pub(super) async fn leave(self) {
        self.task.abort();
        let _ = self.task.await;
        self.member.leave().await;
    }
}

async fn wait_for_company(broker: &Broker, group_id: &str, disk: Arc<dyn Disk>, marker: PathBuf) {
    let transport = broker.transport(CLIENT_ID);
    while !broker.image().is_cluster() {
        time::sleep(POLL_INTERVAL).await;
        if group::has_workers(&*transport, group_id).await {
            let write = move || disk.write_file_atomic(&marker, MARKER_TEXT.as_bytes());
            if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
                tracing::warn!(%error, "{MARKER} can't be written to node.data.dir: tasks may run twice just after a restart");
            }
            return;
        }
    }
}

fn marker(settings: &Settings) -> PathBuf {
    PathBuf::from(settings.get(keys::node::DATA_DIR)).join(MARKER)
}

fn options(settings: &Settings, worker_id: &str) -> GroupOptions {
    let session_timeout = settings.get(keys::worker::SESSION_TIMEOUT_MS);
    GroupOptions {
        group_id: settings.get(keys::worker::GROUP_ID).to_owned(),
        worker_id: worker_id.to_owned(),
        session_timeout,
        heartbeat_interval: settings
            .get(keys::worker::HEARTBEAT_INTERVAL_MS)
            .min(session_timeout / 3)
            .max(Duration::from_millis(10)),
        rebalance_timeout: settings.get(keys::worker::REBALANCE_TIMEOUT_MS).max(session_timeout),
    }
}
