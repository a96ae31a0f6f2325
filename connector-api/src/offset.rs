//! Source partitions and offsets: the JSON objects that Connect keeps in its offsets topic.

/// A flat or nested JSON object that preserves its key order, because compaction compares the serialized bytes.
pub type OffsetMap = serde_json::Map<String, serde_json::Value>;

/// What a source reads from, for example `{"filename":"/var/log/a.log"}`.
pub type SourcePartition = OffsetMap;

/// The position in a source partition, for example `{"position":4096}`.
pub type SourceOffset = OffsetMap;
