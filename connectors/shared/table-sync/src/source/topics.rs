//! What the worker tells a source task about existing topics.

use crate::table::topic_names::{UsedTopics, comparable};
use levada_connector_api::Config;
use std::collections::{BTreeMap, HashSet};

/// The key by which the worker passes the [`ClusterTopics`] to a task.
const CLUSTER_TOPICS_KEY: &str = "levada.source.cluster.topics";
/// The key by which it passes the [`FormerTables`].
const FORMER_TABLES_KEY: &str = "levada.source.former.tables";

/// The topics that a cluster has or will get, as far as they can collide with those of one source.
#[derive(Clone, Debug, Default)]
pub struct ClusterTopics {
    names: HashSet<String>,
    used: UsedTopics,
}

impl ClusterTopics {
    /// Adds a cluster's `topics` to the configuration of a task whose own topics begin with `prefix`.
    pub fn pass(config: &mut Config, prefix: &str, topics: &[String]) {
        let prefix = comparable(prefix);
        let near: Vec<_> =
            topics.iter().map(String::as_str).filter(|topic| comparable(topic).starts_with(&prefix)).collect();
        config.insert(CLUSTER_TOPICS_KEY.to_owned(), near.join(","));
    }

    /// The topics in a task's configuration, if the worker has passed them.
    pub fn of(config: &Config) -> Option<Self> {
        let names = || Some(config.get(CLUSTER_TOPICS_KEY)?.split_terminator(','));
        Some(Self { names: names()?.map(str::to_owned).collect(), used: names()?.collect() })
    }

    /// Whether this topic does not exist, and cannot be created beside the others.
    pub fn rules_out(&self, topic: &str) -> bool {
        !self.names.contains(topic) && self.used.contains(topic)
    }

    /// Notes that this topic will be created, if that is possible.
    pub fn expect(&mut self, topic: &str) {
        if self.used.insert(topic) {
            self.names.insert(topic.to_owned());
        }
    }
}

/// The qualified names of a source's tables when its offsets were removed, by their topics. A renamed table finds its topic
/// only through them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FormerTables(pub BTreeMap<String, String>);

impl FormerTables {
    /// Adds them to the configuration of a task.
    pub fn pass(&self, config: &mut Config) {
        if !self.0.is_empty() {
            config.insert(FORMER_TABLES_KEY.to_owned(), serde_json::json!(self.0).to_string());
        }
    }

    /// Those in a task's configuration.
    pub fn of(config: &Config) -> Self {
        Self(config.get(FORMER_TABLES_KEY).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default())
    }

    /// The topics by the names of their tables. A name that several topics have had is left out.
    pub fn into_topics(self) -> BTreeMap<String, String> {
        let mut topics = BTreeMap::new();
        for (topic, name) in self.0 {
            topics.entry(name).and_modify(|known| *known = None).or_insert(Some(topic));
        }
        topics.into_iter().filter_map(|(name, topic)| Some((name, topic?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_gets_the_topic_of_each_name_that_has_had_only_one() {
        let tables = [("p.a", "s.b"), ("p.c", "s.d"), ("p.d", "s.d")];
        let mut config = Config::new();
        FormerTables(tables.map(|(topic, name)| (topic.to_owned(), name.to_owned())).into()).pass(&mut config);

        assert_eq!(FormerTables::of(&config).into_topics(), [("s.b".to_owned(), "p.a".to_owned())].into());
    }
}
