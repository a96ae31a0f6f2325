//! Decides whether a table is out of date in its change logs, and whether the worker repairs that by itself.
//!
//! Only sending the rows again corrects a log. They reach every consumer of the topic, so all have to allow that
//! (invariant 15).

use super::{
    assessment::{Assessment, TableFacts},
    review::{FailedAttempt, Review},
    schedule::{Cause, Step},
};
use crate::{
    change::{Certainty, Change, INEXACT_READ, LogRepair, Revision, SKIPPED},
    history::{GAP, MAX_CHANGES},
    kinds,
};
use levada_connector_api::{Diagnostic, DiagnosticKind};

/// A sink that writes each change of a table.
#[derive(Clone, Debug, Default)]
pub struct ChangeLog {
    /// The connector.
    pub name: String,
    /// Whether it certainly receives the table's rows, wherever the source's transforms route them.
    pub is_direct: bool,
    /// Whether it receives a truncation and all rows after a gap in the source's stream.
    pub is_reloaded_after_gap: bool,
    /// Whether it would write the table's rows now. Otherwise they might expire before it does.
    pub is_writing: bool,
    /// Whether it lacks records of the table, and no rows have been requested since.
    pub has_gap: bool,
    /// Whether rows are on their way to it.
    pub is_refilling: bool,
    /// What verifications of its files have found.
    pub review: Review,
    /// Set if the worker must not have the rows sent.
    pub manual_reason: Option<ManualReason>,
}

impl ChangeLog {
    /// The key with which a sink allows the worker to have rows sent again.
    pub const AUTOMATIC_KEY: &str = "resync.automatic";
    /// The report of a table that is being repaired. Its rows are late, and nobody has to act.
    pub const TABLE_INCOMPLETE: DiagnosticKind = kinds::TABLE_INCOMPLETE;
    /// The finding that says why one is not.
    pub const NEEDS_RESYNC: DiagnosticKind = kinds::NEEDS_RESYNC;
}

/// Why a user has to decide on a resynchronization.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManualReason {
    /// A sink does not allow it.
    #[error("sink {0} would receive the rows, and lacks preset=changes or resync.automatic=true")]
    Sink(String),
    /// An application reads the topic.
    #[error("consumer group {0} would receive the rows too")]
    ConsumerGroup(String),
    /// An application may read the topic.
    #[error("the consumer groups of its topic could not be listed")]
    UnknownConsumers,
    /// A truncation could remove the rows of other tables.
    #[error("the source's transforms may route other tables to its topic")]
    Routed,
    /// The rows would not correct the log, for this reason.
    #[error("{0}")]
    Ineffective(String),
    /// The log may have the only good data.
    #[error("its report is from an earlier release or configuration, or the database may be another one")]
    Unconfirmed,
}

impl TableFacts {
    /// The reported changes since the source last sent all rows.
    pub(super) fn unsent(&self) -> impl Iterator<Item = &Change> {
        self.open().filter(|change| change.revision > self.own.sent && change.certainty != Certainty::Possible)
    }

    /// The revision up to which the logs need no report: the rows were sent again, or each log has them.
    pub(super) fn settled_in_logs(&self) -> Revision {
        let corrected = self.logs.iter().map(|log| self.corrected_in(log)).min();
        corrected.map_or(self.own.sent, |corrected| corrected.max(self.own.sent))
    }

    /// The revision up to which a log has the table's current rows, because it was found equal or has been reloaded.
    fn corrected_in(&self, log: &ChangeLog) -> Revision {
        let reloads = self.open().filter(|change| log.is_reloaded_after_gap && change.subject == GAP);
        reloads.map(|change| change.revision).fold(log.review.settled, Revision::max)
    }

    /// The changes that a log may lack.
    fn missing_from(&self, log: &ChangeLog) -> impl Iterator<Item = &Change> {
        let corrected = self.corrected_in(log);

        // Another read would be no more exact.
        self.unsent().filter(move |change| change.revision > corrected && change.subject != INEXACT_READ)
    }

    /// The revisions at which the source's stream has missed changes since it last sent all rows.
    fn losses(&self) -> impl Iterator<Item = Revision> {
        self.unsent().filter(|change| [GAP, SKIPPED].contains(&change.subject.as_str())).map(|change| change.revision)
    }

    /// The last of those revisions. No repair restores the history of the missed changes.
    pub(super) fn lost_history(&self) -> Option<Revision> {
        self.losses().max()
    }

    /// Whether one of the source's `dismissals` covers the loss. Earlier releases reported it there, and not in the sinks.
    pub(super) fn is_loss_dismissed(&self, dismissals: &[String]) -> bool {
        if self.unsent().any(|change| change.has_own_id) {
            return false;
        }

        let causes: Vec<_> = self.unsent().map(|change| change.text.as_str()).collect();
        let report = Diagnostic::note("").with_kind(kinds::TABLE_CHANGED).with_table(&self.record.table);
        dismissals.contains(&report.with_occurrence(causes.join("; ")).id())
    }

    /// Whether a log may differ from the table even after it has committed the topic.
    pub(super) fn is_incomplete(&self, log: &ChangeLog) -> bool {
        log.is_refilling || self.needs_rows(log)
    }

    fn needs_rows(&self, log: &ChangeLog) -> bool {
        log.has_gap || self.missing_from(log).next().is_some()
    }

    fn manual_reason(&self) -> Option<ManualReason> {
        if let Some(reason) = self.logs.iter().find_map(|log| log.manual_reason.clone()) {
            return Some(reason);
        }

        // An unconfirmed suspicion causes no repair, but does not prevent one either.
        let missing = || self.logs.iter().flat_map(|log| self.missing_from(log));
        let has_cause = self.logs.iter().any(|log| log.has_gap) || missing().any(|change| change.log_repair.is_some());
        let is_held = missing().any(|change| change.log_repair.is_none() && !change.is_suspicion());
        (is_held || !has_cause).then_some(ManualReason::Unconfirmed)
    }

    /// The failure of the last attempt to send the rows for the open changes.
    fn failed_read(&self) -> Option<&FailedAttempt> {
        FailedAttempt::since(self.own.failed.as_ref(), self.unsent().map(|change| change.revision).max()?)
    }

    fn log_repair(&self) -> LogRepair {
        // A full history drops its oldest changes, and one of those may be open too.
        let changes = &self.record.changes;
        let is_sent = |change: &Change| change.certainty == Certainty::Likely && change.revision <= self.own.sent;
        let may_lack_changes = changes.len() >= MAX_CHANGES && !changes.iter().any(is_sent);

        if may_lack_changes || self.failed_read().is_some() || self.logs.iter().any(|log| log.has_gap) {
            return LogRepair::Reload;
        }
        self.unsent().map(|change| change.log_repair.unwrap_or(LogRepair::Reload)).max().unwrap_or(LogRepair::Reload)
    }

    /// Adds the reports of the logs, and the step that repairs them.
    pub(super) fn assess_logs(&self, Assessment { report, steps, log_reports, lost_history, .. }: &mut Assessment) {
        let table = &self.record.table;
        let manual_reason = self.manual_reason();

        if manual_reason.is_none() {
            let failure = self.failed_read();
            report.is_automatic = failure.is_none();
            report.remarks.extend(failure.map(|failure| failure.reason.clone()));

            if self.logs.iter().any(|log| log.is_writing && self.needs_rows(log)) {
                let cause = Cause::Log(self.log_repair());
                steps.push(Step { table: table.clone(), cause, check: None, is_alone: false });
            }
        }

        for log in &self.logs {
            // The report of the change ends once the current rows are right, so the loss needs one of its own.
            let loss = self.losses().filter(|revision| *revision <= self.corrected_in(log)).max();
            lost_history.extend(loss.map(|revision| (log.name.clone(), revision)));

            let mut add = |found: Diagnostic| log_reports.push((log.name.clone(), found.with_table(table)));
            if log.is_refilling || (report.is_automatic && self.needs_rows(log)) {
                let text =
                    format!("table {table} is incomplete until its rows are written again, which needs no command");
                add(Diagnostic::degraded(text).with_kind(ChangeLog::TABLE_INCOMPLETE).with_topic(&self.record.topic));
            }
            if let Some(reason) = &manual_reason
                && self.needs_rows(log)
            {
                let text = format!("table {table} is not resynchronized automatically: {reason}");
                add(Diagnostic::note(text).with_kind(ChangeLog::NEEDS_RESYNC));
            }
            if report.is_automatic {
                continue;
            }

            let is_corrected = self.unsent().all(|change| change.revision <= self.corrected_in(log));

            // As for a copy that cannot be compared, a likely change counts (invariant 11).
            if log.is_direct && self.missing_from(log).any(|change| !change.is_suspicion()) {
                report.outdated_sinks.push(log.name.clone());
            } else if !is_corrected {
                report.remarks.push(format!("the data of sink {} may be out of date", log.name));
            }
        }
    }
}
