//! Offsets that producers commit in transactions that are still open.
//!
//! A transactional commit is ordered by the position of its record, not of its marker. A later record for the same
//! partition therefore supersedes a pending one permanently, as it does in compaction.

use std::collections::BTreeMap;

use super::{OffsetAndMetadata, TopicPartition};

#[derive(Debug, Clone)]
struct Pending {
    /// The record's position in log order.
    order: u64,
    topic: String,
    partition: i32,
    value: OffsetAndMetadata,
}

/// The pending offsets of one group, by producer.
#[derive(Debug, Clone, Default)]
pub(super) struct PendingOffsets {
    producers: BTreeMap<i64, Vec<Pending>>,
    records: u64,
}

impl PendingOffsets {
    pub(super) fn add(&mut self, producer_id: i64, topic: &str, partition: i32, value: OffsetAndMetadata) {
        self.records += 1;
        let of_producer = self.producers.entry(producer_id).or_default();
        of_producer.retain(|pending| (pending.topic.as_str(), pending.partition) != (topic, partition));
        of_producer.push(Pending { order: self.records, topic: topic.to_owned(), partition, value });
    }

    /// Ends a producer's transaction and returns the offsets that it commits, which are none for an abort.
    pub(super) fn end(&mut self, producer_id: i64, commits: bool) -> Vec<(String, i32, OffsetAndMetadata)> {
        let ended = self.producers.remove(&producer_id).filter(|_| commits).unwrap_or_default();
        for done in &ended {
            self.outdate_before(done.order, &done.topic, done.partition);
        }
        ended.into_iter().map(|pending| (pending.topic, pending.partition, pending.value)).collect()
    }

    /// Drops the pending offsets that a non-transactional commit or deletion supersedes.
    pub(crate) fn outdate(&mut self, topic: &str, partition: i32) {
        if !self.producers.is_empty() {
            self.outdate_before(u64::MAX, topic, partition);
        }
    }

    fn outdate_before(&mut self, order: u64, topic: &str, partition: i32) {
        self.producers.retain(|_, pending| {
            pending.retain(|one| one.order > order || (one.topic.as_str(), one.partition) != (topic, partition));
            !pending.is_empty()
        });
    }

    pub(super) fn has(&self, topic: &str, partition: i32) -> bool {
        self.producers
            .values()
            .flatten()
            .any(|pending| (pending.topic.as_str(), pending.partition) == (topic, partition))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.producers.values().flatten().map(|pending| (pending.topic.clone(), pending.partition))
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
            topic_id: uuid::Uuid::nil(),
        }
    }

    fn offsets(ended: Vec<(String, i32, OffsetAndMetadata)>) -> Vec<(i32, i64)> {
        ended.into_iter().map(|(_, partition, value)| (partition, value.offset)).collect()
    }

    #[test]
    fn commits_apply_in_record_order_and_aborts_leave_nothing() {
        let mut pending = PendingOffsets::default();
        pending.add(1, "t", 0, at(5));
        pending.add(2, "t", 0, at(7));
        pending.add(2, "t", 1, at(8));
        pending.add(2, "t", 1, at(9));
        assert!(pending.has("t", 0) && !pending.has("t", 2));
        assert_eq!(offsets(pending.end(2, true)), [(0, 7), (1, 9)]);
        assert_eq!(offsets(pending.end(1, true)), [], "its record lies in front of the other's");
        pending.add(1, "t", 0, at(10));
        assert_eq!(offsets(pending.end(1, false)), []);
        pending.add(1, "t", 0, at(11));
        pending.add(1, "t", 1, at(12));
        pending.outdate("t", 0);
        assert_eq!(offsets(pending.end(1, true)), [(1, 12)]);
        assert!(pending.is_empty());
    }
}
