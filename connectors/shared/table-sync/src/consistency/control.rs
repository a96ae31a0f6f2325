//! The records that the worker adds to the batches of a sink that applies cuts. No converter or transform sees them.
//!
//! One with a value is a cut. One without says that its partition has no further record up to its offset: transaction markers,
//! aborted records and transforms leave gaps. Each also lists the topics of the sink's open gaps (invariant 17).

use super::Cut;
use levada_connector_api::{Bytes, Header, SinkRecord, Str, TimestampType, TopicPartition, Value};

const HEADER: &str = "__levada.control";

/// A control record.
pub fn record(partition: &TopicPartition, offset: i64, cut: Option<Bytes>, gaps: &[String]) -> SinkRecord {
    let value = Value::Array(gaps.iter().map(|topic| Value::string(topic.as_str())).collect());
    SinkRecord {
        topic: partition.topic.clone(),
        partition: partition.partition,
        offset,
        key_schema: None,
        key: Value::Null,
        value_schema: None,
        value: cut.map_or(Value::Null, Value::Bytes),
        timestamp: -1,
        timestamp_type: TimestampType::default(),
        headers: vec![Header { key: Str::from_static(HEADER), schema: None, value }].into(),
        original_topic: None,
    }
}

/// Whether the worker has added this record.
#[inline]
pub fn is_control(record: &SinkRecord) -> bool {
    record.value_schema.is_none() && record.headers.first().is_some_and(|header| *header.key == *HEADER)
}

/// The cut in a control record. A sink treats an invalid one as lost.
pub fn cut(record: &SinkRecord) -> Option<Cut> {
    if let Value::Bytes(bytes) = &record.value { serde_json::from_slice(bytes).ok() } else { None }
}

/// The topics with gaps, according to a control record. An empty name stands for all topics.
pub fn gaps(record: &SinkRecord) -> Vec<String> {
    let Some(Header { value: Value::Array(topics), .. }) = record.headers.first() else { return Vec::new() };
    let name = |topic: &Value| if let Value::String(name) = topic { Some(name.as_str().to_owned()) } else { None };
    topics.iter().filter_map(name).collect()
}
