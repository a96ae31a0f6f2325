//! Finds a topic for a table whose name would give it that of another table.

use fnv::FnvHasher;
use std::{collections::HashSet, hash::Hasher as _};

/// The longest name of a topic.
const MAX_TOPIC: usize = 249;

/// The topics that tables have.
#[derive(Clone, Debug, Default)]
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
        let topic = free_topic(wanted, |topic| !self.contains(topic));
        self.insert(&topic);
        topic
    }
}

impl<'a> FromIterator<&'a str> for UsedTopics {
    fn from_iter<I: IntoIterator<Item = &'a str>>(topics: I) -> Self {
        Self(topics.into_iter().map(comparable).collect())
    }
}

/// The wanted topic, with the lowest suffix that makes it free.
pub fn free_topic(wanted: &str, is_free: impl Fn(&str) -> bool) -> String {
    let mut topic = wanted.to_owned();
    let mut number = 1;
    while !is_free(&topic) {
        number += 1;
        topic = with_suffix(wanted, &format!("_{number}"));
    }

    topic
}

/// The wanted topic, with a suffix that follows from the table's qualified name. Unlike a number, it gives no topic that
/// another table is likely to have, and is the same for a source that has no stored offsets.
pub fn hashed_topic(wanted: &str, table: &str) -> String {
    let mut hasher = FnvHasher::default();
    hasher.write(table.as_bytes());
    with_suffix(wanted, &format!("_{:08x}", hasher.finish() as u32))
}

/// The [`TableRecord::topic_key`](crate::TableRecord::topic_key) that is spelled with the topic itself.
pub(crate) fn key_of_topic(topic: &str) -> String {
    format!("topic {topic}")
}

fn with_suffix(topic: &str, suffix: &str) -> String {
    topic.chars().take(MAX_TOPIC - suffix.len()).chain(suffix.chars()).collect()
}

/// Kafka rejects topics that differ only in these two characters.
pub(crate) fn comparable(topic: &str) -> String {
    topic.replace('.', "_")
}
