//! Finds a topic for a table whose name would give it that of another table.

use std::collections::HashSet;

/// The longest name of a topic.
const MAX_TOPIC: usize = 249;

/// The topics that tables have.
#[derive(Debug, Default)]
pub struct UsedTopics(HashSet<String>);

impl UsedTopics {
    /// Whether a table has this topic, or one that Kafka does not allow beside it.
    pub fn contains(&self, topic: &str) -> bool {
        self.0.contains(&comparable(topic))
    }

    /// Notes that a table has this topic. Returns whether it was free.
    pub fn insert(&mut self, topic: &str) -> bool {
        self.0.insert(comparable(topic))
    }

    /// Takes the wanted topic, with a suffix if it is in use.
    pub fn reserve(&mut self, wanted: &str) -> String {
        let mut topic = wanted.to_owned();
        let mut number = 1;
        while !self.insert(&topic) {
            number += 1;
            let suffix = format!("_{number}");
            topic = wanted.chars().take(MAX_TOPIC - suffix.len()).chain(suffix.chars()).collect();
        }

        topic
    }
}

impl<'a> FromIterator<&'a str> for UsedTopics {
    fn from_iter<I: IntoIterator<Item = &'a str>>(topics: I) -> Self {
        Self(topics.into_iter().map(comparable).collect())
    }
}

/// Kafka rejects topics that differ only in these two characters.
fn comparable(topic: &str) -> String {
    topic.replace('.', "_")
}
