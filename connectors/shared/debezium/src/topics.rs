//! Gives a table a topic with a suffix, as in a mirror, if it cannot have the one that its name gives it.
//!
//! That holds if another table has that topic, as when their names differ only in characters that a topic's name cannot
//! have. It also holds if a topic exists that differs only in `.` and `_`, which Kafka does not allow. A table keeps its
//! topic for good, so the choices are stored as offsets that survive a reset. Earlier releases have stored only the
//! tables' histories.
//!
//! All that gives the topic of a *name*. In a change log, a renamed table keeps another one, which its history has.

use crate::{
    offset::{histories, partition},
    redaction::RETAINED,
};
use levada_connector_api::{Config, Preset, SourceOffset, SourcePartition, verify::StoredOffsets};
use levada_table_sync::{ClusterTopics, Histories, TableRecord, UsedTopics, free_topic, hashed_topic, history::Routes};
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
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

/// What a task's configuration says about its topics.
#[derive(Clone, Debug, Default)]
struct Rules {
    /// Whether tables that want the same topic are kept apart. A mirror does that when it assigns its copies' topics.
    separates_tables: bool,
    /// Whether a renamed table keeps its topic. A mirror follows its tables by itself.
    keeps_topics: bool,
    /// The topics at the task's start. `None` if they are unknown, or transforms may rename the tables' topics.
    cluster: Option<ClusterTopics>,
}

#[derive(Debug, Default)]
struct State {
    rules: Rules,
    /// By the qualified names of their tables.
    choices: BTreeMap<String, Choice>,
    used: UsedTopics,
    /// The chosen topics. Unlike `used`, this distinguishes `.` from `_`.
    taken: HashSet<Arc<str>>,
    /// Those of the rules, and the chosen ones.
    cluster: Option<ClusterTopics>,
    unstored: BTreeSet<String>,
    routes: Arc<Routes>,
}

impl State {
    fn new(rules: Rules) -> Self {
        Self { cluster: rules.cluster.clone(), rules, ..Self::default() }
    }

    /// Whether a table's topic must be found among the free ones, and be stored. Otherwise a table that wants the same
    /// one could take it after a reset.
    fn needs_own_topic(&self, table: &str, wanted: &str) -> bool {
        let is_altered = table.chars().any(|c| !c.is_ascii_alphanumeric() && !['.', '_', '-'].contains(&c));
        self.rules.separates_tables && (is_altered || self.taken.contains(wanted))
    }

    fn is_ruled_out(&self, topic: &str) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.rules_out(topic))
    }

    fn insert(&mut self, table: String, choice: Choice) {
        self.used.insert(&choice.topic);
        self.taken.insert(Arc::clone(&choice.topic));
        if let Some(cluster) = &mut self.cluster {
            cluster.expect(&choice.topic);
        }
        self.choices.insert(table, choice);
    }
}

/// The topics of a source's tables. Clones share their state. By default, each table gets the topic that it wants.
#[derive(Clone, Debug, Default)]
pub struct TableTopics(Arc<Mutex<State>>);

impl TableTopics {
    /// The topics of a task with this configuration.
    pub(crate) fn new(raw: &Config) -> Self {
        let rules = Rules {
            separates_tables: !Preset::Mirror.is_selected(raw),
            keeps_topics: Preset::Changes.is_selected(raw),
            cluster: ClusterTopics::of(raw),
        };
        Self(Arc::new(Mutex::new(State::new(rules))))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the state by that in a source's offsets.
    pub fn load(&self, prefix: &str, offsets: &StoredOffsets) {
        let mut choices = BTreeMap::new();
        for record in TableRecord::all(offsets).filter(|record| record.server == prefix && !record.topic.is_empty()) {
            let topic = Arc::<str>::from(record.named_topic.unwrap_or(record.topic));
            choices.insert(record.table, Choice { wanted: Arc::clone(&topic), topic });
        }

        for (stored, offset) in offsets {
            let text = |key: &str| offset.get(key)?.as_str().map(Arc::from);
            if let Some(table) = stored.get(TABLE).and_then(serde_json::Value::as_str)
                && *stored == partition_of(prefix, table)
                && let Some((wanted, topic)) = text("wanted").zip(text("topic"))
            {
                choices.insert(table.to_owned(), Choice { wanted, topic });
            }
        }

        let mut state = self.state();
        *state = State::new(std::mem::take(&mut state.rules));
        for (table, choice) in choices {
            state.insert(table, choice);
        }

        if state.rules.keeps_topics {
            state.routes = Arc::clone(Histories::load(histories(prefix, offsets)).announcing(true).routes());
        }
    }

    /// Takes the topics of the histories. Call it whenever those may have changed.
    pub fn follow(&self, histories: &Histories) {
        self.state().routes = Arc::clone(histories.routes());
    }

    /// The routes of the last [`Self::follow`].
    pub fn routes(&self) -> Arc<Routes> {
        Arc::clone(&self.state().routes)
    }

    /// The topic for the events of a table under a name that gives it the topic `wanted`. Without the table's `id`, the name
    /// must be its present one.
    pub fn route(&self, id: Option<u64>, namespace: &str, name: &str, wanted: Arc<str>) -> Arc<str> {
        let named = self.choose(namespace, name, wanted);
        self.routes().topic(id, &format!("{namespace}.{name}"), &named).map(Arc::from).unwrap_or(named)
    }

    /// The topic of a name that gives it the topic `wanted`. A scan has this one.
    pub fn choose(&self, namespace: &str, name: &str, wanted: Arc<str>) -> Arc<str> {
        let mut state = self.state();
        let table = format!("{namespace}.{name}");

        // An earlier release may have stored a topic that it then failed to create.
        let known = state.choices.get(&table).filter(|known| !state.is_ruled_out(&known.topic));
        if let Some(known) = known.filter(|known| known.wanted == wanted) {
            return Arc::clone(&known.topic);
        }

        let collides = state.is_ruled_out(&wanted);
        let mut topic = Arc::clone(&wanted);
        if collides || state.needs_own_topic(&table, &wanted) {
            // A mirror's history may already have a topic with a suffix.
            let suffixed = known.map(|known| &known.topic).filter(|topic| topic.starts_with(&*wanted));
            let is_unused = |topic: &str| !state.used.contains(topic) && !state.is_ruled_out(topic);

            topic = match suffixed {
                Some(topic) => Arc::clone(topic),
                // The topic with the next number may be that of a table which has yet to be seen.
                None if collides => free_topic(&hashed_topic(&wanted, &table), is_unused).into(),
                None => free_topic(&wanted, is_unused).into(),
            };
            state.unstored.insert(table.clone());
        }

        state.insert(table, Choice { wanted, topic: Arc::clone(&topic) });
        topic
    }

    /// The offsets of the choices since the last call.
    pub fn take_unstored(&self, prefix: &str) -> Vec<(SourcePartition, SourceOffset)> {
        let mut state = self.state();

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

    fn distinct() -> TableTopics {
        TableTopics::new(&Config::from_iter([("preset".to_owned(), "changes".to_owned())]))
    }

    /// The topics of a source without a preset, on a cluster that has the `existing` ones.
    fn beside(existing: &[&str]) -> TableTopics {
        let existing: Vec<_> = existing.iter().map(|topic| (*topic).to_owned()).collect();
        let mut config = Config::new();
        ClusterTopics::pass(&mut config, "p.", &existing);
        TableTopics::new(&config)
    }

    /// The topics of the tables `a_b.c` and `a.b_c`, chosen in this order.
    fn colliding(topics: &TableTopics) -> [String; 2] {
        [("a_b", "c"), ("a", "b_c")]
            .map(|(schema, name)| topics.choose(schema, name, format!("p.{schema}.{name}").into()).to_string())
    }

    fn history(table: &str, topic: &str) -> (SourcePartition, SourceOffset) {
        let offset = SourceOffset::from_iter([("levada_topic".to_owned(), topic.into())]);
        (history_partition("p", table.to_owned()), offset)
    }

    fn topics_of<const N: usize>(topics: &TableTopics, names: [&str; N]) -> [String; N] {
        names.map(|name| {
            topics.choose("s", name, name.replace(|c: char| !c.is_ascii_alphanumeric(), "_").into()).to_string()
        })
    }

    #[test]
    fn a_table_keeps_its_topic_whichever_is_seen_first_after_a_restart() {
        let topics = distinct();
        assert_eq!(topics_of(&topics, ["顧客", "注文", "__", "___2"]), ["__", "___2", "___3", "___2_2"]);

        let offsets = topics.take_unstored("p");
        topics.load("p", &offsets);

        assert_eq!(topics_of(&topics, ["商品", "__", "注文", "顧客"]), ["___4", "___3", "___2", "__"]);
    }

    #[test]
    fn the_tables_of_an_earlier_release_keep_even_a_shared_topic() {
        let topics = distinct();

        topics.load("p", &[history("s.bär", "b_r"), history("s.bör", "b_r")]);

        assert_eq!(topics_of(&topics, ["bür", "bär", "bör"]), ["b_r_2", "b_r", "b_r"]);
    }

    #[test]
    fn names_in_ascii_are_kept_apart_too_and_without_a_preset() {
        for names in [["a b", "a_b", "a$b"], ["a_b", "a@b", "a b"]] {
            let topics = beside(&[]);
            assert_eq!(topics_of(&topics, names), ["a_b", "a_b_2", "a_b_3"]);

            let [first, second, third] = names;
            topics.load("p", &topics.take_unstored("p"));
            assert_eq!(topics_of(&topics, [third, second, first]), ["a_b_3", "a_b_2", "a_b"]);
        }
    }

    #[test]
    fn ordinary_names_store_nothing() {
        let topics = distinct();

        assert_eq!(topics_of(&topics, ["orders", "order_lines", "orders"]), ["orders", "order_lines", "orders"]);
        assert!(topics.take_unstored("p").is_empty());
    }

    #[test]
    fn a_topic_that_cannot_be_created_gets_a_suffix_and_existing_ones_stay() {
        for (existing, expected) in [
            (&[][..], ["p.a_b.c", "p.a.b_c_14648bfe"]),
            (&["p.a.b_c"], ["p.a_b.c_1c0531aa", "p.a.b_c"]),
            (&["p.a.b_c", "p.a_b.c_1c0531aa"], ["p.a_b.c_1c0531aa", "p.a.b_c"]),
            (&["p_a.b.c"], ["p.a_b.c_1c0531aa", "p.a.b_c_14648bfe"]),
            (&["p.a.b_c", "p.a_b.c"], ["p.a_b.c", "p.a.b_c"]),
        ] {
            let topics = beside(existing);
            assert_eq!(colliding(&topics), expected, "{existing:?}");

            // A verification gets only the offsets.
            let verified = TableTopics::default();
            verified.load("p", &topics.take_unstored("p"));
            assert_eq!(colliding(&verified), expected, "{existing:?}");
        }

        assert_eq!(colliding(&TableTopics::default()), ["p.a_b.c", "p.a.b_c"], "transforms may separate them");
    }

    #[test]
    fn a_stored_topic_stays_unless_it_cannot_be_created() {
        for (stored, expected) in [("p.a_b.c", "p.a_b.c_1c0531aa"), ("p.a_b.c_2", "p.a_b.c_2")] {
            let topics = beside(&["p.a.b_c"]);

            topics.load("p", &[history("a_b.c", stored), history("a.b_c", "p.a.b_c")]);

            assert_eq!(colliding(&topics), [expected, "p.a.b_c"], "{stored}");
        }
    }

    #[test]
    fn a_suffix_does_not_take_the_topic_of_a_table_that_is_seen_later() {
        let topics = beside(&["p.a_b.c", "p.a.b_c_2"]);

        assert_ne!(colliding(&topics)[1], "p.a.b_c_2");
        assert_eq!(&*topics.choose("a", "b_c_2", "p.a.b_c_2".into()), "p.a.b_c_2");
    }
}
