//! The runs of an audit as the reconciler follows them, and the request for each.

use crate::pipeline::Pipeline;
use levada_status::{
    audit::{AuditOrder, AuditTask, Budget, ListedTable, Pass, RowsFinding},
    repairs::{CompareRequest, Ticket},
};
use std::{collections::BTreeMap, time::Duration};

/// A range of one copy.
#[derive(Clone)]
pub(super) struct Range {
    pub sink: String,
    pub table: String,
    pub pass: Pass,
}

/// What one run does.
#[derive(Clone)]
pub(super) enum Work {
    Files { sink: String, tables: BTreeMap<String, ListedTable> },
    Rows(Range),
    Confirmation { range: Range, repairs: bool, max_writes: u64, max_deletes: Option<u64> },
}

impl Work {
    pub(super) fn sink(&self) -> &str {
        match self {
            Self::Files { sink, .. } => sink,
            Self::Rows(range) | Self::Confirmation { range, .. } => &range.sink,
        }
    }
}

/// A difference that one run has found.
pub(super) struct Suspicion {
    pub range: Range,
    pub found: RowsFinding,
    pub found_at: Duration,
}

pub(super) fn request(pipeline: &Pipeline, ticket: Ticket, work: &Work, budget: Budget) -> CompareRequest {
    let rows = |range: &Range, is_confirmation, max_writes| {
        (vec![range.table.clone()], AuditTask::Rows { start: range.pass.cursor, is_confirmation, max_writes })
    };
    let (tables, task) = match work {
        Work::Files { tables, .. } => (Vec::new(), AuditTask::Files(tables.clone())),
        Work::Rows(range) => rows(range, false, 0),
        Work::Confirmation { range, max_writes, .. } => rows(range, true, *max_writes),
    };
    let (repairs, max_deletes) = match work {
        Work::Confirmation { repairs, max_deletes, .. } => (*repairs, *max_deletes),
        Work::Files { .. } | Work::Rows(_) => (false, None),
    };

    CompareRequest {
        ticket,
        sink: work.sink().to_owned(),
        names_source: pipeline.sink(work.sink()).is_some_and(|sink| !pipeline.feeds(sink)),
        tables,
        repairs,
        max_deletes,
        is_requested: false,
        unaffected: BTreeMap::new(),
        audit: Some(AuditOrder { budget, task }),
    }
}
