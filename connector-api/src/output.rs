//! Records that a sink writes back to the worker's cluster, such as the responses of its target.

use crate::RawHeader;
use bytes::Bytes;

/// A topic that a sink writes to. It is created if it does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputTopic {
    /// Name.
    pub name: String,
    /// Partition count of a new topic.
    pub partitions: i32,
    /// Replication factor of a new topic; `None` for the cluster's default.
    pub replication_factor: Option<i16>,
}

/// A record for an [`OutputTopic`]. No converter or transform applies to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutputRecord {
    /// Key.
    pub key: Option<Bytes>,
    /// Value.
    pub value: Option<Bytes>,
    /// Headers.
    pub headers: Vec<RawHeader>,
}
