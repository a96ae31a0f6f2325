//! Reads the last records of a source's topics, from which it continues.

use crate::kept_formats::Format;
use levada_bus::{Bus, ConsumedRecord, ConsumerOptions};
use levada_connector_api::{Declaration, TopicPartition};
use levada_converters::{has_schema_id, is_envelope};
use std::sync::Arc;

/// How many offsets before its end a topic is searched, past transaction markers and tombstones.
const MAX_SKIPPED: i64 = 16;
/// How many topics with records are enough to show a source's format.
const MAX_SAMPLES: usize = 32;

/// The last record with a value in a topic's first partition that has one, whether or not it is committed.
pub(super) async fn last_record(bus: &dyn Bus, topic: &Arc<str>) -> levada_bus::Result<Option<ConsumedRecord>> {
    let Some(description) = bus.describe_topic(topic, &[]).await? else { return Ok(None) };

    let partitions: Vec<_> =
        (0..description.partitions).map(|partition| TopicPartition { topic: Arc::clone(topic), partition }).collect();
    let ends = bus.end_offsets(&partitions).await?;
    let consumer = ConsumerOptions { read_committed: false, ..ConsumerOptions::default() };

    for (partition, end) in partitions.iter().zip(ends) {
        for offset in ((end - MAX_SKIPPED).max(0)..end).rev() {
            let records = bus.peek(&consumer, partition, offset).await?.records;
            if let Some(record) = records.into_iter().rfind(|record| record.value.is_some()) {
                return Ok(Some(record));
            }
        }
    }
    Ok(None)
}

/// The format of the newest key or value in the topics that a source declares.
pub(crate) async fn last_format(
    bus: &dyn Bus,
    source: &Declaration,
    is_key: bool,
) -> levada_bus::Result<Option<Format>> {
    let mut topics = bus.list_topics().await?;
    topics.retain(|topic| {
        source.topics.contains(topic) || source.topic_prefixes.iter().any(|prefix| topic.starts_with(prefix))
    });

    let mut found = Vec::new();
    for topic in topics {
        let record = match last_record(bus, &topic.into()).await {
            Ok(Some(record)) => record,
            Err(error) if error.is_retriable() => return Err(error),
            // A source needs no permission to read its topics.
            Ok(None) | Err(_) => continue,
        };

        let bytes = if is_key { record.key } else { record.value }.unwrap_or_default();
        if has_schema_id(is_key, &record.headers, &bytes) {
            found.push((record.timestamp, Format::Avro));
        } else if is_envelope(&bytes) {
            found.push((record.timestamp, Format::Json));
        }

        if found.len() == MAX_SAMPLES {
            break;
        }
    }
    Ok(found.into_iter().max_by_key(|(timestamp, _)| *timestamp).map(|(_, format)| format))
}
