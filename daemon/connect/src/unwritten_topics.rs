//! Finds the topics that have had only the announcements of an empty table, from the stored offsets of their sources.
//!
//! A sink misses no row when retention deletes such records, so that is no gap (invariant 17). The reconciler has the table
//! announced again. A source stores that a table has had an event together with the position of that event, so the offsets
//! lag by one commit at most.

use crate::{
    store::{ConfigState, OffsetStore, StatusKey, StatusStore},
    topic_claims::Writer,
};
use levada_env::time::{self, Duration};
use levada_table_sync::TableRecord;
use parking_lot::RwLock;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The timeout of the read of one source's offsets.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Works on any worker.
pub struct UnwrittenTopics {
    pub(crate) statuses: Arc<StatusStore>,
    pub(crate) configs: Arc<RwLock<ConfigState>>,
    pub(crate) offsets: Arc<OffsetStore>,
}

impl UnwrittenTopics {
    /// Those of a sink's `topics` that are known to have had only announcements. `None` if the offsets cannot be read.
    pub async fn among(&self, sink: &str, topics: BTreeSet<String>) -> Option<BTreeSet<String>> {
        if topics.is_empty() {
            return Some(topics);
        }

        let mut unwritten = BTreeSet::new();
        let mut others = BTreeSet::new();
        for source in self.sources(sink) {
            let own = self.written_by(&source, &topics);
            if own.is_empty() {
                continue;
            }

            let read = self.offsets.of_tables(&source, |_, topic| own.contains(topic));
            let stored = time::timeout(TIMEOUT, read).await.ok()?.ok()?;
            let found = with_only_announcements(TableRecord::all(&stored));

            others.extend(own.difference(&found).cloned());
            unwritten.extend(found);
        }
        Some(&unwritten - &others)
    }

    /// The sources that write to the cluster of a sink.
    fn sources(&self, sink: &str) -> Vec<String> {
        let configs = self.configs.read();
        let servers = configs.config(sink).and_then(|config| config.get("consumer.override.bootstrap.servers"));

        let is_source = |name: &str| {
            configs.config(name).is_some_and(|config| {
                Writer::is_source(config) && config.get("producer.override.bootstrap.servers") == servers
            })
        };
        configs.names().filter(|name| is_source(name)).map(str::to_owned).collect()
    }

    fn written_by(&self, source: &str, topics: &BTreeSet<String>) -> BTreeSet<String> {
        let key = |topic: &str| StatusKey::Topic { connector: source.to_owned(), topic: topic.to_owned() };
        self.statuses.read(|all| topics.iter().filter(|topic| all.get(&key(topic)).is_some()).cloned().collect())
    }
}

/// The topics in which none of these tables has had an event, including those that are gone.
fn with_only_announcements(records: impl Iterator<Item = TableRecord>) -> BTreeSet<String> {
    let mut topics = BTreeMap::new();
    for record in records {
        let has_only_announcements = record.has_only_announcements();
        *topics.entry(record.topic).or_insert(true) &= has_only_announcements;
    }
    topics.into_iter().filter_map(|(topic, is_unwritten)| is_unwritten.then_some(topic)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_counts_only_if_all_its_tables_were_announced_and_have_had_no_event() {
        let tables =
            [("empty", true, 1), ("rows", false, 1), ("shared", false, 1), ("shared", true, 1), ("upgraded", true, 0)];
        let record = |(topic, is_unwritten, announced_version): (&str, bool, u64)| TableRecord {
            topic: topic.to_owned(),
            is_unwritten,
            announced_version,
            ..TableRecord::default()
        };

        assert_eq!(Vec::from_iter(with_only_announcements(tables.into_iter().map(record))), ["empty"]);
    }
}
