//! The committed offsets of one group.

mod pending;

use std::collections::{BTreeMap, HashSet};

use pending::PendingOffsets;
use uuid::Uuid;

/// A committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OffsetAndMetadata {
    /// The next offset to read.
    pub offset: i64,
    /// Leader epoch of the last record read, or -1 if the client sent none.
    pub leader_epoch: i32,
    /// Opaque metadata from the client.
    pub metadata: String,
    /// When it was committed, wall time.
    pub commit_timestamp: i64,
    /// An explicit expiry time, which only clients before Kafka 2.1 request.
    pub expire_timestamp: Option<i64>,
    /// The id that the topic had at the commit. It is nil in records that were stored without one.
    pub topic_id: Uuid,
}

impl OffsetAndMetadata {
    /// Whether the offset was committed in a deleted topic of the same name. `current_id` is the id that the name has now.
    ///
    /// A coordinator removes the offsets of a deleted topic, but it misses the deletion if it is offline or loading.
    pub(super) fn is_stale(&self, current_id: Option<Uuid>) -> bool {
        !self.topic_id.is_nil() && current_id != Some(self.topic_id)
    }
}

/// Topic and partition.
pub(super) type TopicPartition = (String, i32);

/// Committed offsets by topic and partition.
#[derive(Debug, Clone, Default)]
pub(super) struct GroupOffsets {
    topics: BTreeMap<String, BTreeMap<i32, OffsetAndMetadata>>,
    /// Offsets of open transactions.
    pending: PendingOffsets,
}

impl GroupOffsets {
    /// Applies a commit, or a deletion for `None`. Must be called in log order.
    pub(super) fn apply(&mut self, topic: &str, partition: i32, value: Option<OffsetAndMetadata>) {
        self.pending.outdate(topic, partition);
        self.put(topic, partition, value);
    }

    /// Applies a transactional commit. It takes effect when the producer's transaction commits.
    pub(crate) fn apply_pending(&mut self, producer_id: i64, topic: &str, partition: i32, value: OffsetAndMetadata) {
        self.pending.add(producer_id, topic, partition, value);
    }

    /// The producer's transaction has ended.
    pub(super) fn end_transaction(&mut self, producer_id: i64, commits: bool) {
        for (topic, partition, value) in self.pending.end(producer_id, commits) {
            self.put(&topic, partition, Some(value));
        }
    }

    /// Whether an open transaction may change the offset.
    pub(crate) fn is_unstable(&self, topic: &str, partition: i32) -> bool {
        self.pending.has(topic, partition)
    }

    /// Whether there are offsets of open transactions.
    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    fn put(&mut self, topic: &str, partition: i32, value: Option<OffsetAndMetadata>) {
        match value {
            Some(value) => match self.topics.get_mut(topic) {
                Some(partitions) => {
                    partitions.insert(partition, value);
                }
                None => {
                    self.topics.insert(topic.to_owned(), BTreeMap::from([(partition, value)]));
                }
            },
            None => {
                if let Some(partitions) = self.topics.get_mut(topic) {
                    partitions.remove(&partition);
                    if partitions.is_empty() {
                        self.topics.remove(topic);
                    }
                }
            }
        }
    }

    /// The committed offset.
    pub(super) fn get(&self, topic: &str, partition: i32) -> Option<&OffsetAndMetadata> {
        self.topics.get(topic)?.get(&partition)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty() && self.pending.is_empty()
    }

    /// All partitions with an offset, including those of open transactions.
    pub(super) fn all(&self) -> Vec<TopicPartition> {
        let mut all = self.select(|_, _, _| true);
        all.extend(self.pending.partitions());
        all.sort_unstable();
        all.dedup();
        all
    }

    /// All topics with their partitions.
    pub(super) fn topics(&self) -> impl Iterator<Item = (&str, &BTreeMap<i32, OffsetAndMetadata>)> {
        self.topics.iter().map(|(topic, partitions)| (topic.as_str(), partitions))
    }

    /// The partitions of the `wanted` topics that have an offset.
    pub(crate) fn select_topics(&self, wanted: &HashSet<String>) -> Vec<TopicPartition> {
        let mut all = self.all();
        all.retain(|(topic, _)| wanted.contains(topic));
        all
    }

    /// The partitions whose offset satisfies `fits`.
    pub(super) fn select(&self, fits: impl Fn(&str, i32, &OffsetAndMetadata) -> bool) -> Vec<TopicPartition> {
        let mut found = Vec::new();
        for (topic, partitions) in &self.topics {
            let fitting = partitions.iter().filter(|(partition, value)| fits(topic, **partition, value));
            found.extend(fitting.map(|(partition, _)| (topic.clone(), *partition)));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(offset: i64) -> OffsetAndMetadata {
        OffsetAndMetadata {
            offset,
            leader_epoch: -1,
            metadata: String::new(),
            commit_timestamp: 0,
            expire_timestamp: None,
            topic_id: Uuid::nil(),
        }
    }

    #[test]
    fn last_commit_wins_and_deletion_leaves_nothing() {
        let mut offsets = GroupOffsets::default();
        offsets.apply("t", 0, Some(at(1)));
        offsets.apply("t", 0, Some(at(2)));
        offsets.apply("t", 1, Some(at(3)));
        assert_eq!(offsets.get("t", 0).unwrap().offset, 2);
        assert_eq!(offsets.select(|_, _, value| value.offset == 3), [("t".to_owned(), 1)]);
        offsets.apply("t", 0, None);
        offsets.apply("t", 1, None);
        offsets.apply("u", 0, None);
        assert!(offsets.is_empty());
        assert_eq!(offsets.get("t", 0), None);
    }
}
