//! What a source tells the worker about its transactions, and what the worker tells the sinks.

use levada_connector_api::{Checkpoint, SourcePartition};
use levada_table_format::is_default;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, LazyLock},
};

/// The header that lists the unchanged large values which the source has read from the live table. They may be newer than
/// the event, so a copy that is in step keeps its own.
pub const RESELECTED_HEADER: &str = "__levada.reselected";

/// A larger cut is split, so that it stays well below the default `max.message.bytes`.
pub(super) const MAX_RECORD_BYTES: usize = if cfg!(test) { 200 } else { 256 << 10 };

/// The partition of the checkpoints that are boundaries. The worker does not store them.
static BOUNDARY: LazyLock<Arc<SourcePartition>> =
    LazyLock::new(|| Arc::new(SourcePartition::from_iter([("levada_boundary".to_owned(), true.into())])));

/// A place in a source's records that lies between two transactions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Boundary {
    /// The position in the database's log, in its own notation.
    pub position: String,
    /// The time of the last commit, in milliseconds since the epoch.
    pub time_ms: i64,
    /// The position as a number, if the source's reads can be ahead of its stream.
    pub reached: Option<u64>,
    /// The ids of the tables whose rows a foreign key can change without events.
    pub cascaded: Vec<u64>,
    /// The ids of the tables whose copies skip changes of rows that were already deleted when the source read their values.
    pub incomplete: Vec<u64>,
    /// The qualified names of the tables whose rows an incremental snapshot has yet to send again.
    pub resending: BTreeSet<String>,
    /// In a change log, the qualified names of the other tables whose topics do not give their rows here.
    pub unsettled: BTreeMap<String, Reason>,
    /// In a change log, the columns that the source has read from the live table, by topic. It lists only the topics that
    /// have got a further one since the last boundary.
    pub reselected: BTreeMap<String, BTreeSet<String>>,
}

impl Boundary {
    /// The checkpoint that marks it. It must follow the other checkpoints at that place.
    pub fn checkpoint(&self, after: usize) -> Checkpoint {
        let offset =
            if let Ok(Value::Object(offset)) = serde_json::to_value(self) { offset } else { serde_json::Map::new() };
        Checkpoint::new(after, Arc::clone(&BOUNDARY), offset)
    }

    pub(super) fn of(checkpoint: &Checkpoint) -> Option<Self> {
        (checkpoint.partition == *BOUNDARY).then(|| Self::deserialize(&checkpoint.offset).ok())?
    }
}

/// Why a table is out of step. Targets store the names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The source reads its rows, or the stream has not passed that read.
    Copying,
    /// The source has lost its table, or holds it.
    Detached,
    /// It may have changed without events, and no comparison has found it equal yet.
    Unverified,
    /// The source sends its rows again, in place.
    Resynchronizing,
    /// A foreign key can change its rows without events.
    Cascade,
    /// The target has rejected its records.
    Stopped,
    /// The target takes too long to write it.
    Slow,
    /// The sink is altering it, or is writing its backlog.
    CatchingUp,
    /// It has changed without events, and the source has yet to send its rows again. A reason of a later release counts as this.
    #[serde(other)]
    Changed,
}

impl Reason {
    /// The stored name.
    pub fn name(self) -> String {
        serde_json::to_value(self).ok().and_then(|name| name.as_str().map(str::to_owned)).unwrap_or_default()
    }

    /// The reason with a stored name; `None` for an empty one.
    pub fn named(name: &str) -> Option<Self> {
        serde_json::from_value(name.into()).ok().filter(|_| !name.is_empty())
    }

    /// Whether a change log's topic does not give the table's rows at the cut. Rows that are sent in place have the values
    /// of the stream's position, so they only add what the earlier events have lacked.
    pub fn unsettles_topic(self) -> bool {
        self != Self::Resynchronizing
    }

    /// Whether the table is written outside the cuts' transactions. A mere doubt is no reason to split its transactions.
    pub(super) fn excludes(self) -> bool {
        !matches!(self, Self::Unverified | Self::Resynchronizing | Self::Cascade)
    }
}

/// Whether the table of a topic is in step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Membership {
    /// Its qualified name in the source.
    pub table: String,
    /// In a change log, the topic that this name would have, if the table has kept another one.
    #[serde(skip_serializing_if = "is_default")]
    pub named_topic: Option<String>,
    /// `None` if it is in step.
    #[serde(skip_serializing_if = "is_default")]
    pub reason: Option<Reason>,
    /// The columns that the source reads from the live table, so that they can be newer than their rows.
    #[serde(skip_serializing_if = "is_default")]
    pub exceptions: Vec<String>,
}

impl Membership {
    /// See [`Reason::unsettles_topic`].
    pub(super) fn is_unsettled(&self) -> bool {
        self.reason.is_some_and(Reason::unsettles_topic)
    }
}

/// The end of each topic at a [`Boundary`]. It is a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cut {
    /// One more than that of the previous cut. Each run of a task begins with its time in microseconds, unless the topic has a
    /// higher number.
    pub sequence: i64,
    /// Whether it lists all topics and tables. Otherwise it lists those that have changed since the previous cut.
    #[serde(skip_serializing_if = "is_default")]
    pub is_full: bool,
    /// See [`Boundary::position`].
    pub position: String,
    /// See [`Boundary::time_ms`].
    pub time_ms: i64,
    /// The timestamp of its record, by the clock of the source's worker. Only a [`Chain`](super::Chain) sets it.
    #[serde(skip)]
    pub written_ms: i64,
    /// The end offset of each topic. A change log's cuts list only the topics that its source knows to be its own.
    pub offsets: BTreeMap<String, i64>,
    /// The table of each topic that has one. A change log's cuts list only the tables that are out of step, have
    /// exceptions or have been renamed, and those that have just rejoined.
    #[serde(skip_serializing_if = "is_default")]
    pub tables: BTreeMap<String, Membership>,
    /// The id of each topic, if it is known. An offset says nothing about a recreated topic.
    #[serde(skip_serializing_if = "is_default")]
    pub topic_ids: BTreeMap<String, String>,
    /// The index of this record, if the cut needs several.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) part: u32,
    /// Whether a further record of the cut follows.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) is_continued: bool,
}

impl Cut {
    /// Adds the next cut.
    pub fn merge(&mut self, next: Self) {
        if next.is_full {
            *self = next;
        } else {
            (self.sequence, self.position, self.time_ms) = (next.sequence, next.position.clone(), next.time_ms);
            self.written_ms = next.written_ms;
            self.extend(next);
        }
    }

    /// Adds the entries of another cut or part.
    pub(super) fn extend(&mut self, other: Self) {
        self.offsets.extend(other.offsets);
        self.tables.extend(other.tables);
        self.topic_ids.extend(other.topic_ids);
    }

    /// The end offset of a topic, unless it is that of another topic with the same name.
    pub fn end_offset(&self, topic: &str, id: Option<&String>) -> Option<i64> {
        let is_same = id.zip(self.topic_ids.get(topic)).is_none_or(|(own, listed)| own == listed);
        self.offsets.get(topic).copied().filter(|_| is_same)
    }

    /// The values of its records, which must be written in a row.
    pub fn into_values(self) -> Vec<Vec<u8>> {
        let mut values = Vec::new();
        let mut pending = vec![self];
        while let Some(mut cut) = pending.pop() {
            (cut.part, cut.is_continued) = (values.len() as u32, !pending.is_empty());
            let value = serde_json::to_vec(&cut).unwrap_or_default();
            if value.len() <= MAX_RECORD_BYTES || cut.offsets.len().max(cut.tables.len()).max(cut.topic_ids.len()) <= 1
            {
                values.push(value);
            } else {
                let rest = Self {
                    sequence: cut.sequence,
                    offsets: second_half(&mut cut.offsets),
                    tables: second_half(&mut cut.tables),
                    topic_ids: second_half(&mut cut.topic_ids),
                    ..Self::default()
                };
                pending.extend([rest, cut]);
            }
        }
        values
    }
}

fn second_half<V>(entries: &mut BTreeMap<String, V>) -> BTreeMap<String, V> {
    let middle = entries.keys().nth(entries.len().div_ceil(2)).cloned();
    middle.map(|middle| entries.split_off(&middle)).unwrap_or_default()
}
