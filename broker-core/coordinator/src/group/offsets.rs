//! The committed offsets of one group.

use std::collections::{BTreeMap, HashSet};

use super::pending_offsets::PendingOffsets;

/// A committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OffsetAndMetadata {
    /// The next offset to read.
    pub offset: i64,
    /// Leader epoch of the last record read; -1 if the client didn't say.
    pub leader_epoch: i32,
    /// Whatever the client wants to remember.
    pub metadata: String,
    /// When it was committed, wall time.
    pub commit_timestamp: i64,
    /// When it ends whatever the group does (asked for by clients before Kafka 2.1).
    pub expire_timestamp: Option<i64>,
}

/// Topic and partition.
pub(super) type TopicPartition = (String, i32);

/// Committed offsets by topic and partition.
#[derive(Debug, Clone, Default)]
pub(super) struct GroupOffsets {
    topics: BTreeMap<String, BTreeMap<i32, OffsetAndMetadata>>,
    /// Those of open transactions.
    pending: PendingOffsets,
}

impl GroupOffsets {
    /// Takes over a commit, or with `None` a deletion. Called in log order only.
    pub(super) fn apply(&mut self, topic: &str, partition: i32, value: Option<OffsetAndMetadata>) {
        self.pending.outdate(topic, partition);
        self.put(topic, partition, value);
    }

    /// Takes over a commit that is part of a producer's transaction: it counts once that is committed.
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

    /// True without any.
    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty() && self.pending.is_empty()
    }

    /// All topics and partitions, those of open transactions too.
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

    /// All of the given topics.
    pub(crate) fn select_topics(&self, wanted: &HashSet<String>) -> Vec<TopicPartition> {
        let mut all = self.all();
        all.retain(|(topic, _)| wanted.contains(topic));
        all
    }

    /// Topics and partitions whose offset fits.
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
