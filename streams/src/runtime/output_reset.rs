//! Empties the targets of `Produced::cdc` when the state is reset, because the new state would never delete their rows.
//!
//! The reset writes the truncation, since no instance runs then. It knows no schemas, so each start stores the encoded
//! events in the application's metadata.

use super::metadata::{Metadata, Update};
use crate::topology::Topology;
use base64::{Engine, prelude::BASE64_STANDARD};
use levada_client::{
    Admin, ClientError, Cluster, ProducerOptions, ProducerRecord, ReaderOptions,
    admin::{EARLIEST, LATEST},
};
use levada_env::Env;
use levada_kafka_wire::ErrorCode;
use serde_json::json;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The key of the events in the application's metadata. They are in Base64, by topic.
const KEY: &str = "truncations";
/// How long a read waits for a record that exists.
const WAIT: Duration = Duration::from_secs(1);

/// The entry with the truncations of a topology's outputs, if it has changed.
pub(super) fn entry(topology: &Topology, metadata: &Metadata) -> Option<Update> {
    let stored: BTreeMap<String, String> = metadata.get(KEY).unwrap_or_default();
    let mut events = stored.clone();
    events.retain(|topic, _| topology.change_topics.contains_key(topic.as_str()));

    for (topic, table) in &topology.change_topics {
        // The first result would fail for the same cause, and stop the application.
        match table.truncation(topic, Env::real().clock.wall_ms()) {
            Ok(event) => {
                events.insert(topic.to_string(), BASE64_STANDARD.encode(event));
            }
            Err(error) => tracing::warn!(%topic, %error, "the truncation for a reset can't be prepared"),
        }
    }
    (events != stored).then(|| (KEY.to_owned(), Some(json!(events))))
}

/// The stored events, by topic.
pub(super) fn truncations(metadata: &Metadata) -> BTreeMap<String, Vec<u8>> {
    let stored: BTreeMap<String, String> = metadata.get(KEY).unwrap_or_default();
    stored.into_iter().filter_map(|(topic, event)| Some((topic, BASE64_STANDARD.decode(event).ok()?))).collect()
}

pub(super) async fn truncate(cluster: &Cluster, topic: &str, event: &[u8]) -> Result<(), ClientError> {
    let mut producer = cluster.producer(topic, ProducerOptions::default()).await?;
    producer.send(ProducerRecord { topic, partition: Some(0), key: None, value: Some(event), timestamp: None }).await?;
    producer.finish().await
}

/// Whether a topic has been written to, and is not known to end with a truncation.
pub(super) async fn may_have_rows(cluster: &Cluster, admin: &Admin, topic: &Arc<str>) -> Result<bool, ClientError> {
    let Some(found) = admin.topic(topic).await? else { return Ok(false) };
    let partitions: Vec<_> = (0..found.partitions).map(|partition| (topic.clone(), partition)).collect();
    let starts = admin.list_offsets(&partitions, EARLIEST, false).await?;
    let ends = admin.list_offsets(&partitions, LATEST, false).await?;

    if let [end] = ends[..]
        && starts != ends
    {
        return match is_truncation(cluster, topic, end - 1).await {
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Ok(true),
            is_truncated => Ok(!is_truncated?),
        };
    }
    Ok(ends.iter().any(|end| *end > 0))
}

async fn is_truncation(cluster: &Cluster, topic: &Arc<str>, offset: i64) -> Result<bool, ClientError> {
    let mut reader = cluster.reader(topic, ReaderOptions::default());
    reader.assign(&[(topic.clone(), 0, Some(offset))]).await?;

    // Every other event has a key.
    let mut lacks_key = false;
    while reader.positions().iter().any(|(.., position)| *position == Some(offset)) {
        reader.next(WAIT, |_, _, _, record| lacks_key = record.key.is_none()).await?;
    }
    Ok(lacks_key)
}
