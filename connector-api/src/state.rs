//! The state of a task, from which the worker decides. [`Progress`](crate::Progress) and [`Diagnostic`]s are what users
//! read. Workers exchange these types, so they are a stored format.

use crate::Diagnostic;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a task is doing, and how far it has come. It must not contain a secret (invariant 12).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TaskState {
    /// What the task is doing.
    pub activity: Activity,
    /// The moment of the source that a sink's target shows, if the sink applies whole transactions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applied: Option<AppliedPosition>,
    /// The tables that do not follow their source. The worker adds one for each diagnostic whose kind implies it, so a
    /// task needs to list only the tables that its diagnostics do not name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<TableFault>,
}

impl TaskState {
    /// A state without a position and without faults.
    pub fn new(activity: Activity) -> Self {
        Self { activity, ..Self::default() }
    }

    /// Sets the position that a sink has applied.
    pub fn with_applied(self, applied: AppliedPosition) -> Self {
        Self { applied: Some(applied), ..self }
    }
}

/// What a task is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Activity {
    /// It reads the existing rows of its tables.
    Snapshot,
    /// It reads tables again on request, while changes keep flowing.
    IncrementalSnapshot,
    /// A user has paused its incremental snapshot.
    PausedIncrementalSnapshot,
    /// It moves changes as they arrive.
    Streaming,
    /// It has read all that was requested, and no stream follows.
    Done,
    /// A cutover has retired the sink, which writes nothing.
    Retired,
    /// The task has not published an activity, or a later version has added this one.
    #[default]
    #[serde(other)]
    Unknown,
}

impl Activity {
    /// Whether it is any kind of snapshot.
    pub fn is_snapshot(self) -> bool {
        matches!(self, Self::Snapshot | Self::IncrementalSnapshot | Self::PausedIncrementalSnapshot)
    }
}

/// The moment of the source that a sink has committed last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct AppliedPosition {
    /// The position in the source's log.
    pub position: String,
    /// The source's time there, in milliseconds since the epoch.
    pub time_ms: i64,
    /// For each topic, whether its table shows that moment.
    pub in_step: BTreeMap<String, bool>,
    /// Whether the tables of the topics that are not listed show it.
    pub are_others_in_step: bool,
}

impl AppliedPosition {
    /// A position, with every topic of the sink.
    pub fn new(position: String, time_ms: i64, in_step: BTreeMap<String, bool>) -> Self {
        Self { position, time_ms, in_step, are_others_in_step: false }
    }

    /// Whether the table of a topic shows this moment.
    pub fn is_in_step(&self, topic: &str) -> bool {
        self.in_step.get(topic).copied().unwrap_or(self.are_others_in_step)
    }
}

/// A table that does not follow its source. A fault without a table and a topic stands for tables that are not named.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TableFault {
    /// What is wrong with it.
    pub condition: TableCondition,
    /// The table's qualified name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// The topic of its rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The cause and the remedy, for users.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

impl TableFault {
    /// The fault that `report` describes to users.
    pub fn new(condition: TableCondition, report: &Diagnostic) -> Self {
        Self { condition, table: report.table.clone(), topic: report.topic.clone(), reason: report.to_string() }
    }

    /// Whether it is about `table`, whose rows are in `topics`. A sink may know the table under another name, so the topic
    /// decides if there is one.
    pub fn concerns(&self, table: &str, topics: &[String]) -> bool {
        match &self.topic {
            Some(topic) => topics.contains(topic),
            None => self.table.as_deref() == Some(table),
        }
    }
}

/// Why a table does not follow its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum TableCondition {
    /// It has stopped at an error, while the other tables continue.
    Stopped,
    /// It waits for the user's decision.
    Held,
    /// It is selected, but the source cannot capture it.
    NotCaptured,
    /// The source may miss some of its changes.
    PartlyCaptured,
    /// The sink has discarded its reload, which would have deleted too many rows.
    ReloadDiscarded,
    /// Its copy is in doubt, and only a reload ends that.
    AwaitsReload,
    /// It lacks data, or has wrong data, for another reason.
    Damaged,
    /// A condition that a later version has added.
    #[serde(other)]
    Unknown,
}

impl TableCondition {
    /// Whether the table's copy differs from its source, and is not merely behind.
    pub fn is_damage(self) -> bool {
        matches!(self, Self::NotCaptured | Self::ReloadDiscarded | Self::AwaitsReload | Self::Damaged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_of_a_later_version_stays_readable() {
        let later = r#"{"activity":"compacting","faults":[{"condition":"frozen","topic":"t"}],"more":1}"#;

        let state: TaskState = serde_json::from_str(later).unwrap();

        assert_eq!(state.activity, Activity::Unknown);
        assert_eq!(state.faults[0].condition, TableCondition::Unknown);
        assert!(state.faults[0].concerns("any", &["t".to_owned()]));
    }
}
