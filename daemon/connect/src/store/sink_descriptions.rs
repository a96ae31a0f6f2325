//! The descriptions that sinks have stored in their targets, from which any worker prints views.
//!
//! Task threads report them, so nothing blocks: a background writer appends the last value of each key (invariant 9). The
//! target has the original, and its sink repeats a lost report when it starts.

use levada_table_format::records::Descriptions;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::sync::Notify;

/// An append ends with the record that exceeds this.
const BATCH_BYTES: usize = 256 << 10;

type Change = (String, Option<Descriptions>);

/// The changes that the status topic does not have yet, by key.
#[derive(Default)]
pub(super) struct UnstoredDescriptions {
    changes: Mutex<BTreeMap<String, Option<Descriptions>>>,
    arrived: Notify,
}

impl UnstoredDescriptions {
    /// The value of a key, which is the `stored` one unless a change is waiting.
    pub(super) fn get(&self, key: &str, stored: impl FnOnce() -> Option<Descriptions>) -> Option<Descriptions> {
        let unstored = self.changes.lock().get(key).cloned();
        unstored.unwrap_or_else(stored)
    }

    /// Sets or removes the value of a key.
    pub(super) fn put(&self, key: String, value: Option<Descriptions>) {
        self.changes.lock().insert(key, value);
        self.arrived.notify_one();
    }

    /// The keys with a change.
    pub(super) fn keys(&self) -> Vec<String> {
        self.changes.lock().keys().cloned().collect()
    }

    /// Waits until a change has arrived.
    pub(super) async fn arrived(&self) {
        self.arrived.notified().await;
    }

    /// The changes for the next append. They stay here until it has succeeded.
    pub(super) fn batch(&self) -> Vec<Change> {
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
    pub(super) fn confirm(&self, batch: &[Change]) {
        let mut changes = self.changes.lock();
        for (key, value) in batch {
            if changes.get(key) == Some(value) {
                changes.remove(key);
            }
        }
    }
}

/// No topic's name has a slash.
pub(super) fn key(sink: &str, topic: &str) -> String {
    format!("{topic}/{sink}")
}

pub(super) fn topic_of<'a>(key: &'a str, sink: &str) -> Option<&'a str> {
    key.split_once('/').filter(|(_, owner)| *owner == sink).map(|(topic, _)| topic)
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
