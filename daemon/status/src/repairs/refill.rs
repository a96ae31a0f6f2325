//! Follows the rows of a resynchronization until a change log has them. This is a stored format.

use super::positions::SinkPosition;
use levada_table_sync::Revision;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What the next owner of a source needs to continue the repairs of its change logs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogRepairs {
    /// The ids of the gaps that are older than this state, as after an upgrade. They wait for a user.
    pub earlier_gaps: BTreeSet<String>,
    /// The consumer groups of the sinks that allow repairs. A group outlives its sink, and is no unknown consumer then.
    pub groups: BTreeSet<String>,
    /// While the source has empty tables that were never announced, as after an upgrade: the sinks that were there first.
    /// Only a later one needs their announcements.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earlier_sinks: Option<BTreeSet<String>>,
    /// The rows that are on their way.
    pub refills: Vec<Refill>,
}

/// The tables of one resynchronization that one sink has yet to write. After a repair in place, that is only their end markers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refill {
    /// The id of the resynchronization.
    pub run: String,
    /// The sink.
    pub sink: String,
    /// The tables, by [topic key](levada_table_sync::TableRecord::topic_key).
    pub tables: BTreeMap<String, RefilledTable>,
    /// The gaps that the sink had before the rows were requested: each one's id and topic. A later gap stays open.
    pub gaps: BTreeMap<String, String>,
    /// The ids of the sink's notes that end once all these tables are written.
    #[serde(rename = "findings", default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// Where the rows are.
    pub stage: RefillStage,
}

/// A table of a [`Refill`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefilledTable {
    /// `None` if transforms may route its rows to any topic.
    pub topic: Option<String>,
    /// Its revision before the rows were requested.
    pub revision: Revision,
}

/// Where the rows of a [`Refill`] are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RefillStage {
    /// The source reads them.
    Reading,
    /// They are in the topics.
    Sent,
    /// They lie before these end offsets, by topic and partition.
    Writing(BTreeMap<String, BTreeMap<i32, i64>>),
}

impl Refill {
    /// Whether the source has yet to send some of the rows.
    pub fn is_reading(&self) -> bool {
        self.stage == RefillStage::Reading
    }

    /// Notes that the source has sent all but the tables with the `unread` keys, whose gaps stay open.
    pub fn sent(&mut self, unread: &[String]) {
        for table in unread.iter().filter_map(|name| self.tables.remove(name)) {
            self.gaps.retain(|_, topic| table.topic.as_ref().is_some_and(|own| own != topic));
            self.notes.clear();
        }
        self.stage = RefillStage::Sent;
    }

    /// Takes positions that were listed after the rows were sent. Removes the tables that the sink has committed, and
    /// returns the ids of the reports that end with them.
    pub fn advance(&mut self, positions: &[SinkPosition]) -> Vec<String> {
        let mut waiting = BTreeMap::<String, BTreeMap<i32, i64>>::new();
        if self.is_reading() {
            return Vec::new();
        }

        let topics: BTreeSet<_> = self.tables.values().map(|table| table.topic.as_deref()).collect();
        for position in positions {
            if let Some(end) = self.end_offset(position, &topics).filter(|end| position.committed < *end) {
                let partition = &position.partition;
                waiting.entry(partition.topic.to_string()).or_default().insert(partition.partition, end);
            }
        }

        self.tables.retain(|_, table| match &table.topic {
            Some(topic) => waiting.contains_key(topic),
            None => !waiting.is_empty(),
        });

        let written = self.gaps.extract_if(.., |_, topic| !waiting.contains_key(topic));
        let mut closed: Vec<_> = written.map(|(id, _)| id).collect();
        if self.tables.is_empty() {
            closed.append(&mut self.notes);
        }

        self.stage = RefillStage::Writing(waiting);
        closed
    }

    /// Where the rows end in a partition, if it has any. `topics` has that of each table.
    fn end_offset(&self, position: &SinkPosition, topics: &BTreeSet<Option<&str>>) -> Option<i64> {
        let topic = &*position.partition.topic;
        if let RefillStage::Writing(ends) = &self.stage {
            // A topic that was created again may never reach that offset. It has a gap of its own.
            return Some(position.end_offset.min(*ends.get(topic)?.get(&position.partition.partition)?));
        }

        let has_rows = topics.contains(&Some(topic)) || topics.contains(&None);
        has_rows.then_some(position.end_offset)
    }
}
