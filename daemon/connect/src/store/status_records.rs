//! Levada's own records in the status topic: the last verification of each sink, the warnings and dismissed notes of each
//! connector, outdated and overdue copies, the problems of tasks, and requests to tasks on other workers.
//! Kafka Connect skips their keys.

use super::{
    comparisons::{COMPARISON, ComparisonMessage},
    config_state::ConfigMark,
    former_tables::FormerTable,
    served::{ServedMoments, ServedTable},
    status_record_map::{AnyStatusRecords, StatusRecordMap, record},
    status_state::Status,
    verification::LastVerification,
};
use crate::{
    home::Home,
    old_values::OldValues,
    problem::{ProblemKind, TaskProblems},
};
use levada_bus::WriteRecord;
use levada_connector_api::{Config, Diagnostic, TaskState};
use levada_status::{
    audit::Audits,
    repairs::{LogRepairs, OutdatedCopy, StoppedCopies},
    time::{CompletePeriods, CompleteTimes},
};
use levada_table_format::records::Descriptions;
use levada_table_sync::{
    Renames,
    consistency::{Moment, NoMoment},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::broadcast;

const REQUEST: &str = "levada-request-";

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
    /// Those of the `slots` that a removal has dropped from only some hosts, each with the reports on what it has left.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub partly_dropped: Vec<(Config, Vec<Diagnostic>)>,
}

/// States that a source with `preset=table` has sent rows of an input to a topic. It ends with that topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RowClaim {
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
pub struct TopicClaim {
    /// The source's name.
    pub source: String,
    /// The claimed topic.
    pub topic: String,
    /// The topics of those records before transforms.
    pub origins: BTreeSet<String>,
    /// How far the claim has got.
    pub state: ClaimState,
    /// When the source has got the topic, or else first requested it, in milliseconds since the epoch.
    pub since_ms: i64,
    /// Whether changes were discarded that no note reports yet.
    #[serde(default)]
    pub(crate) lacks_changes: bool,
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
pub enum ClaimState {
    /// The records are discarded, because this other source has the topic.
    Waiting(String),
    /// They still are, but the source gets the topic if its next request finds it free.
    Released,
    /// The source has the topic, which lacks the discarded records.
    Unread,
    /// The source has the topic, and writes it.
    Writing,
}

impl ClaimState {
    pub(crate) fn has_topic(&self) -> bool {
        matches!(self, Self::Unread | Self::Writing)
    }
}

/// States that a CDC source has discarded records of a table, because another of its tables had their topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct WaitingTable {
    pub source: String,
    /// The table's topic before transforms.
    pub origin: String,
    /// Its topic after them.
    pub topic: String,
    /// A hash of the keys of those transforms.
    pub transforms: u64,
    /// Whether its records pass again, so that it only has to be read whole.
    pub is_unread: bool,
    /// When it has begun to wait, in milliseconds since the epoch.
    pub since_ms: i64,
    /// Whether changes were among the discarded records.
    pub lacks_changes: bool,
}

/// States that a change log writes the records of a topic under a name that transforms or keys have chosen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NameClaim {
    pub sink: String,
    pub name: String,
    pub topic: String,
    /// In milliseconds since the epoch.
    pub since_ms: i64,
}

/// Asks the sources with `preset=table` to send all rows of a topic again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Resend {
    pub topic_id: String,
    /// The topic's end offset at that time. The rows follow it.
    pub end_offset: i64,
    /// It grows with each request.
    pub number: i64,
}

/// The problems and the state of a task, for the other workers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskRecord {
    /// It counts only while the task's status says that it runs on this worker (invariant 8).
    pub worker_id: String,
    /// What the task adds to its connector's health.
    pub problems: TaskProblems,
    /// Its run and its state. Releases up to 0.3.0 have stored status records without this.
    #[serde(default)]
    pub run: TaskRun,
}

/// The typed part of a [`TaskRecord`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskRun {
    /// The id of the run that the whole status record describes. `None` while the worker has no such task.
    pub id: Option<u64>,
    /// Set unless it is a sink that has yet to check its target. It has the ids of the connector's stored reports, which
    /// are separate records and may arrive later.
    pub checked: Option<Vec<String>>,
    /// It lacks the applied position, which changes too often.
    pub state: TaskState,
    /// Whether the task may have further faults.
    pub is_partial: bool,
    /// The last change of its connector that it has adopted; `None` while it is being replaced.
    pub adopted: Option<ConfigMark>,
    /// Whether its status is FAILED.
    pub has_failed: bool,
    /// The moment of a sink of current tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moment: Option<Result<Moment, NoMoment>>,
}

impl TaskRecord {
    /// Whether it is about the run that has this status. Either record may arrive first.
    pub fn describes(&self, status: &Status) -> bool {
        self.worker_id == status.worker_id && status.run_id.is_none_or(|id| self.run.id == Some(id))
    }

    /// Whether only messages, remedies and the count of skipped records differ.
    pub fn has_same_subjects(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|status_record| {
            status_record.problems.stalls.iter().chain(&status_record.problems.others).map(|cause| {
                let Diagnostic { severity, kind, table, topic, occurrence, .. } = &cause.diagnostic;
                let occurrence = occurrence.as_ref().filter(|_| cause.kind != ProblemKind::SkippedRecords);
                (cause.kind, severity, kind, table, topic, occurrence)
            })
        });
        let [own_run, other_run] = [self, other].map(|status_record| {
            let mut run = status_record.run.clone();
            run.state.faults.iter_mut().for_each(|fault| fault.reason.clear());
            run
        });

        self.worker_id == other.worker_id && own.eq(others) && own_run == other_run
    }
}

/// A request to all tasks of a connector. Its sender repeats it until it sees the effect.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TaskRequest {
    /// The connector's name.
    pub connector: String,
    /// The id and text of a signal. Without one, the tasks are asked to commit.
    pub signal: Option<(String, String)>,
}

/// When a status record is removed, unless its writer withdraws it sooner.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lifetime {
    /// When its connector is deleted.
    Connector,
    /// Like offsets, it stays for the next connector with that name.
    Name,
    /// Its key names a task or a topic, and its writer removes it when that has ended.
    Subject,
}

/// Declares each kind of status record as `field: Value = "prefix of its keys", Lifetime;`. A prefix must never change,
/// and none of those in `retired_records.rs` may return.
macro_rules! declare_status_records {
    ($($(#[$doc:meta])* $visibility:vis $field:ident: $value:ty = $prefix:literal, $lifetime:ident;)*) => {
        /// The replayed status records.
        pub struct StatusRecords {
            $($(#[$doc])* $visibility $field: StatusRecordMap<$value>,)*
            /// The requests that have arrived. A slow receiver loses some.
            pub requests: broadcast::Sender<TaskRequest>,
            /// The same for the messages about comparisons.
            pub comparisons: broadcast::Sender<ComparisonMessage>,
        }

        impl Default for StatusRecords {
            fn default() -> Self {
                Self {
                    $($field: StatusRecordMap::new($prefix),)*
                    requests: broadcast::Sender::new(64),
                    comparisons: broadcast::Sender::new(64),
                }
            }
        }

        impl StatusRecords {
            fn kinds(&self) -> impl Iterator<Item = (&dyn AnyStatusRecords, Lifetime)> {
                [$((&self.$field as &dyn AnyStatusRecords, Lifetime::$lifetime),)*].into_iter()
            }
        }
    };
}

declare_status_records! {
    /// The result of each sink's last verification.
    pub results: LastVerification = "levada-verification-", Connector;
    /// The state of the audits of each source's sinks.
    pub audits: Audits = "levada-audits-", Connector;
    /// When a user has last set each connector's offsets, in milliseconds since the epoch.
    pub offset_changes: i64 = "levada-offset-change-", Connector;
    /// The check of each mirror's cutover, under its sink.
    pub cutover_checks: CutoverCheck = "levada-cutover-", Connector;
    /// The rules that edits of its pipeline have added to a source, each as a key without its salt and a pattern.
    pub edited_rules: Vec<(String, String)> = "levada-edited-rules-", Connector;
    /// The values that a source has hidden after it had written them, under their topic.
    pub old_values: OldValues = "levada-old-values-", Subject;
    /// A source's keys with rules, without their salts, as `old_values` has last followed them. Like its offsets, this
    /// outlives the connector.
    pub last_rules: Config = "levada-last-rules-", Name;
    /// Where each connector's local files are. Like its offsets, this outlives the connector.
    pub homes: Home = "levada-home-", Name;
    /// What the connector's advice last found on its servers.
    pub warnings: Vec<Diagnostic> = "levada-warnings-", Connector;
    /// The note about the slot of a source that does not stream.
    pub slots: Diagnostic = "levada-slot-", Connector;
    /// The ids of the dismissed notes, oldest first.
    pub dismissals: Vec<String> = "levada-dismissals-", Connector;
    /// The copies of a source's tables that are out of date, by sink.
    pub outdated: BTreeMap<String, Vec<OutdatedCopy>> = "levada-outdated-", Connector;
    /// Those of them that their sinks have to stop.
    pub stopped_copies: StoppedCopies = "levada-stopped-copies-", Connector;
    /// The reports on the consumer groups that wait in a wrong topic of a source.
    pub starved_consumers: Vec<Diagnostic> = "levada-starved-consumers-", Connector;
    /// What the health of a source's change logs says about its tables, by sink.
    pub log_reports: BTreeMap<String, Vec<Diagnostic>> = "levada-log-reports-", Connector;
    /// The state of the repairs of each source's change logs.
    pub log_repairs: LogRepairs = "levada-log-repairs-", Connector;
    /// The periods during which each source's tables have been complete in its change logs.
    pub complete_periods: CompletePeriods = "levada-complete-periods-", Connector;
    /// Until when those have continued.
    pub complete_times: CompleteTimes = "levada-complete-times-", Connector;
    /// What keeps the rows that a sink erases for longer than it does.
    pub unerased_copies: Diagnostic = "levada-unerased-copies-", Connector;
    /// The reports on the copies of a source's tables that are not known to be current, by sink.
    pub overdue: BTreeMap<String, Vec<Diagnostic>> = "levada-overdue-", Connector;
    /// Since when each of those copies has had no evidence, by sink and table, in milliseconds since the epoch.
    pub waiting: BTreeMap<String, BTreeMap<String, i64>> = "levada-waiting-", Connector;
    /// The problems and the state of each task, under its id in place of a connector's name.
    pub tasks: TaskRecord = "levada-problems-", Subject;
    /// The id of the topic in which a source's positions for signals began. Like its offsets, this outlives the connector.
    pub(crate) signal_topics: String = "levada-signal-topic-", Name;
    /// A time that no signal exceeds which it has seen in a topic, in milliseconds since the epoch. Releases up to 0.5.0 have not
    /// stored it.
    pub(crate) signal_times: i64 = "levada-signal-time-", Name;
    /// What each deleted connector has left behind.
    pub remains: Remains = "levada-remains-", Name;
    /// The tables of a CDC source whose offsets were removed, by their topics before transforms. Like the files that sinks
    /// have written of them, this outlives the connector.
    pub former_tables: BTreeMap<String, FormerTable> = "levada-former-tables-", Name;
    /// What the targets of change logs have stored about their tables, under `TOPIC/SINK`.
    pub(super) descriptions: Descriptions = "levada-descriptions-", Subject;
    /// The renamed columns, by the topics of a CDC source.
    pub renames: BTreeMap<String, Renames> = "levada-renames-", Connector;
    /// The moments that the catalog serves of each sink of current tables.
    pub moments: ServedMoments = "levada-moments-", Connector;
    /// The tables of CDC sources that the catalog lists, under `TOPIC/SINK`.
    pub served_tables: ServedTable = "levada-served-table-", Subject;
    /// For an import that was created with the offsets of a deleted one, how many there were.
    pub inherited_offsets: usize = "levada-inherited-", Connector;
    /// The open alerts by id. `levada-pipelines` declares the form of this status record and of the next two.
    pub alerts: serde_json::Value = "levada-alert-open-", Subject;
    /// What each worker with a receiver of alerts shares with the one that sends them, under its id.
    pub alert_shares: serde_json::Value = "levada-alert-share-", Subject;
    /// How the latest deliveries of alerts have ended.
    pub alert_deliveries: serde_json::Value = "levada-alert-deliveries-", Subject;
    /// The claims of CDC sources to their tables' topics, under `TOPIC/SOURCE`.
    pub(crate) topic_claims: TopicClaim = "levada-topic-claim-", Subject;
    /// The tables of CDC sources that lack records because they share a topic, under `ORIGIN/SOURCE`.
    pub(crate) waiting_tables: WaitingTable = "levada-displaced-table-", Subject;
    /// The claims of change logs to the names of their tables, under `NAME/TOPIC/SINK`.
    pub(crate) name_claims: NameClaim = "levada-name-claim-", Subject;
    /// The last request for the rows of an import, under their topic.
    pub(crate) resends: Resend = "levada-resend-", Subject;
    /// What the sources with `preset=table` have written, under `TOPIC/SOURCE`. Like their rows, this outlives them.
    pub(crate) row_claims: RowClaim = "levada-row-claim-", Subject;
    /// The cluster's number of recoveries when such a source last started.
    pub(crate) row_recoveries: u16 = "levada-row-recoveries-", Name;
}

impl StatusRecords {
    /// The stored periods of a source's tables.
    pub fn periods(&self, source: &str) -> CompletePeriods {
        CompletePeriods::load(self.complete_periods.get(source), self.complete_times.get(source))
    }

    /// The kind of status record to which a record's key belongs, and the name in that key.
    fn find<'a>(&self, key: &'a [u8]) -> Option<(&dyn AnyStatusRecords, &'a str)> {
        let key = std::str::from_utf8(key).ok()?;
        self.kinds().find_map(|(status_records, _)| Some((status_records, key.strip_prefix(status_records.prefix())?)))
    }

    /// Applies a record of the status topic, if it is a status record.
    pub(super) fn apply(&self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let key = key.unwrap_or_default();
        if let Some((status_records, name)) = self.find(key) {
            status_records.replay(name, value);
        } else if key.starts_with(REQUEST.as_bytes())
            && let Some(request) = value.and_then(|value| serde_json::from_slice(value).ok())
        {
            // It fails only while the herder starts or stops.
            let _ = self.requests.send(request);
        } else if key.starts_with(COMPARISON.as_bytes())
            && let Some(message) = value.and_then(|value| serde_json::from_slice(value).ok())
        {
            let _ = self.comparisons.send(message);
        }
    }

    /// Removes the status records that end with a connector, and returns the records that store this.
    pub fn remove_connector(&self, name: &str) -> Vec<WriteRecord> {
        let ending = self.kinds().filter(|(_, lifetime)| *lifetime == Lifetime::Connector);
        ending.filter_map(|(status_records, _)| status_records.remove(name)).collect()
    }

    pub(super) fn begin_write(&self, records: Vec<WriteRecord>) -> PendingWrite<'_> {
        PendingWrite { status_records: self, records }
    }
}

/// An append of status records. If it fails or is cancelled, the replay no longer expects its records.
pub(super) struct PendingWrite<'a> {
    status_records: &'a StatusRecords,
    records: Vec<WriteRecord>,
}

impl PendingWrite<'_> {
    pub(super) fn confirm(&mut self) {
        self.records.clear();
    }
}

impl Drop for PendingWrite<'_> {
    fn drop(&mut self) {
        for record in &self.records {
            if let Some((status_records, name)) = self.status_records.find(&record.key) {
                status_records.abandon(name, record.value.as_deref());
            }
        }
    }
}

impl TaskRequest {
    /// The request and its tombstone, so that only the workers that follow the topic now act on it.
    pub fn records(&self) -> Vec<WriteRecord> {
        [Some(self), None].map(|value| record(REQUEST, &self.connector, value)).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_replay_undoes_no_dismissal() {
        let status_records = StatusRecords::default();
        let ids = |ids: &[&str]| ids.iter().map(ToString::to_string).collect::<Vec<_>>();
        let replay = |record: &WriteRecord| status_records.apply(Some(&record.key), record.value.as_deref());

        let first = status_records.dismissals.set("c", Some(ids(&["a"])));
        let second = status_records.dismissals.set("c", Some(ids(&["a", "b"])));
        replay(&first);
        assert_eq!(status_records.dismissals.get("c"), Some(ids(&["a", "b"])));

        // Another worker may return to an earlier list.
        replay(&second);
        replay(&first);
        assert_eq!(status_records.dismissals.get("c"), Some(ids(&["a"])));
    }

    #[test]
    fn a_late_replay_restores_no_note_of_a_deleted_connector() {
        let status_records = StatusRecords::default();
        let stored = status_records.inherited_offsets.set("c", Some(1));
        status_records.row_recoveries.set("c", Some(2));

        assert_eq!(status_records.remove_connector("c").len(), 1);
        status_records.apply(Some(&stored.key), stored.value.as_deref());

        assert_eq!(status_records.inherited_offsets.get("c"), None);
        assert_eq!(status_records.row_recoveries.get("c"), Some(2));
    }

    #[test]
    fn a_failed_write_hides_no_stored_record() {
        let status_records = StatusRecords::default();
        let stored = status_records.inherited_offsets.set("c", Some(1));
        drop(status_records.begin_write(vec![status_records.inherited_offsets.set("c", Some(2))]));

        status_records.apply(Some(&stored.key), stored.value.as_deref());

        assert_eq!(status_records.inherited_offsets.get("c"), Some(1));
    }

    #[test]
    fn no_prefix_begins_another() {
        let status_records = StatusRecords::default();
        let prefixes: Vec<_> =
            status_records.kinds().map(|(kind, _)| kind.prefix()).chain([REQUEST, COMPARISON]).collect();

        for prefix in &prefixes {
            assert_eq!(prefixes.iter().filter(|other| other.starts_with(prefix)).count(), 1, "{prefix}");
        }
    }
}
