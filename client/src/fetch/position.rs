//! The read position in one partition.

use crate::{TopicName, fetch::TopicPartition};
use std::fmt;

#[derive(Clone, Debug)]
pub(crate) struct Position {
    pub(crate) topic: TopicName,
    pub(crate) partition: i32,
    /// The next offset to read; `None` until it is looked up.
    pub(crate) offset: Option<i64>,
    /// High watermark or last stable offset of the last response.
    pub(crate) end: Option<i64>,
    /// Whether the owner set the offset with a seek. If the log ends before such an offset, it is not the log that the
    /// offset came from.
    pub(crate) sought: bool,
    /// The previous position, after the broker reported it as out of range.
    pub(crate) left: Option<i64>,
    /// The sought offset, after the broker reported it as out of range.
    pub(crate) rejected: Option<i64>,
    /// Whether fetching and delivery are paused.
    pub(crate) paused: bool,
}

impl Position {
    pub(crate) fn new(topic: TopicName, partition: i32, offset: Option<i64>) -> Self {
        Self { topic, partition, offset, end: None, sought: false, left: None, rejected: None, paused: false }
    }

    pub(crate) fn key(&self) -> TopicPartition {
        (self.topic.name.clone(), self.partition)
    }

    pub(crate) fn lag(&self) -> u64 {
        match (self.offset, self.end) {
            (Some(offset), Some(end)) => u64::try_from(end.saturating_sub(offset)).unwrap_or(0),
            _ => 0,
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic.name, self.partition)
    }
}
