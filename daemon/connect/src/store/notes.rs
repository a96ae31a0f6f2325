//! Levada's own records in the status topic: the last verification of each sink, and requests to tasks on other workers.
//! Earlier releases skip their keys.

use levada_bus::WriteRecord;
use levada_verify::Verdict;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tokio::sync::broadcast;

const RESULT: &str = "levada-verification-";
const REQUEST: &str = "levada-request-";

/// What the verifications of a sink have found. It has no keys or values of rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LastVerification {
    /// The end of the last run, in milliseconds since the epoch.
    pub finished_ms: i64,
    /// The verdict of the last run, which may have compared only some tables.
    pub verdict: Verdict,
    /// Why the last run compared no table.
    pub reason: Option<String>,
    /// The latest verdict of each table.
    pub tables: BTreeMap<String, Verdict>,
}

/// A request to all tasks of a connector. Its sender repeats it until it sees the effect.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TaskRequest {
    pub connector: String,
    /// The id and text of a signal. Without one, the tasks are asked to commit.
    pub signal: Option<(String, String)>,
}

/// The replayed notes.
pub(crate) struct Notes {
    results: RwLock<BTreeMap<String, LastVerification>>,
    /// The requests that have arrived. A slow receiver loses some.
    pub requests: broadcast::Sender<TaskRequest>,
}

impl Default for Notes {
    fn default() -> Self {
        Self { results: RwLock::default(), requests: broadcast::Sender::new(64) }
    }
}

fn record(prefix: &str, connector: &str, value: Option<&impl Serialize>) -> WriteRecord {
    let value = value.and_then(|value| serde_json::to_vec(value).ok()).map(Into::into);
    WriteRecord { partition: None, key: format!("{prefix}{connector}").into(), value }
}

impl Notes {
    /// Applies a record of the status topic, if it is a note.
    pub(super) fn apply(&self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let Some(key) = key.and_then(|key| std::str::from_utf8(key).ok()) else { return };
        if let Some(sink) = key.strip_prefix(RESULT) {
            self.set_result(sink, value.and_then(|value| serde_json::from_slice(value).ok()));
        } else if key.starts_with(REQUEST)
            && let Some(request) = value.and_then(|value| serde_json::from_slice(value).ok())
        {
            // It fails only while the herder starts or stops.
            let _ = self.requests.send(request);
        }
    }

    pub(crate) fn result(&self, sink: &str) -> Option<LastVerification> {
        self.results.read().get(sink).cloned()
    }

    /// Sets or removes a result, and returns the record that stores this.
    pub(crate) fn set_result(&self, sink: &str, result: Option<LastVerification>) -> WriteRecord {
        let stored = record(RESULT, sink, result.as_ref());
        match result {
            Some(result) => self.results.write().insert(sink.to_owned(), result),
            None => self.results.write().remove(sink),
        };
        stored
    }
}

impl TaskRequest {
    /// The request and its tombstone, so that only the workers that follow the topic now act on it.
    pub(crate) fn records(&self) -> Vec<WriteRecord> {
        [Some(self), None].map(|value| record(REQUEST, &self.connector, value)).into()
    }
}
