//! The topic partitions that a task owns, and how far it is in each. Pure state.

use crate::{announced::Announced, kinds::UNTRACKED_TABLES};
use levada_connector_api::{Committed, Diagnostic, TopicPartition, Value, cluster::TRIMMED};
use levada_table_format::records::OpenRefill;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A small number that stands for an owned partition. It is reused after the partition is closed.
pub(crate) type Slot = u32;

/// Offset metadata that marks a committed offset at which the next record may be the tombstone of a delete event.
pub(crate) const AFTER_DELETE: &str = "after-delete";
/// The number of table offsets that fit into the 4096 bytes of offset metadata.
const MAX_TABLE_OFFSETS: usize = 140;

/// What the last record of a partition was.
#[derive(Debug, PartialEq)]
pub(crate) enum Previous {
    /// A delete event with this key; `None` if it was read before the task owned the partition.
    Delete(Option<Value>),
    Other,
}

/// An owned partition.
#[derive(Debug)]
pub(crate) struct Owned {
    pub partition: TopicPartition,
    pub topic_id: Option<String>,
    /// Where this task began to read; `None` for the start of the log.
    pub start: Option<i64>,
    /// Whether the partition had lost its first records before the group began to read it.
    pub is_trimmed: bool,
    /// The consumer group's committed offset.
    pub group: Option<i64>,
    /// The offset of the first record that this task has received.
    pub first: Option<i64>,
    /// How far the worker had read the partition at the last `pre_commit`.
    pub consumed: i64,
    /// The offset after the last handled record.
    pub next: i64,
    /// The offset after the last successful `put`. Only records from this offset on may be redelivered.
    pub acknowledged: i64,
    /// The records below this offset were handled before, and are read again for a table that missed them.
    pub replay_end: i64,
    /// The first record that some table may not have committed.
    pub first_buffered: Option<i64>,
    /// The highest timestamp of the records that this task has read.
    pub max_timestamp: Option<i64>,
    pub previous: Previous,
    /// The offset of each table at the last consumer group commit, by table fingerprint.
    pub table_offsets: BTreeMap<u32, i64>,
    /// The refill that its table had open then.
    pub refill: Option<OpenRefill>,
    pub announced: Announced,
}

impl Owned {
    /// How far the task has read the partition, including transaction markers and the records before its start.
    pub(crate) fn read_end_offset(&self) -> i64 {
        self.consumed.max(self.acknowledged).max(self.start.unwrap_or(0))
    }

    /// Where the sink began to read, if it is new and may have missed earlier records.
    pub(crate) fn late_start(&self) -> Option<i64> {
        match self.start {
            // A crash may have come between the commit of the first offset and that of the table.
            Some(start) => self.table_offsets.is_empty().then_some(start),
            None if self.is_trimmed => self.first,
            None => None,
        }
    }

    /// Whether changes may precede the task's first record, and no report says so yet.
    pub(crate) fn may_lack_start(&self) -> bool {
        !self.announced.is_start_known && (self.is_trimmed || self.start > Some(0))
    }

    /// Where the sink has begun, if its table's first change has `offset`. Announcements may precede that.
    pub(crate) fn begins_at(&self, offset: i64) -> i64 {
        let follows_changes = self.announced.first_change_offset.is_some_and(|first| first < offset);
        self.first.filter(|_| !follows_changes).map_or(offset, |first| first.min(offset))
    }

    /// A report if [`Self::metadata`] cannot hold the offsets of all tables.
    pub(crate) fn untracked_tables(&self) -> Option<Diagnostic> {
        (self.table_offsets.len() > MAX_TABLE_OFFSETS).then(|| {
            let topic = &*self.partition.topic;
            let text = format!(
                "topic {topic} feeds more than {MAX_TABLE_OFFSETS} tables, so the connector may not notice if one is restored \
                 from a backup; rewind its offsets after such a restore"
            );
            Diagnostic::note(text).with_kind(UNTRACKED_TABLES)
        })
    }

    /// The metadata for the group offset `safe`.
    pub(crate) fn metadata(&self, safe: i64) -> String {
        // If the record before `safe` is unknown, it may be a delete event. Set the marker, so that its tombstone does
        // not fail the partition's next owner.
        let marker = (safe < self.next || self.previous != Previous::Other).then(|| AFTER_DELETE.to_owned());
        let tables = self.table_offsets.iter().take(MAX_TABLE_OFFSETS).map(|(table, next)| format!("{table:x}:{next}"));
        marker
            .into_iter()
            .chain(self.refill.map(|refill| refill.to_string()))
            .chain(self.announced.words(safe))
            .chain(tables)
            .collect::<Vec<_>>()
            .join(" ")
    }
}

fn parse_table_offset(word: &str) -> Option<(u32, i64)> {
    let (table, next) = word.split_once(':')?;
    Some((u32::from_str_radix(table, 16).ok()?, next.parse().ok()?))
}

/// All owned partitions.
#[derive(Debug, Default)]
pub(crate) struct Assignment {
    slots: Vec<Option<Owned>>,
    by_partition: BTreeMap<TopicPartition, Slot>,
    free: BTreeSet<Slot>,
    /// The slot that was found last.
    recent: usize,
}

impl Assignment {
    /// Adds a partition that is not owned yet.
    pub(crate) fn add(&mut self, added: &Committed, topic_id: Option<String>) -> Slot {
        let owned = Owned {
            partition: added.partition.clone(),
            topic_id,
            start: added.offset,
            is_trimmed: added.metadata == TRIMMED,
            group: added.offset,
            first: None,
            consumed: 0,
            next: 0,
            acknowledged: 0,
            replay_end: 0,
            first_buffered: None,
            max_timestamp: None,
            previous: if added.metadata.starts_with(AFTER_DELETE) { Previous::Delete(None) } else { Previous::Other },
            table_offsets: added.metadata.split(' ').filter_map(parse_table_offset).collect(),
            refill: OpenRefill::of(&added.metadata),
            announced: Announced::of(&added.metadata),
        };
        let slot = self.free.pop_first().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() as Slot - 1
        });
        self.slots[slot as usize] = Some(owned);
        self.by_partition.insert(added.partition.clone(), slot);
        slot
    }

    pub(crate) fn remove(&mut self, partition: &TopicPartition) -> Option<Slot> {
        let slot = self.by_partition.remove(partition)?;
        self.slots[slot as usize] = None;
        self.free.insert(slot);
        Some(slot)
    }

    pub(crate) fn find(&mut self, topic: &Arc<str>, partition: i32) -> Option<Slot> {
        let is_it = |owned: &Option<Owned>| {
            owned
                .as_ref()
                .is_some_and(|owned| owned.partition.partition == partition && owned.partition.topic == *topic)
        };
        if !self.slots.get(self.recent).is_some_and(is_it) {
            self.recent = *self.by_partition.get(&TopicPartition { topic: Arc::clone(topic), partition })? as usize;
        }
        Some(self.recent as Slot)
    }

    pub(crate) fn get(&self, slot: Slot) -> Option<&Owned> {
        self.slots.get(slot as usize)?.as_ref()
    }

    pub(crate) fn get_mut(&mut self, slot: Slot) -> Option<&mut Owned> {
        self.slots.get_mut(slot as usize)?.as_mut()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Slot, &Owned)> {
        (0..).zip(&self.slots).filter_map(|(slot, owned)| Some((slot, owned.as_ref()?)))
    }

    /// The partitions of one topic, or else all.
    pub(crate) fn of_topic(&self, topic: Option<&str>) -> Vec<(Slot, &Owned)> {
        let Some(topic) = topic.map(Arc::<str>::from) else { return self.iter().collect() };
        let end = |partition| TopicPartition { topic: Arc::clone(&topic), partition };
        let slots = self.by_partition.range(end(i32::MIN)..=end(i32::MAX));
        slots.filter_map(|(_, slot)| Some((*slot, self.get(*slot)?))).collect()
    }

    /// The offset from which the source table of a topic is gone.
    pub(crate) fn gone(&self, topic: &str) -> Option<i64> {
        self.of_topic(Some(topic)).into_iter().find_map(|(_, owned)| owned.announced.gone)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut Owned> {
        self.slots.iter_mut().flatten()
    }
}
