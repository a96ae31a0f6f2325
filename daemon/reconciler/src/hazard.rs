//! What a resynchronization would do that only a person may accept (invariant 15). `levada repair` does none of it.

use crate::{assessment::TableFacts, pipeline::Pipeline};
use levada_table_sync::{
    StreamGap,
    change::{Change, ChangeSubject},
};
use serde::{Deserialize, Serialize};

/// Why a table's resynchronization needs a person's decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Hazard {
    /// It would accept the source's server.
    #[error("the server may be an older, a diverged or another one, so the targets may have the only good rows")]
    OtherServer,
    /// It would release a held table.
    #[error("the table is stopped, so its copies may have the only good rows")]
    Held,
    /// Its truncation would end an archive.
    #[error("queries would no longer return the archived rows of dropped partitions")]
    Archive,
    /// It would remove the rows that an earlier read has taken from the table's children.
    #[error("queries would no longer return the rows of the tables that inherit from it")]
    InheritedRows,
}

impl Hazard {
    /// The hazard of one table, if it has any.
    pub(crate) fn of(pipeline: &Pipeline, facts: &TableFacts) -> Option<Self> {
        let has_diverged = pipeline.source.gap == Some(StreamGap::Diverged) || !facts.doubted_sinks().is_empty();

        if has_diverged || has_unconfirmed_change(pipeline, facts) {
            Some(Self::OtherServer)
        } else if facts.record.holds(&facts.own).next().is_some() {
            Some(Self::Held)
        } else if facts.has_inherited_rows() {
            Some(Self::InheritedRows)
        } else if facts.record.has_archive && pipeline.source.connector.rows.truncates_before_snapshot {
            Some(Self::Archive)
        } else {
            None
        }
    }
}

/// A source that has resumed on another server leaves the repair of its other tables to a user.
fn has_unconfirmed_change(pipeline: &Pipeline, facts: &TableFacts) -> bool {
    let is_unconfirmed = |change: &Change| {
        let has_own_cause = matches!(change.subject, ChangeSubject::InheritedRows | ChangeSubject::Unsendable);
        change.log_repair.is_none() && !change.is_suspicion() && !has_own_cause
    };

    // Other sources mark no change as safe to repair, so the lack of that mark says nothing about their copies.
    let marks_changes = !facts.is_mirror && pipeline.source.connector.rows.truncates_before_snapshot;
    let is_in_copy = |change: &&Change| facts.sinks.iter().any(|sink| change.revision > sink.review.settled);

    facts.logs.iter().any(|log| facts.missing_from(log).any(is_unconfirmed))
        || (marks_changes && facts.unsent().filter(is_in_copy).any(is_unconfirmed))
}

/// Whether the limit on deletes protects a table's change logs, so that their truncation would circumvent it.
pub(crate) fn limits_logs(pipeline: &Pipeline, facts: &TableFacts) -> bool {
    let has_gap = pipeline.source.gap.is_some() || facts.unsent().any(|change| change.subject == ChangeSubject::Gap);
    let has_exceeded = facts.logs.iter().any(|log| facts.needs_rows(log) && log.review.max_deletes.is_some());

    has_gap || (has_exceeded && !facts.has_lost_rows())
}
