//! A consumer's positions in its partitions, and the records of one poll. Pure.

use super::gaps::Gaps;
use crate::{ConsumedRecord, LostRecords, PartitionRecords};
use bytes::{Bytes, BytesMut};
use levada_connector_api::TopicPartition;
use uuid::Uuid;

/// The size of the allocations that small keys and values share.
const CHUNK: usize = 32 * 1024;

/// One owned partition.
#[derive(Debug)]
pub(super) struct Position {
    pub(super) partition: TopicPartition,
    /// The topic's id when the partition was assigned.
    pub(super) topic_id: Option<Uuid>,
    /// The offset to read next; `None` until `auto.offset.reset` has found one.
    pub(super) next: Option<i64>,
    /// The previous position, after the broker reported it as out of range.
    pub(super) left: Option<i64>,
    /// Whether the task has set the position with a seek.
    pub(super) is_sought: bool,
    /// Whether the task has paused it.
    pub(super) is_paused: bool,
    /// The end as last known, exclusive.
    pub(super) end: i64,
    pub(super) gaps: Gaps,
}

impl Position {
    pub(super) fn new(partition: TopicPartition, topic_id: Option<Uuid>, next: Option<i64>) -> Self {
        Self {
            partition,
            topic_id,
            next,
            left: None,
            is_sought: false,
            is_paused: false,
            end: 0,
            gaps: Gaps::default(),
        }
    }

    pub(super) fn lag(&self) -> u64 {
        self.next.and_then(|next| u64::try_from(self.end - next).ok()).unwrap_or(0)
    }

    /// Moves back to `offset`, and removes the records from there on from the poll's `groups`.
    pub(super) fn rewind(&mut self, offset: i64, groups: &mut [PartitionRecords]) {
        self.next = Some(offset);
        self.left = None;

        if let Some(group) = groups.iter_mut().find(|group| group.partition == self.partition) {
            group.records.retain(|record| record.offset < offset);
            group.next_offset = offset;
        }
    }

    /// Resumes at `offset`, and returns the range of records that this skips.
    pub(super) fn reset(&mut self, offset: i64) -> Option<LostRecords> {
        self.next = Some(offset);
        let from = self.left.take().filter(|from| *from < offset)?;
        Some(LostRecords { partition: self.partition.clone(), from, to: offset })
    }
}

/// The position of a partition among `positions`, which are sorted.
pub(super) fn find<'a>(positions: &'a mut [Position], topic: &[u8], partition: i32) -> Option<&'a mut Position> {
    let order = |at: &Position| (at.partition.topic.as_bytes(), at.partition.partition).cmp(&(topic, partition));
    positions.binary_search_by(order).ok().and_then(|index| positions.get_mut(index))
}

/// The records of one poll.
#[derive(Default)]
pub(super) struct Polled {
    pub(super) groups: Vec<PartitionRecords>,
    pub(super) records: usize,
    pub(super) bytes: usize,
    chunk: BytesMut,
}

impl Polled {
    /// Copies bytes out of librdkafka's buffer.
    pub(super) fn copy(&mut self, bytes: &[u8]) -> Bytes {
        self.bytes += bytes.len();
        if self.chunk.capacity() < bytes.len() {
            // A poll of one record takes no more memory than that record.
            self.chunk = BytesMut::with_capacity(self.bytes.min(CHUNK).max(bytes.len()));
        }
        self.chunk.extend_from_slice(bytes);
        self.chunk.split().freeze()
    }

    /// Advances a position to `next`, and collects `record` if there is one. Records before the position were already
    /// delivered.
    pub(super) fn advance(&mut self, position: &mut Position, next: i64, record: Option<ConsumedRecord>) {
        let Some(known) = position.next.filter(|known| *known < next) else { return };

        position.gaps.add(known..record.as_ref().map_or(next, |record| record.offset));
        position.next = Some(next);
        self.records += usize::from(record.is_some());
        match self.groups.iter_mut().rev().find(|group| group.partition == position.partition) {
            Some(group) => {
                group.records.extend(record);
                group.next_offset = next;
            }
            None => {
                let (partition, records) = (position.partition.clone(), record.into_iter().collect());
                self.groups.push(PartitionRecords { partition, records, next_offset: next });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::TimestampType;

    fn at(next: Option<i64>) -> Position {
        Position::new(TopicPartition { topic: "t".into(), partition: 0 }, None, next)
    }

    #[test]
    fn a_position_only_moves_forward_and_only_once_it_is_known() {
        let (mut polled, mut position) = (Polled::default(), at(Some(5)));
        polled.advance(&mut at(None), 9, None);
        polled.advance(&mut position, 5, None);
        assert!(polled.groups.is_empty());
        polled.advance(&mut position, 7, None);
        assert_eq!((polled.groups[0].next_offset, position.next), (7, Some(7)));
    }

    #[test]
    fn a_rewind_to_a_gap_delivers_only_the_records_before_it() {
        let mut polled = Polled::default();
        let mut position = at(Some(5));
        for offset in [5, 6, 9] {
            let record = ConsumedRecord {
                offset,
                timestamp: 0,
                timestamp_type: TimestampType::CreateTime,
                key: None,
                value: None,
                headers: Vec::new().into(),
            };
            polled.advance(&mut position, offset + 1, Some(record));
        }
        assert_eq!(position.gaps.first_unchecked(), Some(7));

        position.rewind(7, &mut polled.groups);
        assert_eq!(polled.groups[0].records.len(), 2);
        assert_eq!(polled.groups[0].next_offset, 7);
        assert_eq!(position.next, Some(7));
    }

    #[test]
    fn a_reset_reports_the_skipped_records() {
        let lost = |offset| Position { left: Some(5), ..at(None) }.reset(offset).map(|lost| (lost.from, lost.to));
        assert_eq!((lost(8), lost(0), at(None).reset(8)), (Some((5, 8)), None, None));
    }
}
