//! With `preset=changes`, keeps tables apart whose names differ only outside ASCII, which a topic's name cannot show.
//!
//! The first such table gets the plain topic, and a later one a suffix, as in a mirror. A table keeps its topic for good,
//! so the choices are stored as offsets that survive a reset. Earlier releases have stored only the tables' histories.

use crate::{offset::partition, redaction::RETAINED};
use levada_connector_api::{SourceOffset, SourcePartition, verify::StoredOffsets};
use levada_table_sync::{TableRecord, UsedTopics};
use std::{
    collections::{BTreeSet, HashMap},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// The member of a partition that names its table.
const TABLE: &str = "levada_topic_of";

/// Whether a partition belongs to [`TableTopics`].
pub fn is_table_topic(partition: &SourcePartition) -> bool {
    partition.contains_key(TABLE)
}

fn partition_of(prefix: &str, table: &str) -> SourcePartition {
    let mut partition = partition(prefix);
    partition.insert(TABLE.to_owned(), table.into());
    partition
}

/// The topic of one table.
#[derive(Debug)]
struct Choice {
    /// The topic that its name gives it. That changes with `topic.delimiter`.
    wanted: Arc<str>,
    topic: Arc<str>,
}

#[derive(Debug, Default)]
struct State {
    /// By the qualified names of their tables.
    choices: HashMap<String, Choice>,
    used: UsedTopics,
    /// The topics that not even a table with a name in ASCII may join.
    exclusive: UsedTopics,
    unstored: BTreeSet<String>,
}

impl State {
    fn insert(&mut self, table: String, choice: Choice) {
        self.used.insert(&choice.topic);
        if !table.is_ascii() || choice.topic != choice.wanted {
            self.exclusive.insert(&choice.topic);
        }
        self.choices.insert(table, choice);
    }
}

/// The topics of a source's tables. Clones share their state. By default, each table gets the topic that it wants.
#[derive(Clone, Debug, Default)]
pub struct TableTopics(Option<Arc<Mutex<State>>>);

impl TableTopics {
    /// Keeps tables apart.
    pub(crate) fn distinct() -> Self {
        Self(Some(Arc::default()))
    }

    fn state(&self) -> Option<MutexGuard<'_, State>> {
        Some(self.0.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the state by that in a source's offsets.
    pub fn load(&self, prefix: &str, offsets: &StoredOffsets) {
        let Some(mut state) = self.state() else { return };
        *state = State::default();

        for record in TableRecord::all(offsets).filter(|record| record.server == prefix && !record.topic.is_empty()) {
            let topic = Arc::<str>::from(record.topic);
            state.insert(record.table, Choice { wanted: Arc::clone(&topic), topic });
        }

        for (stored, offset) in offsets {
            let text = |key: &str| offset.get(key)?.as_str().map(Arc::from);
            if let Some(table) = stored.get(TABLE).and_then(serde_json::Value::as_str)
                && *stored == partition_of(prefix, table)
                && let Some((wanted, topic)) = text("wanted").zip(text("topic"))
            {
                state.insert(table.to_owned(), Choice { wanted, topic });
            }
        }
    }

    /// The topic of a table whose name gives it the topic `wanted`.
    pub fn choose(&self, namespace: &str, name: &str, wanted: Arc<str>) -> Arc<str> {
        let Some(mut state) = self.state() else { return wanted };
        let table = format!("{namespace}.{name}");
        if let Some(known) = state.choices.get(&table).filter(|known| known.wanted == wanted) {
            return Arc::clone(&known.topic);
        }

        let mut topic = Arc::clone(&wanted);
        if !table.is_ascii() || state.exclusive.contains(&wanted) {
            topic = state.used.reserve(&wanted).into();
            state.unstored.insert(table.clone());
        }

        state.insert(table, Choice { wanted, topic: Arc::clone(&topic) });
        topic
    }

    /// The offsets of the choices since the last call.
    pub fn take_unstored(&self, prefix: &str) -> Vec<(SourcePartition, SourceOffset)> {
        let Some(mut state) = self.state() else { return Vec::new() };

        let tables = std::mem::take(&mut state.unstored);
        let stored = |table: &String| {
            let Choice { wanted, topic } = state.choices.get(table)?;
            let offset = serde_json::json!({"wanted": &**wanted, "topic": &**topic, RETAINED: true});
            Some((partition_of(prefix, table), offset.as_object()?.clone()))
        };
        tables.iter().filter_map(stored).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offset::history_partition;

    fn topics_of<const N: usize>(topics: &TableTopics, names: [&str; N]) -> [String; N] {
        names.map(|name| {
            topics.choose("s", name, name.replace(|c: char| !c.is_ascii_alphanumeric(), "_").into()).to_string()
        })
    }

    #[test]
    fn a_table_keeps_its_topic_whichever_is_seen_first_after_a_restart() {
        let topics = TableTopics::distinct();
        assert_eq!(topics_of(&topics, ["顧客", "注文", "__", "___2"]), ["__", "___2", "___3", "___2_2"]);

        let offsets = topics.take_unstored("p");
        topics.load("p", &offsets);

        assert_eq!(topics_of(&topics, ["商品", "__", "注文", "顧客"]), ["___4", "___3", "___2", "__"]);
    }

    #[test]
    fn the_tables_of_an_earlier_release_keep_even_a_shared_topic() {
        let history = |name: &str| {
            let offset = SourceOffset::from_iter([("levada_topic".to_owned(), "b_r".into())]);
            (history_partition("p", format!("s.{name}")), offset)
        };
        let topics = TableTopics::distinct();

        topics.load("p", &[history("bär"), history("bör")]);

        assert_eq!(topics_of(&topics, ["bür", "bär", "bör"]), ["b_r_2", "b_r", "b_r"]);
    }

    #[test]
    fn names_in_ascii_and_sources_without_the_preset_are_unchanged() {
        let topics = TableTopics::distinct();
        assert_eq!(topics_of(&topics, ["a b", "a_b"]), ["a_b", "a_b"]);
        assert!(topics.take_unstored("p").is_empty());

        assert_eq!(topics_of(&TableTopics::default(), ["bär", "bör"]), ["b_r", "b_r"]);
    }
}
