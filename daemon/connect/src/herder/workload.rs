//! The connectors and tasks that this worker has to run. Pure; `rebalance` acts on a change.

use super::plan::{FORMAT_LEVEL, Plan};
use crate::store::{StatusKey, WriteLease, WriteMode};
use std::{collections::BTreeSet, sync::Arc};

/// The connectors and tasks that this worker must run.
#[derive(Clone, Debug, Default)]
pub enum Workload {
    /// Everything: there is no other worker.
    #[default]
    Alone,
    /// Nothing, until the worker has joined its group.
    Waiting,
    /// The tasks that the group's plan assigns to this worker.
    Member(Arc<Assignment>),
}

/// The group's plan, and this worker's identity in it.
#[derive(Clone, Debug, Default)]
pub struct Assignment {
    /// The group's generation.
    pub generation: i32,
    /// This worker's member id.
    pub member_id: String,
    /// Where all tasks run.
    pub plan: Plan,
    /// This worker's write lease. `None` while a formerly standalone node is joining the group and still runs its
    /// tasks.
    pub lease: Option<WriteLease>,
}

/// The tasks of one connector that run on this worker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Share {
    /// Every task, as on a worker that is alone.
    #[default]
    All,
    /// The tasks with these numbers.
    Only(BTreeSet<usize>),
}

impl Share {
    /// Whether the task with this number runs here.
    pub fn has_task(&self, number: usize) -> bool {
        match self {
            Self::All => true,
            Self::Only(numbers) => numbers.contains(&number),
        }
    }

    /// The connector's instance runs with task 0.
    pub fn has_instance(&self) -> bool {
        self.has_task(0)
    }
}

impl Workload {
    /// Whether there is no other worker.
    pub fn is_alone(&self) -> bool {
        matches!(self, Self::Alone)
    }

    /// The plan, while this worker is a member of a group.
    pub fn assignment(&self) -> Option<&Assignment> {
        match self {
            Self::Member(assignment) => Some(assignment),
            Self::Alone | Self::Waiting => None,
        }
    }

    /// Whether the group has the worker with this id.
    pub(super) fn has_worker(&self, worker_id: &str) -> bool {
        self.assignment().is_some_and(|own| own.plan.workers.iter().any(|worker| worker.worker_id == worker_id))
    }

    /// Whether the group has a worker of an earlier release, which plugins may ask.
    pub fn has_older_workers(&self) -> bool {
        self.assignment().is_some_and(|own| own.plan.format_level < FORMAT_LEVEL)
    }

    /// How this worker writes as the owner of tasks.
    pub(super) fn write_mode(&self) -> WriteMode {
        match self {
            Self::Alone => WriteMode::Plain,
            Self::Waiting => WriteMode::Missing,
            Self::Member(assignment) => assignment.lease.clone().map_or(WriteMode::Plain, WriteMode::Fenced),
        }
    }

    /// The tasks of a connector that run on this worker.
    pub fn share(&self, connector: &str) -> Share {
        if self.is_alone() {
            return Share::All;
        }
        let own = self.assignment().and_then(|own| own.plan.member(&own.member_id));
        let bounds = (connector.to_owned(), 0)..=(connector.to_owned(), usize::MAX);
        Share::Only(own.map(|own| own.tasks.range(bounds).map(|(_, number)| *number).collect()).unwrap_or_default())
    }

    /// Whether a status belongs to a connector or task that this worker runs.
    pub fn owns(&self, key: &StatusKey) -> bool {
        match key {
            StatusKey::Connector(name) => self.share(name).has_instance(),
            StatusKey::Task(name, number) => self.share(name).has_task(*number),
            StatusKey::Topic { .. } | StatusKey::Lost { .. } | StatusKey::Gap { .. } | StatusKey::Signal { .. } => {
                false
            }
        }
    }

    /// Whether this worker performs the cleanup for the whole group.
    pub fn is_first(&self) -> bool {
        let is_first =
            |own: &Assignment| own.plan.workers.first().is_some_and(|first| first.member_id == own.member_id);
        self.is_alone() || self.assignment().is_some_and(is_first)
    }
}
