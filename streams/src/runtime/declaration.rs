//! Describes a starting application to the worker (ADR 34).

use super::{
    StreamsConfig,
    metadata::{Metadata, Update},
};
use crate::topology::{StatefulSteps, Topology, declared_inputs};
use levada_client::{Admin, ClientError, admin::LATEST};
use levada_streams_protocol::{Declaration, Output, TOPOLOGY_KEY};
use serde_json::json;
use std::collections::BTreeMap;

/// The entry for the application's metadata. It has to be stored before the stateful steps.
pub(super) async fn entry(
    topology: &Topology,
    config: &StreamsConfig,
    admin: &Admin,
    metadata: &Metadata,
) -> Result<Update, ClientError> {
    let mut outputs = BTreeMap::new();
    for (topic, table) in &topology.change_topics {
        let first_offset = match admin.list_offsets(&[(topic.clone(), 0)], LATEST, false).await {
            // Some brokers may not know a new topic yet.
            Err(error) if error.is_retriable() || matches!(error, ClientError::UnknownTopic { .. }) => 0,
            ends => ends?.first().copied().unwrap_or(0),
        };
        outputs.insert(topic.to_string(), Output { first_offset, ..table.declared.clone() });
    }

    // An instance that has written to a topic has declared it before.
    metadata.refresh().await?;
    let known: Declaration = metadata.get(Declaration::KEY).unwrap_or_default();
    let steps: StatefulSteps = metadata.get(TOPOLOGY_KEY).unwrap_or_default();
    for (topic, output) in outputs.iter_mut().filter(|(topic, _)| steps.has_output(topic)) {
        output.first_offset = known.outputs.get(topic).map_or(0, |known| known.first_offset);
    }

    let inputs = declared_inputs(topology, config.allows_resync);
    let declared = Declaration { inputs, outputs, servers: config.bootstrap.join(",") };
    Ok((Declaration::KEY.to_owned(), Some(json!(declared))))
}
