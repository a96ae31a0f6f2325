//! The partitions that a sink reads, and its positions in them.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::sync::Arc;

/// A topic partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicPartition {
    /// Topic.
    #[serde(serialize_with = "serialize_topic", deserialize_with = "deserialize_topic")]
    pub topic: Arc<str>,
    /// Partition.
    pub partition: i32,
}

/// A committed position with the metadata that the sink stored with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Committed {
    /// Topic partition.
    pub partition: TopicPartition,
    /// The next offset to consume; `None` when nothing was committed.
    pub offset: Option<i64>,
    /// Metadata of the commit, at most 4096 bytes; empty when there is none.
    pub metadata: String,
}

fn serialize_topic<S: Serializer>(topic: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(topic)
}

fn deserialize_topic<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
    String::deserialize(deserializer).map(Arc::from)
}
