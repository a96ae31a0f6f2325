//! The plan, the progress and the result of `levada repair`.

use super::explanations::{Explanation, Step};
use levada_verify::State;
use serde::{Deserialize, Serialize};

/// The body of `POST /v1/pipelines/{pipeline}/repair`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RepairRequest {
    /// Whether only the plan is returned.
    pub dry_run: bool,
    /// The most rows that may be deleted from one copy, in place of the default limit.
    pub max_deletes: Option<u64>,
    /// The items of the plan that a user has seen. Nothing else runs. `None` confirms whatever is planned.
    pub confirmed: Option<Vec<RepairItem>>,
}

/// A repair of a pipeline.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PipelineRepair {
    /// Its id, which is empty for a dry run.
    pub id: String,
    /// Whether it has ended.
    pub state: State,
    /// What it is doing.
    pub phase: String,
    /// Why it ended early.
    pub reason: Option<String>,
    /// What it has done.
    pub results: Vec<RepairResult>,
    /// What is still to do.
    pub plan: RepairPlan,
}

/// What a repair would do about the present problems of a pipeline.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RepairPlan {
    /// Its operations, in their order.
    pub items: Vec<RepairItem>,
    /// The same in words.
    pub lines: Vec<String>,
    /// The problems that the worker is correcting by itself, and the connectors that are starting.
    pub awaited: Vec<Explanation>,
    /// The problems that need a person.
    pub manual: Vec<ManualProblem>,
    /// The `levada repair` commands that would correct something.
    pub advice: Vec<Step>,
    /// The limit on deletes with which a repair would correct more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub needed_max_deletes: Option<u64>,
    /// The health of each connector, beginning with the source.
    pub connectors: Vec<RepairedConnector>,
}

/// One operation on one table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RepairItem {
    /// The operation.
    pub action: RepairAction,
    /// The source of a resynchronization, and otherwise the sink.
    pub connector: String,
    /// The table, or the topic for which a sink restarts. `None` stands for all tables of a sink.
    pub table: Option<String>,
    /// What happens in the targets.
    pub effects: Vec<RepairEffect>,
}

/// The operations of a repair, in the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RepairAction {
    /// A sink restarts, and so retries a stopped table. The other operations would wait for that table.
    Restart,
    /// A resynchronization. It may make a repair by key unnecessary.
    Resync,
    /// A repair by key.
    RepairByKey,
}

/// What an operation does to one sink's copy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RepairEffect {
    /// The sink.
    pub sink: String,
    /// What happens there.
    pub kind: RepairEffectKind,
}

/// The kinds of [`RepairEffect`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RepairEffectKind {
    /// The copy is empty until the rows arrive.
    Empties,
    /// The rows that the source lacks are deleted, within the limit.
    Deletes,
    /// All of those are deleted, because a migration explains them.
    DeletesAny,
    /// The sink does not keep rows by key, so it gets each row once more.
    Appends,
}

/// A problem that a repair does not end.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ManualProblem {
    /// The problem, with the commands for a person.
    pub problem: Explanation,
    /// Why a repair does not run those commands, unless the problem itself says that.
    pub reasons: Vec<String>,
    /// Whether this repair has run a fix for it.
    pub is_tried: bool,
}

/// A connector in a [`RepairPlan`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RepairedConnector {
    /// Its name.
    pub name: String,
    /// Its health.
    pub health: String,
}

/// The outcome of one operation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RepairResult {
    /// The operation, in words.
    pub operation: String,
    /// What has gone wrong. It is empty after a success.
    pub failures: Vec<String>,
}
