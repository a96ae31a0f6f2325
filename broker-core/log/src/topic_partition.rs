//! The name of a partition, and of its directory.

use std::fmt;
use std::sync::Arc;

/// A topic and a partition number. Ordered by topic, then number.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    topic: Arc<str>,
    partition: i32,
}

impl TopicPartition {
    /// Names a partition.
    pub fn new(topic: impl Into<Arc<str>>, partition: i32) -> Self {
        Self { topic: topic.into(), partition }
    }

    /// The topic's name.
    #[inline]
    pub fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    /// The partition's number.
    #[inline]
    pub fn partition(&self) -> i32 {
        self.partition
    }

    /// The name of its directory.
    pub fn dir_name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }

    /// The partition whose directory has this name.
    pub(crate) fn from_dir_name(name: &str) -> Option<Self> {
        let (topic, partition) = name.rsplit_once('-')?;
        let digits = !partition.is_empty() && partition.bytes().all(|byte| byte.is_ascii_digit());
        if topic.is_empty() || !digits {
            return None;
        }
        Some(Self::new(topic, partition.parse().ok()?))
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

impl fmt::Debug for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_names_round_trip_and_others_are_rejected() {
        let partition = TopicPartition::new("a-b.c", 12);
        assert_eq!(TopicPartition::from_dir_name(&partition.dir_name()), Some(partition));
        for name in ["a", "a-", "-1", "a-b", "a-0.123-delete", "a--1x", "a-+1"] {
            assert_eq!(TopicPartition::from_dir_name(name), None, "{name}");
        }
    }
}
