//! Gives the alerts their settings, and the problems of the node's cluster.

use super::NodeError;
use crate::config::{Key, Settings, Text, keys};
use levada_broker::{
    Broker,
    cluster::{ClusterHealth, Problem, ProblemKind},
    quorum::BrokerState,
};
use levada_bus::BoxFuture;
use levada_connect::config_provider::Providers;
use levada_pipelines::alerts::{AlertSettings, ClusterProblem, ClusterRole, Format, Node};
use levada_rest::{LogHealth, Report, RestState};
use std::sync::Arc;

/// The settings `worker.alerts.*`. An empty URL counts as none.
pub(super) fn settings(settings: &Settings, providers: &Providers) -> Result<AlertSettings, NodeError> {
    let url = |key: Key<Option<Text>>| settings.get(key).filter(|url| !url.trim().is_empty()).map(str::to_owned);
    let alerts = AlertSettings {
        url: url(keys::worker::ALERTS_URL),
        format: settings.get(keys::worker::ALERTS_FORMAT).and_then(Format::named),
        delay: settings.get(keys::worker::ALERTS_DELAY_MS),
        heartbeat_url: url(keys::worker::ALERTS_HEARTBEAT_URL),
    };

    alerts.check(|url| providers.has_placeholder(url)).map_err(|error| NodeError::Config(error.to_string()))?;
    Ok(alerts)
}

/// The node as its REST API reports it.
pub(super) struct ReportedNode {
    /// `None` for a worker without a broker.
    broker: Option<Broker>,
    cluster_health: Report<serde_json::Value>,
    log_health: Arc<dyn Fn() -> LogHealth + Send + Sync>,
}

impl ReportedNode {
    pub(super) fn new(state: &RestState, broker: Option<Broker>) -> Self {
        Self { broker, cluster_health: state.cluster_health.clone(), log_health: state.log_health.clone() }
    }
}

impl Node for ReportedNode {
    fn cluster_problems(&self) -> BoxFuture<'_, Option<Vec<ClusterProblem>>> {
        Box::pin(async {
            let broker = self.broker.as_ref()?;
            let health: ClusterHealth = serde_json::from_value((self.cluster_health)().await).unwrap_or_default();

            let image = broker.image();
            let fenced = image.brokers.iter().filter(|(_, node)| node.state == BrokerState::Fenced);
            let offline_nodes: Vec<_> = fenced.map(|(id, _)| *id).collect();
            Some(health.problems.into_iter().map(|problem| for_alerts(problem, offline_nodes.clone())).collect())
        })
    }

    fn is_writable(&self) -> bool {
        let LogHealth { failed, rejecting, .. } = (self.log_health)();
        failed.is_none() && rejecting.is_none()
    }
}

fn for_alerts(problem: Problem, offline_nodes: Vec<i32>) -> ClusterProblem {
    let role = match problem.kind {
        ProblemKind::NoQuorum => ClusterRole::NoQuorum,
        ProblemKind::Disk => ClusterRole::Disk,
        ProblemKind::OfflineNodes => ClusterRole::OfflineNodes,
        ProblemKind::OfflinePartitions | ProblemKind::UnderMinIsr => ClusterRole::UnavailablePartitions,
        ProblemKind::UnderReplicated => ClusterRole::UnderReplicated,
        ProblemKind::DiskFilling => ClusterRole::DiskFilling,
        ProblemKind::LostRecords => ClusterRole::LostRecords,
        ProblemKind::TieredStorage => ClusterRole::Independent("tiered_storage"),
        ProblemKind::Restored => ClusterRole::Independent("restored"),
        ProblemKind::Checkpoint => ClusterRole::Independent("checkpoint"),
        ProblemKind::Rack => ClusterRole::Independent("rack"),
        ProblemKind::Starting | ProblemKind::Unknown => ClusterRole::Independent("other"),
    };
    ClusterProblem {
        role,
        is_critical: problem.critical,
        offline_nodes,
        message: problem.message,
        advice: problem.advice,
    }
}
