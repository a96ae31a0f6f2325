//! Finds the dead letter records that would overwrite newer data if they were resent, by scanning the topics that they came from.

use super::{
    key_index::{self, KeyId, KeyIndex, KeySchemas, Position},
    record,
    resend::{self, ResendRequest},
};
use crate::admin::{AdminError, ClusterAdmin, Format, InternalTopics, Result, records::Span};
use bytes::Bytes;
use levada_kafka_wire::records::Record;
use std::collections::{BTreeMap, HashMap};

/// Determines whether the order of a key's records matters, together with the topic's `cleanup.policy` and the record
/// itself.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyOrder {
    /// Whether the sink upserts, updates or deletes.
    pub sink_overwrites: bool,
    /// The fields of the value that are the sink's primary key; empty if it uses the record key.
    pub value_key: Vec<String>,
    /// The worker's CDC sources.
    pub cdc_sources: Vec<CdcSource>,
}

/// A CDC source connector.
#[derive(Clone, Debug, Default)]
pub(crate) struct CdcSource {
    /// The connector's name.
    pub name: String,
    /// Its `topic.prefix`.
    pub prefix: String,
    /// The topics that it has written.
    pub topics: Vec<String>,
    /// The present names of its tables by their topics, if the sink reads any of those.
    pub tables: BTreeMap<String, String>,
}

impl KeyOrder {
    /// The CDC source that writes a topic.
    pub(super) fn source_of(&self, topic: &str) -> Option<&CdcSource> {
        let by_prefix =
            |source: &&CdcSource| topic.strip_prefix(&source.prefix).is_some_and(|rest| rest.starts_with('.'));
        let tracked = self.cdc_sources.iter().find(|source| source.topics.iter().any(|known| known == topic));
        tracked.or_else(|| self.cdc_sources.iter().find(by_prefix))
    }
}

/// A dead letter record that has a key or is a change event.
struct Candidate {
    topic: String,
    /// The ids to look up: of the record key, of the sink's primary key, and of the whole table.
    keys: [Option<KeyId>; 3],
    key_schema: Option<KeyId>,
    position: Position,
    is_delete: bool,
}

/// The scan of one topic.
#[derive(Default)]
struct Scan {
    is_cdc: bool,
    has_registry_keys: bool,
    key_schemas: KeySchemas,
    /// The earliest timestamp of a candidate.
    earliest: Option<i64>,
    /// The next offset to read, by partition.
    next: BTreeMap<i32, i64>,
    /// First and end offset by partition, at the last scan.
    bounds: BTreeMap<i32, (i64, i64)>,
}

/// Tracks which records in a range of a queue are superseded, as of the last [`Self::scan_topics`].
#[derive(Default)]
pub(super) struct Superseded {
    format: Format,
    value_key: Vec<String>,
    /// By partition and offset in the queue.
    candidates: HashMap<(i32, i64), Candidate>,
    scans: BTreeMap<String, Scan>,
    index: KeyIndex,
}

impl Superseded {
    /// Whether the record at this position in the queue is superseded by a later record. Also true if that cannot be
    /// ruled out: retention may have deleted a later record, or a later key may have another schema.
    pub(super) fn contains(&self, partition: i32, offset: i64) -> bool {
        let Some(candidate) = self.candidates.get(&(partition, offset)) else { return false };
        let Some(scan) = self.scans.get(&candidate.topic) else { return false };
        let is_unknown = candidate.position.place.is_some_and(|(partition, offset)| {
            scan.bounds.get(&partition).is_none_or(|(start, end)| offset.saturating_add(1) < *start || offset >= *end)
        });
        let has_later = |key| self.index.has_later(key, candidate.position, candidate.is_delete);
        let is_reencoded =
            candidate.key_schema.is_some_and(|schema| scan.key_schemas.changed_after(schema, candidate.position));
        is_unknown || is_reencoded || candidate.keys.iter().flatten().any(has_later)
    }

    fn add(&mut self, queue: &str, partition: i32, letter: &Record, request: &ResendRequest) {
        let Some(outgoing) = resend::outgoing(queue, partition, letter, request) else { return };
        let origin = record::origin(letter);
        let place = origin.as_ref().map(|origin| (origin.partition, origin.offset));
        let topic = origin.map_or(outgoing.topic, |origin| origin.topic);
        let (key, value) = (outgoing.record.key.map(Bytes::from), outgoing.record.value.map(Bytes::from));
        let value = self.format.json(&topic, value.as_ref()).unwrap_or_default();
        let operation = key_index::operation(key_index::payload(&value));
        let by_value = key_index::value_key_id(&topic, &value, &self.value_key);
        // If the sink takes its primary key from the value, many rows may share the record key.
        let key = key.filter(|_| by_value.is_none() || operation.is_some());
        let in_registry = key.as_ref().is_some_and(|key| self.format.schema(&topic, key).is_some());
        let id = if in_registry { key_index::registry_key_id } else { key_index::key_id };
        let by_table = match operation {
            Some("t") => Some(key_index::any_record_id(&topic)),
            Some(_) => Some(key_index::truncate_id(&topic)),
            None => None,
        };
        let key_schema = key.as_ref().and_then(|key| key_index::schema_id(key, in_registry));
        let keys = [key.map(|key| id(&topic, &key)), by_value, by_table];
        if keys.iter().all(Option::is_none) {
            return;
        }
        keys.iter().flatten().for_each(|key| self.index.watch(*key));
        let scan = self.scans.entry(topic.clone()).or_default();
        scan.is_cdc |= operation.is_some() || request.order.source_of(&topic).is_some();
        scan.has_registry_keys |= in_registry;
        scan.earliest = Some(scan.earliest.map_or(letter.timestamp, |earliest| earliest.min(letter.timestamp)));
        if let Some((partition, offset)) = place {
            scan.next.entry(partition).and_modify(|next| *next = offset.min(*next)).or_insert(offset);
        }
        let position = Position { place, timestamp: letter.timestamp };
        let candidate = Candidate { topic, keys, key_schema, position, is_delete: operation == Some("d") };
        self.candidates.insert((partition, letter.offset), candidate);
    }

    /// Collects the keys of the records that `request` selects in `spans` of a queue.
    pub(super) async fn watch(
        cluster: &ClusterAdmin,
        internal: &InternalTopics,
        format: Format,
        queue: &str,
        spans: &[Span],
        request: &ResendRequest,
    ) -> Result<Self> {
        let mut found = Self { format, value_key: request.order.value_key.clone(), ..Self::default() };
        for span in spans {
            let each = |letter: Record| {
                if request.selects(&letter) {
                    found.add(queue, span.partition, &letter, request);
                }
                true
            };
            cluster.read_span(&queue.into(), *span, None, each).await?;
        }
        for (topic, mut scan) in std::mem::take(&mut found.scans) {
            // Anyone who may produce to the queue can name any topic as the origin.
            if internal.is_own(&topic) {
                continue;
            }
            let partitions = match cluster.partition_bounds(&topic).await {
                Err(AdminError::NotFound(_)) => continue,
                partitions => partitions?,
            };
            if !(request.order.sink_overwrites || scan.is_cdc || is_compacted(cluster, &topic).await?) {
                continue;
            }
            let all: Vec<_> = partitions.iter().map(|(partition, ..)| (topic.clone(), *partition, 0)).collect();
            let by_time = cluster.all_offsets(&all, scan.earliest.unwrap_or_default().max(0)).await?;
            for (partition, start, end) in partitions {
                // A negative offset means that no record has that timestamp or a later one.
                let from =
                    by_time.get(&(topic.clone(), partition)).map_or(start, |from| if *from < 0 { end } else { *from });
                scan.next.entry(partition).and_modify(|next| *next = from.min(*next)).or_insert(from);
            }
            found.scans.insert(topic, scan);
        }
        Ok(found)
    }

    /// Reads the original topics up to their current ends, or until `is_stopped`.
    pub(super) async fn scan_topics(&mut self, cluster: &ClusterAdmin, is_stopped: impl Fn() -> bool) -> Result<()> {
        let Self { format, value_key, scans, index, .. } = self;
        for (topic, scan) in scans {
            for (partition, start, end) in cluster.partition_bounds(topic).await? {
                scan.bounds.insert(partition, (start, end));
                let from = scan.next.get(&partition).map_or(start, |next| start.max(*next));
                let (has_registry_keys, is_cdc) = (scan.has_registry_keys, scan.is_cdc);
                let (any_record, truncate) = (key_index::any_record_id(topic), key_index::truncate_id(topic));
                let each = |record: Record| {
                    let position = Position { place: Some((partition, record.offset)), timestamp: record.timestamp };
                    let key = record.key.as_deref();
                    if let Some(schema) = key.and_then(|key| key_index::schema_id(key, has_registry_keys)) {
                        scan.key_schemas.observe(schema, position);
                    }
                    // A truncate event has no key.
                    let needs_value = !value_key.is_empty() || (is_cdc && key.is_none());
                    let value = needs_value.then(|| format.json(topic, record.value.as_ref())).flatten();
                    let operation = value.as_ref().and_then(|value| key_index::operation(key_index::payload(value)));
                    let truncates = operation == Some("t");
                    let keys = [
                        key.map(|key| key_index::key_id(topic, key)),
                        key.filter(|_| has_registry_keys).map(|key| key_index::registry_key_id(topic, key)),
                        value.and_then(|value| key_index::value_key_id(topic, &value, value_key)),
                        truncates.then_some(truncate),
                        Some(any_record),
                    ];
                    keys.iter().flatten().for_each(|key| index.observe(key, position, record.value.is_none()));
                    !is_stopped()
                };
                let next =
                    cluster.read_span(&topic.as_str().into(), Span { partition, from, to: end }, None, each).await?;
                scan.next.insert(partition, next);
            }
        }
        Ok(())
    }
}

async fn is_compacted(cluster: &ClusterAdmin, topic: &str) -> Result<bool> {
    let configs = cluster.topic_configs(topic).await?;
    let policy = configs.into_iter().find(|config| config.name == "cleanup.policy");
    Ok(policy.and_then(|policy| policy.value).is_some_and(|policy| policy.contains("compact")))
}
