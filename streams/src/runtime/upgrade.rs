//! Compares the topology of a starting instance with the one that produced the application's state.

use super::{
    ConfigError, StreamsConfig, StreamsError,
    metadata::{Metadata, Update},
    output_reset::may_have_rows,
};
use crate::topology::{Conflict, StatefulSteps, Topology};
use levada_client::{Admin, Cluster};
use levada_streams_protocol::TOPOLOGY_KEY;
use serde_json::json;

/// Rejects a topology that would give wrong results. Returns what to store once nothing else can prevent the start.
pub(super) async fn check(
    topology: &Topology,
    config: &StreamsConfig,
    cluster: &Cluster,
    admin: &Admin,
    metadata: &Metadata,
) -> Result<Option<Update>, StreamsError> {
    // An instance stores its description before it writes. So in this order, the results of one that starts at the same
    // time are not taken for those of an earlier state.
    let known: StatefulSteps = metadata.get(TOPOLOGY_KEY).unwrap_or_default();
    let mut used_outputs = Vec::new();
    for topic in topology.change_topics.keys().filter(|topic| !known.has_output(topic)) {
        if Box::pin(may_have_rows(cluster, admin, topic)).await? {
            used_outputs.push(topic.clone());
        }
    }

    metadata.refresh().await?;
    if !metadata.is_stored().await {
        return Ok(None);
    }

    // An application without a description has read nothing, or is from an earlier release. It adopts its topology.
    let stored: StatefulSteps = metadata.get(TOPOLOGY_KEY).unwrap_or_default();
    let steps = StatefulSteps::of(topology);
    let mut conflicts = steps.conflicts(&stored);
    let foreign_outputs = used_outputs.iter().filter(|topic| !stored.has_output(topic));
    conflicts.extend(foreign_outputs.map(|topic| Conflict::UsedOutput(topic.to_string())));

    if !conflicts.is_empty() {
        if config.accepted_topology != Some(steps.fingerprint()) {
            return Err(rejection(config, &conflicts, &steps.fingerprint()).into());
        }
        for conflict in &conflicts {
            tracing::warn!(%conflict, "accept.topology accepts a change");
        }
    }

    let next = steps.succeeding(stored.clone());
    Ok((next != stored).then(|| (TOPOLOGY_KEY.to_owned(), Some(json!(next)))))
}

fn rejection(config: &StreamsConfig, conflicts: &[Conflict], fingerprint: &str) -> ConfigError {
    let application = &config.application_id;
    let reasons = conflicts.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");

    let mut sentences = vec![format!("this topology would give wrong results: {reasons}")];
    if conflicts.iter().any(|conflict| !matches!(conflict, Conflict::UsedOutput(_))) {
        let servers = config.bootstrap.join(",");
        sentences.push(format!(
            "To process the input again, use a new application.id, or stop all instances and run \
             `levada-streams-reset {application} {servers}`"
        ));
    }
    sentences.push(format!("To continue anyway, set accept.topology={fingerprint}"));

    ConfigError::Value { key: "application.id".to_owned(), value: application.clone(), mend: sentences.join(". ") }
}
