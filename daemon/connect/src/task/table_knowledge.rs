//! What a task asks and tells the worker about its tables and topics.

use super::status::TaskId;
use crate::{cut_coverage::CutCoverage, old_values::OldValues, row_claims::RowClaims, store::TopicClaims};
use levada_bus::{BoxFuture, LostRecords};
use levada_connector_api::{Diagnostic, DiagnosticKind, TaskSignal};
use levada_status::repairs::StoppedCopy;
use levada_table_format::records::Descriptions;
use levada_table_sync::{FormerTables, ReportUnfilled, Review, consistency::OtherMoments};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// What distinguishes the signals of a recreated topic from those of a restored one. Both have a new id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SignalHistory {
    /// The id of the topic in which the source's positions began.
    pub topic_id: Option<String>,
    /// A time that no signal exceeds which the source has seen, in milliseconds since the epoch.
    pub seen_until_ms: Option<i64>,
}

/// What the worker knows about tables and topics, and the damage that tasks find in them. Task threads and supervisors
/// call it, so it must not block. The default methods know nothing and store nothing.
pub trait TableKnowledge: Send + Sync {
    /// What has been done about the changes of one of a source's tables.
    fn review(&self, _task: &TaskId, _name: &str) -> Review {
        Review::default()
    }

    /// The topics of a sink's open gaps. An empty name stands for all topics.
    fn open_gaps(&self, _task: &TaskId) -> Vec<String> {
        Vec::new()
    }

    /// The copies that a sink has to stop, by topic, each with the name of its source.
    fn stopped_copies(&self, _task: &TaskId) -> BTreeMap<String, (String, StoppedCopy)> {
        BTreeMap::new()
    }

    /// A number that changes with those copies. Read it before them.
    fn stopped_copies_version(&self) -> u64 {
        0
    }

    /// Whether the group has a worker that lacks some of this release's formats.
    fn has_older_workers(&self) -> bool {
        false
    }

    /// The moments of a sink that are not those of this task.
    fn other_moments(&self, _task: &TaskId) -> OtherMoments {
        OtherMoments::default()
    }

    /// A sink's task has reported a moment with this time.
    fn moment_reported(&self, _task: &TaskId, _time_ms: i64) {}

    /// Which cuts cover the topics on a sink's cluster.
    fn cut_coverage(&self, _task: &TaskId) -> CutCoverage {
        CutCoverage::default()
    }

    /// The time before which a sink has no truncation of an unfinished refill from a topic.
    fn settled_ms(&self, _task: &TaskId, _topic: &str) -> Option<i64> {
        None
    }

    /// A sink task leaves columns of a table unfilled.
    fn unfilled_found(&self, _task: &TaskId, _report: ReportUnfilled) {}

    /// The target of a sink task has stored these descriptions of a topic.
    fn descriptions_stored(&self, _task: &TaskId, _topic: &str, _descriptions: Descriptions) {}

    /// The values from before a rule that a topic of a sink may have (invariant 16).
    fn old_values(&self, _task: &TaskId, _topic: &str) -> Option<OldValues> {
        None
    }

    /// A task has reported a new gap.
    fn gap_found(&self, _task: &TaskId, _gap: &Diagnostic) {}

    /// Resolves once the gaps that tasks have reported so far are durable.
    fn reports_stored(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// A task has withdrawn such a report.
    fn gap_closed(&self, _task: &TaskId, _gap: &Diagnostic) {}

    /// A task has withdrawn the stored report of a series. Returns whether there was one.
    fn series_ended(&self, _task: &TaskId, _kind: &DiagnosticKind, _series: &str) -> bool {
        false
    }

    /// Whether the task's connector had tables in topics with this prefix before its offsets were removed.
    fn had_tables(&self, _task: &TaskId, _prefix: &str) -> bool {
        false
    }

    /// The names that those tables had then.
    fn former_tables(&self, _task: &TaskId, _prefix: &str) -> FormerTables {
        FormerTables::default()
    }

    /// Which sources with `preset=table` have written which topics.
    fn row_claims(&self) -> Option<&RowClaims> {
        None
    }

    /// Which CDC sources have the topics of which tables.
    fn topic_claims(&self) -> Option<Arc<TopicClaims>> {
        None
    }

    /// Those of a sink's `topics` that are known to have had only announcements.
    fn unwritten_topics<'a>(&'a self, _task: &'a TaskId, _topics: BTreeSet<String>) -> BoxFuture<'a, BTreeSet<String>> {
        Box::pin(std::future::ready(BTreeSet::new()))
    }

    /// The signals that the connector's earlier tasks have accepted, and that no offset records.
    fn kept_signals(&self, _task: &TaskId) -> Vec<TaskSignal> {
        Vec::new()
    }

    /// The task has accepted a signal that nobody repeats. It is durable after [`Self::reports_stored`].
    fn keep_signal(&self, _task: &TaskId, _signal: &TaskSignal) {}

    /// The task's offsets record the signal with this id.
    fn forget_signal(&self, _task: &TaskId, _id: &str) {}

    /// What is known of the topic from which the connector has read signals.
    fn signal_history(&self, _task: &TaskId) -> SignalHistory {
        SignalHistory::default()
    }

    /// Replaces that. The future resolves after an attempt to store it.
    fn set_signal_history<'a>(&'a self, _task: &'a TaskId, _history: SignalHistory) -> BoxFuture<'a, ()> {
        Box::pin(std::future::ready(()))
    }

    /// The task skips records that are gone. The future resolves once that is durable.
    fn records_lost(&self, _task: &TaskId, _lost: &[LostRecords]) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}
