//! The descriptions that sinks have stored in their targets, from which any worker prints views.
//!
//! Task threads report them, so nothing blocks: a background writer appends the last value of each key (invariant 9). The
//! target has the original, and its sink repeats a lost report when it starts.

use super::status_record_store::StatusRecordStore;
use levada_env::time::{self, Duration};
use levada_table_format::records::Descriptions;
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::Notify;

/// An append ends with the record that exceeds this.
const BATCH_BYTES: usize = 256 << 10;
const RETRY_DELAY: Duration = Duration::from_secs(2);

type Change = (String, Option<Descriptions>);

/// The changes that the status topic does not have yet, by key.
#[derive(Default)]
pub(super) struct UnstoredDescriptions {
    changes: Mutex<BTreeMap<String, Option<Descriptions>>>,
    arrived: Notify,
}

impl UnstoredDescriptions {
    /// The changes for the next append. They stay here until it has succeeded.
    fn batch(&self) -> Vec<Change> {
        let mut batch = Vec::new();
        let mut bytes = 0;

        for (key, value) in &*self.changes.lock() {
            if bytes > BATCH_BYTES {
                break;
            }
            bytes += key.len() + serde_json::to_vec(value).map_or(0, |json| json.len());
            batch.push((key.clone(), value.clone()));
        }
        batch
    }

    /// Forgets the changes of a stored batch, unless later ones have replaced them.
    fn confirm(&self, batch: &[Change]) {
        let mut changes = self.changes.lock();
        for (key, value) in batch {
            if changes.get(key) == Some(value) {
                changes.remove(key);
            }
        }
    }
}

/// No topic's name has a slash.
fn key(sink: &str, topic: &str) -> String {
    format!("{topic}/{sink}")
}

fn topic_of<'a>(key: &'a str, sink: &str) -> Option<&'a str> {
    key.split_once('/').filter(|(_, owner)| *owner == sink).map(|(topic, _)| topic)
}

impl StatusRecordStore {
    /// What the target of `sink` has stored about a topic that the sink reads.
    pub fn descriptions_of(&self, sink: &str, topic: &str) -> Option<Descriptions> {
        let key = key(sink, topic);
        let unstored = self.unstored_descriptions.changes.lock().get(&key).cloned();
        unstored.unwrap_or_else(|| self.descriptions.get(&key))
    }

    /// By topic, what `find` returns for the stored descriptions of `sink`.
    pub fn find_in_descriptions<T>(
        &self,
        sink: &str,
        find: impl Fn(&Descriptions) -> Option<T>,
    ) -> BTreeMap<String, T> {
        self.descriptions.filter_map(|key, descriptions| {
            let topic = topic_of(key, sink)?;
            find(descriptions).map(|found| (topic.to_owned(), found))
        })
    }

    /// Takes a sink's report. The writer skips one that changes nothing.
    pub(crate) fn put_descriptions(&self, sink: &str, topic: &str, descriptions: Descriptions) {
        let descriptions = Some(descriptions).filter(|descriptions| !descriptions.list.is_empty());

        self.unstored_descriptions.changes.lock().insert(key(sink, topic), descriptions);
        self.unstored_descriptions.arrived.notify_one();
    }

    /// Removes those of a deleted sink.
    pub fn remove_descriptions(&self, sink: &str) {
        let mut changes = self.unstored_descriptions.changes.lock();
        let mut keys: Vec<_> = self.descriptions.filter_map(|key, _| topic_of(key, sink).map(|_| key.to_owned()));
        keys.extend(changes.keys().filter(|key| topic_of(key, sink).is_some()).cloned());

        changes.extend(keys.into_iter().map(|key| (key, None)));
        self.unstored_descriptions.arrived.notify_one();
    }

    /// Writes the changes until the future is dropped.
    pub(crate) async fn run_descriptions_writer(self: Arc<Self>) {
        loop {
            let batch = self.unstored_descriptions.batch();
            if batch.is_empty() {
                self.unstored_descriptions.arrived.notified().await;
                continue;
            }

            match self.store_all(&self.descriptions, batch.clone()).await {
                Ok(()) => self.unstored_descriptions.confirm(&batch),
                Err(error) => {
                    tracing::warn!(%error, "the descriptions of tables could not be stored, will retry");
                    time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_during_an_append_is_written_afterwards() {
        let unstored = UnstoredDescriptions::default();
        unstored.changes.lock().extend([("a/lake".to_owned(), None), ("b/lake".to_owned(), None)]);

        let batch = unstored.batch();
        let later = ("b/lake".to_owned(), Some(Descriptions::default()));
        unstored.changes.lock().extend([later.clone()]);
        unstored.confirm(&batch);

        assert_eq!(unstored.batch(), [later]);
    }

    #[test]
    fn the_name_of_a_sink_may_have_a_slash() {
        let key = key("eu/lake", "orders");

        assert_eq!(["eu/lake", "lake"].map(|sink| topic_of(&key, sink)), [Some("orders"), None]);
    }
}
