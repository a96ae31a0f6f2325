//! Levada's own records in the status topic: the last verification of each sink, the warnings and dismissed findings of each
//! connector, outdated and overdue copies, the problems of tasks, and requests to tasks on other workers.
//! Earlier releases skip their keys.

use super::config_state::ConfigMark;
use crate::{
    cause::{CauseKind, TaskProblems},
    home::Home,
};
use levada_bus::WriteRecord;
use levada_connector_api::{Config, Diagnostic, TaskState};
use levada_reconciler::{LogRepairs, OutdatedCopy};
use levada_verify::{TableReport, Verdict};
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use tokio::sync::broadcast;

const REQUEST: &str = "levada-request-";
/// How many of its own records of dismissals a worker recognizes in the replay.
const MAX_UNREPLAYED: usize = 32;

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
    /// The source tables of each table that differs.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sources: BTreeMap<String, Vec<String>>,
}

impl LastVerification {
    /// Takes a table's result. Only an equal one clears a difference, including one that a repair has found first.
    pub(crate) fn record(&mut self, table: &TableReport) {
        let verdict = self.tables.entry(table.table.clone()).or_insert(table.verdict);
        let has_differed =
            *verdict == Verdict::Different || table.repair.as_ref().is_some_and(|repair| !repair.found.is_empty());
        *verdict = if has_differed && table.verdict != Verdict::Equal { Verdict::Different } else { table.verdict };
        if *verdict == Verdict::Different {
            self.sources.insert(table.table.clone(), table.source_tables.clone());
        } else {
            self.sources.remove(&table.table);
        }
    }

    /// Whether a table that `source_table` feeds differs.
    pub(crate) fn differs(&self, source_table: &str) -> bool {
        self.sources.values().flatten().any(|name| name == source_table)
    }
}

/// What the checks for a sink's cutover have found. It has hashes in place of names, so that it fits one record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CutoverCheck {
    /// The source connector.
    pub source: String,
    /// The verified tables.
    pub tables: BTreeSet<u32>,
    /// The objects that it has listed.
    pub findings: BTreeSet<u32>,
    /// Whether it has also listed columns whose values were not compared.
    pub has_uncompared: bool,
    /// Whether the cutover has happened. Only the target decides that, and the sink reports it only while it runs.
    pub is_done: bool,
}

/// What deleted connectors of one name have left behind, apart from a source's offsets. It has no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Remains {
    /// A sink's consumer group.
    pub group: Option<String>,
    /// The topics that a source has written.
    pub topics: BTreeSet<String>,
    /// For each slot on a database server, the keys of the source that name it.
    pub slots: Vec<Config>,
}

/// States that a source with `preset=table` has sent rows of an input to a topic. It ends with that topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Claim {
    pub source: String,
    pub topic: String,
    pub topic_id: String,
    /// A hash of the folder, the part of a bucket or the URL.
    pub input: u64,
    /// When the source's offsets were removed, in milliseconds since the epoch.
    pub reset_ms: Option<i64>,
}

/// States that a CDC source has records of a table for a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicClaim {
    pub source: String,
    pub topic: String,
    /// The topics of those records before transforms.
    pub origins: BTreeSet<String>,
    pub state: ClaimState,
    /// When the source has got the topic, or else first requested it, in milliseconds since the epoch.
    pub since_ms: i64,
    /// Whether changes were discarded that no finding reports yet.
    #[serde(default)]
    pub lacks_changes: bool,
}

impl TopicClaim {
    pub(crate) fn new(source: &str, topic: &str, since_ms: i64) -> Self {
        let state = ClaimState::Writing;
        Self {
            source: source.to_owned(),
            topic: topic.to_owned(),
            origins: BTreeSet::new(),
            state,
            since_ms,
            lacks_changes: false,
        }
    }

    /// False if it only stands for an active topic.
    pub(crate) fn is_stored(&self) -> bool {
        !self.origins.is_empty()
    }
}

/// The stages of a [`TopicClaim`]. The claim to a free topic begins with the last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ClaimState {
    /// The records are discarded, because this other source has the topic.
    Waiting(String),
    /// They still are, but the source gets the topic if its next request finds it free.
    Released,
    /// The source has the topic, which lacks the discarded records.
    Unread,
    Writing,
}

impl ClaimState {
    pub(crate) fn has_topic(&self) -> bool {
        matches!(self, Self::Unread | Self::Writing)
    }
}

/// The problems and the state of a task, for the other workers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TaskNote {
    /// It counts only while the task's status says that it runs on this worker (invariant 8).
    pub worker_id: String,
    pub problems: TaskProblems,
    /// Older workers omit this, and write no note for a task without problems.
    pub run: Option<TaskRun>,
}

/// The typed part of a [`TaskNote`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TaskRun {
    /// It lacks the applied position, which changes too often.
    pub state: TaskState,
    /// Whether the task may have further faults.
    pub is_partial: bool,
    /// The last change of its connector that it has adopted; `None` while it is being replaced.
    pub adopted: Option<ConfigMark>,
    /// Whether its status is FAILED.
    pub has_failed: bool,
}

impl TaskNote {
    /// Whether only messages, remedies and the count of skipped records differ.
    pub(crate) fn has_same_subjects(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|note| {
            note.problems.stalls.iter().chain(&note.problems.others).map(|cause| {
                let Diagnostic { severity, kind, table, topic, occurrence, .. } = &cause.diagnostic;
                let occurrence = occurrence.as_ref().filter(|_| cause.kind != CauseKind::SkippedRecords);
                (cause.kind, severity, kind, table, topic, occurrence)
            })
        });
        let [own_run, other_run] = [self, other].map(|note| {
            let mut run = note.run.clone()?;
            run.state.faults.iter_mut().for_each(|fault| fault.reason.clear());
            Some(run)
        });

        self.worker_id == other.worker_id && own.eq(others) && own_run == other_run
    }
}

/// A request to all tasks of a connector. Its sender repeats it until it sees the effect.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TaskRequest {
    pub connector: String,
    /// The id and text of a signal. Without one, the tasks are asked to commit.
    pub signal: Option<(String, String)>,
}

/// One kind of note, of which each connector has at most one.
pub(crate) struct PerConnector<T> {
    prefix: &'static str,
    values: RwLock<BTreeMap<String, T>>,
}

impl<T: Clone + PartialEq + Serialize + DeserializeOwned> PerConnector<T> {
    fn new(prefix: &'static str) -> Self {
        Self { prefix, values: RwLock::default() }
    }

    fn apply(&self, key: &str, value: Option<&[u8]>) {
        if let Some(connector) = key.strip_prefix(self.prefix) {
            self.set(connector, value.and_then(|value| serde_json::from_slice(value).ok()));
        }
    }

    pub(crate) fn get(&self, connector: &str) -> Option<T> {
        self.values.read().get(connector).cloned()
    }

    pub(crate) fn all(&self) -> BTreeMap<String, T> {
        self.values.read().clone()
    }

    pub(super) fn select(&self, is_wanted: impl Fn(&T) -> bool) -> Vec<T> {
        self.values.read().values().filter(|value| is_wanted(value)).cloned().collect()
    }

    /// The record that stores or removes a note.
    pub(super) fn record(&self, connector: &str, value: Option<&T>) -> WriteRecord {
        record(self.prefix, connector, value)
    }

    /// Sets or removes a note, and returns the record that stores this.
    pub(crate) fn set(&self, connector: &str, value: Option<T>) -> WriteRecord {
        let stored = self.record(connector, value.as_ref());
        match value {
            Some(value) => self.values.write().insert(connector.to_owned(), value),
            None => self.values.write().remove(connector),
        };
        stored
    }

    /// As [`Self::set`], without a record if the note is unchanged.
    pub(crate) fn change(&self, connector: &str, value: Option<T>) -> Option<WriteRecord> {
        (self.get(connector) != value).then(|| self.set(connector, value))
    }
}

/// The replayed notes.
pub(crate) struct Notes {
    pub results: PerConnector<LastVerification>,
    pub cutover_checks: PerConnector<CutoverCheck>,
    /// The rules that edits of its pipeline have added to a source, each as a key without its salt and a pattern.
    pub edited_rules: PerConnector<Vec<(String, String)>>,
    /// Where each connector's local files are. Like its offsets, this outlives the connector.
    pub homes: PerConnector<Home>,
    /// What the connector's advice last found on its servers.
    pub warnings: PerConnector<Vec<Diagnostic>>,
    /// The finding about the slot of a source that does not stream.
    pub slots: PerConnector<Diagnostic>,
    /// The ids of the dismissed findings, oldest first.
    pub dismissals: PerConnector<Vec<String>>,
    /// This worker's records of them that the replay has yet to deliver, oldest first.
    unreplayed: Mutex<VecDeque<WriteRecord>>,
    /// The copies of a source's tables that are out of date, by sink.
    pub outdated: PerConnector<BTreeMap<String, Vec<OutdatedCopy>>>,
    /// What the health of a source's change logs says about its tables, by sink.
    pub log_reports: PerConnector<BTreeMap<String, Vec<Diagnostic>>>,
    pub log_repairs: PerConnector<LogRepairs>,
    /// The reports on the copies of a source's tables that are not known to be current, by sink.
    pub overdue: PerConnector<BTreeMap<String, Vec<Diagnostic>>>,
    /// Since when each of those copies has had no evidence, by sink and table, in milliseconds since the epoch.
    pub waiting: PerConnector<BTreeMap<String, BTreeMap<String, i64>>>,
    /// The problems and the state of each task, under its id in place of a connector's name.
    pub tasks: PerConnector<TaskNote>,
    /// The id of the topic from which a source last read signals. Like its offsets, this outlives the connector.
    pub signal_topics: PerConnector<String>,
    /// What each deleted connector has left behind.
    pub remains: PerConnector<Remains>,
    /// The tables of a CDC source whose offsets were removed, by topic, each with its `LogQuery::definition`. Like the
    /// files that sinks have written of them, this outlives the connector.
    pub former_tables: PerConnector<BTreeMap<String, Option<u64>>>,
    /// For an import that was created with the offsets of a deleted one, how many there were.
    pub inherited_offsets: PerConnector<usize>,
    /// The claims of CDC sources to their tables' topics, under `TOPIC/SOURCE`.
    pub topic_claims: PerConnector<TopicClaim>,
    /// What the sources with `preset=table` have written, under `TOPIC/SOURCE`. Like their rows, this outlives them.
    pub row_claims: PerConnector<Claim>,
    /// The cluster's number of recoveries when such a source last started.
    pub row_recoveries: PerConnector<u16>,
    /// The requests that have arrived. A slow receiver loses some.
    pub requests: broadcast::Sender<TaskRequest>,
}

impl Default for Notes {
    fn default() -> Self {
        Self {
            results: PerConnector::new("levada-verification-"),
            cutover_checks: PerConnector::new("levada-cutover-"),
            edited_rules: PerConnector::new("levada-edited-rules-"),
            homes: PerConnector::new("levada-home-"),
            warnings: PerConnector::new("levada-warnings-"),
            slots: PerConnector::new("levada-slot-"),
            dismissals: PerConnector::new("levada-dismissals-"),
            unreplayed: Mutex::default(),
            outdated: PerConnector::new("levada-outdated-"),
            log_reports: PerConnector::new("levada-log-reports-"),
            log_repairs: PerConnector::new("levada-log-repairs-"),
            overdue: PerConnector::new("levada-overdue-"),
            waiting: PerConnector::new("levada-waiting-"),
            tasks: PerConnector::new("levada-problems-"),
            signal_topics: PerConnector::new("levada-signal-topic-"),
            remains: PerConnector::new("levada-remains-"),
            former_tables: PerConnector::new("levada-former-tables-"),
            inherited_offsets: PerConnector::new("levada-inherited-"),
            topic_claims: PerConnector::new("levada-topic-claim-"),
            row_claims: PerConnector::new("levada-row-claim-"),
            row_recoveries: PerConnector::new("levada-row-recoveries-"),
            requests: broadcast::Sender::new(64),
        }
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
        self.results.apply(key, value);
        self.cutover_checks.apply(key, value);
        self.edited_rules.apply(key, value);
        self.homes.apply(key, value);
        self.warnings.apply(key, value);
        self.slots.apply(key, value);
        self.apply_dismissals(key, value);
        self.outdated.apply(key, value);
        self.log_reports.apply(key, value);
        self.log_repairs.apply(key, value);
        self.overdue.apply(key, value);
        self.waiting.apply(key, value);
        self.tasks.apply(key, value);
        self.signal_topics.apply(key, value);
        self.remains.apply(key, value);
        self.former_tables.apply(key, value);
        self.inherited_offsets.apply(key, value);
        self.topic_claims.apply(key, value);
        self.row_claims.apply(key, value);
        self.row_recoveries.apply(key, value);
        if key.starts_with(REQUEST)
            && let Some(request) = value.and_then(|value| serde_json::from_slice(value).ok())
        {
            // It fails only while the herder starts or stops.
            let _ = self.requests.send(request);
        }
    }

    /// Sets a connector's dismissals, and returns the record that stores them.
    pub(crate) fn set_dismissals(&self, connector: &str, ids: Vec<String>) -> WriteRecord {
        let mut unreplayed = self.unreplayed.lock();
        if unreplayed.len() >= MAX_UNREPLAYED {
            unreplayed.pop_front();
        }

        let record = self.dismissals.set(connector, Some(ids));
        unreplayed.push_back(record.clone());
        record
    }

    /// Skips a record that this worker has since replaced. Its next dismissal would extend that outdated list.
    fn apply_dismissals(&self, key: &str, value: Option<&[u8]>) {
        let mut unreplayed = self.unreplayed.lock();
        let has_key = |record: &WriteRecord| record.key == key.as_bytes();

        if let Some(own) = unreplayed.iter().rposition(|record| has_key(record) && record.value.as_deref() == value) {
            let later = unreplayed.split_off(own + 1);
            unreplayed.retain(|record| !has_key(record));
            unreplayed.extend(later);

            if unreplayed.iter().any(has_key) {
                return;
            }
        }
        self.dismissals.apply(key, value);
    }
}

impl TaskRequest {
    /// The request and its tombstone, so that only the workers that follow the topic now act on it.
    pub(crate) fn records(&self) -> Vec<WriteRecord> {
        [Some(self), None].map(|value| record(REQUEST, &self.connector, value)).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_replay_undoes_no_dismissal() {
        let notes = Notes::default();
        let ids = |ids: &[&str]| ids.iter().map(ToString::to_string).collect::<Vec<_>>();
        let replay = |record: &WriteRecord| notes.apply(Some(&record.key), record.value.as_deref());

        let first = notes.set_dismissals("c", ids(&["a"]));
        let second = notes.set_dismissals("c", ids(&["a", "b"]));
        replay(&first);
        assert_eq!(notes.dismissals.get("c"), Some(ids(&["a", "b"])));

        // Another worker may return to an earlier list.
        replay(&second);
        replay(&first);
        assert_eq!(notes.dismissals.get("c"), Some(ids(&["a"])));
    }
}
