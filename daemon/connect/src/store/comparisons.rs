//! The messages in the status topic with which a source's owner has a sink's owner run a comparison.

use super::note_map::record;
use levada_bus::WriteRecord;
use levada_reconciler::{CompareRequest, Compared};
use levada_table_sync::{Outcome, Verdict};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

pub(super) const COMPARISON: &str = "levada-comparison-";

/// One message about a comparison.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ComparisonMessage {
    /// A random number that identifies the comparison.
    pub id: u64,
    pub body: ComparisonBody,
}

/// A request, or one of its two responses.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ComparisonBody {
    Request { source: String, request: CompareRequest, is_cancelled: bool },
    Running,
    Finished(ComparisonResult),
}

impl ComparisonMessage {
    /// The message and its tombstone, so that only the workers that follow the topic now act on it.
    pub(crate) fn records(&self, sink: &str) -> Vec<WriteRecord> {
        [Some(self), None].map(|value| record(COMPARISON, sink, value)).into()
    }
}

/// The serialized form of [`Compared`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ComparisonResult {
    tables: Vec<TableResult>,
    counted: BTreeSet<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct TableResult {
    table: String,
    verdict: Verdict,
    reason: String,
    max_deletes: Option<u64>,
}

impl From<Compared> for ComparisonResult {
    fn from(Compared { outcomes, counted }: Compared) -> Self {
        let tables = outcomes.into_iter().map(|(table, Outcome { verdict, reason, max_deletes })| TableResult {
            table,
            verdict,
            reason,
            max_deletes,
        });
        Self { tables: tables.collect(), counted }
    }
}

impl From<ComparisonResult> for Compared {
    fn from(ComparisonResult { tables, counted }: ComparisonResult) -> Self {
        let outcomes = tables.into_iter().map(|TableResult { table, verdict, reason, max_deletes }| {
            (table, Outcome { verdict, reason, max_deletes })
        });
        Self { outcomes: outcomes.collect(), counted }
    }
}
