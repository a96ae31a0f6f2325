//! Decides whether a table is out of date in its change logs, and what they report. `log_plan` chooses the repair.

use crate::{
    assessment::{Assessment, TableFacts},
    log_plan::LogPlan,
};
use levada_connector_api::{Diagnostic, DiagnosticKind, Remedy};
use levada_table_sync::change::ChangeSubject;
use levada_table_sync::{
    Review, Revision,
    change::{Certainty, Change, LogRepair},
    kinds,
};

/// A sink that writes each change of a table.
#[derive(Clone, Debug, Default)]
pub struct ChangeLog {
    /// The connector that shows its reports. For an application, that is the source.
    pub name: String,
    /// Set if it stands for the table of this stream application.
    pub application: Option<String>,
    /// Whether it certainly receives the table's rows, wherever the source's transforms route them.
    pub is_direct: bool,
    /// Whether it receives a truncation and all rows after a gap in the source's stream.
    pub is_reloaded_after_gap: bool,
    /// Whether it would write the table's rows now. Otherwise they might expire before it does.
    pub is_writing: bool,
    /// Whether it allows automatic comparisons.
    pub compares: bool,
    /// Whether it lacks records of the table, and no rows have been requested since.
    pub has_gap: bool,
    /// Whether its target was empty before each such gap, so that it has no row that the table has lost.
    pub was_empty: bool,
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
    /// The finding that says why a table is not repaired automatically.
    pub const NEEDS_RESYNC: DiagnosticKind = kinds::NEEDS_RESYNC;
}

/// Why a user has to decide on a resynchronization.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManualReason {
    /// A sink is not known to be a change log.
    #[error("sink {0} would receive the rows, and is not known to write each change with preset=changes")]
    Sink(String),
    /// A change log does not allow it.
    #[error("sink {0} would receive the rows, and does not have resync.automatic=true")]
    ManualLog(String),
    /// An application reads the topic.
    #[error("consumer group {0} would receive the rows too")]
    ConsumerGroup(String),
    /// A stream application does not allow it.
    #[error(
        "application {name} would receive the rows, and {reason}; if that does no harm, start it with resync.automatic=true"
    )]
    Application {
        /// Its id.
        name: String,
        /// The reason that it has declared.
        reason: String,
    },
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
    /// The log has differed since its server looked restored, or cannot be compared.
    #[error("its server may be a restored one, so the target may have the only good rows")]
    SuspectedRestore,
    /// The repair would remove rows that are kept on purpose.
    #[error("its target keeps the rows of dropped partitions as an archive, and the repair would hide them")]
    Archive,
    /// The repair would remove the rows that an earlier read has taken from the table's children.
    #[error("its target may have rows of the tables that inherit from it, and the repair would remove them")]
    InheritedRows,
    /// After a gap in the stream, only a comparison can limit what is deleted. This is why there is none.
    #[error("changes are missing from the stream, and it cannot be compared: {0}")]
    Incomparable(String),
    /// A comparison has found more extra rows than a repair deletes by itself.
    #[error("sink {sink} has {rows} rows that the table lacks, and more than 1 % are not deleted without a reason")]
    TooManyDeletes {
        /// The sink.
        sink: String,
        /// Its extra rows.
        rows: u64,
    },
}

impl ManualReason {
    /// The command that allows automatic repairs, if one key prevents them.
    pub(crate) fn consent(&self) -> Option<Remedy> {
        let Self::ManualLog(sink) = self else { return None };

        let instruction = "If that sink can handle a truncation and all rows at any time, run";
        Some(Remedy::set(instruction, sink, &[(ChangeLog::AUTOMATIC_KEY, "true")]))
    }

    /// The command that allows the repair of `table`, or corrects it without a truncation, if there is one.
    fn remedy(&self, table: &str) -> Option<Remedy> {
        let Self::TooManyDeletes { sink, rows } = self else { return self.consent() };

        Some(repair_with_limit(sink, table, *rows))
    }
}

/// The repair of a table whose extra `rows` exceed the default limit on deletes (invariant 15).
pub fn repair_with_limit(sink: &str, table: &str, rows: u64) -> Remedy {
    let options = ["--table", table, "--repair", "--max-deletes", &rows.to_string()];
    Remedy::levada("If the source is the right database, run", "verify", &[sink], &options)
}

/// Changes that are missing from a log's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The source's stream had a gap, which concerns all tables.
    OfStream,
    /// One table has lost changes. The number distinguishes this loss from others.
    OfTable(i64),
}

/// Whether a change needs no truncation and has removed no row. Extra rows cannot be distinguished from archived ones.
pub(crate) fn spares_archive(change: &Change) -> bool {
    matches!(change.log_repair, Some(LogRepair::Overwrite | LogRepair::Compare))
        && !change.removes_rows
        && !matches!(change.subject, ChangeSubject::Gap | ChangeSubject::Refiltered | ChangeSubject::Restricted)
}

impl TableFacts {
    /// The reported changes since the source last sent all rows.
    pub(crate) fn unsent(&self) -> impl Iterator<Item = &Change> {
        self.open().filter(|change| change.revision > self.own.sent && change.certainty != Certainty::Possible)
    }

    /// The revision up to which the logs need no report: the rows were sent again, or each log has them.
    pub(crate) fn settled_in_logs(&self) -> Revision {
        let corrected = self.logs.iter().map(|log| self.corrected_in(log)).min();
        corrected.map_or(self.own.sent, |corrected| corrected.max(self.own.sent))
    }

    /// The revision up to which a log has the table's current rows, because it was found equal or has been reloaded.
    pub(crate) fn corrected_in(&self, log: &ChangeLog) -> Revision {
        // A verification of an archive ignores extra rows, so it proves nothing about their removal.
        let unproven = self.unsent().filter(|change| self.record.has_archive && !spares_archive(change));
        let verified = unproven.map(|change| change.revision - 1).fold(log.review.settled, Revision::min);

        let reloads = self.open().filter(|change| log.is_reloaded_after_gap && change.subject == ChangeSubject::Gap);
        reloads.map(|change| change.revision).fold(verified, Revision::max)
    }

    /// The changes that a log may lack.
    pub(crate) fn missing_from(&self, log: &ChangeLog) -> impl Iterator<Item = &Change> {
        let corrected = self.corrected_in(log);

        // Another read would be no more exact.
        self.unsent().filter(move |change| change.revision > corrected && change.subject != ChangeSubject::InexactRead)
    }

    /// The revision up to which the rows alone correct all logs.
    pub(crate) fn overwritten_revision(&self) -> Revision {
        let missing = self.logs.iter().flat_map(|log| self.missing_from(log));
        let remaining = missing.filter(|change| change.log_repair != Some(LogRepair::Overwrite));
        remaining.map(|change| change.revision - 1).fold(self.record.revision, Revision::min)
    }

    /// What the source's stream has missed up to `revision`, since it last sent all rows. No repair restores that history.
    pub(crate) fn losses(&self, revision: Revision) -> impl Iterator<Item = Loss> + use<> {
        let last = |subject: ChangeSubject| {
            let revisions = self.unsent().filter(|change| change.subject == subject).map(|change| change.revision);
            revisions.filter(|own| *own <= revision).max()
        };
        last(ChangeSubject::Gap)
            .map(|_| Loss::OfStream)
            .into_iter()
            .chain(last(ChangeSubject::Skipped).max(last(ChangeSubject::Restricted)).map(Loss::OfTable))
    }

    /// What the table has missed while it was unpublished. The source reloads it, so there is no repair to wait for.
    fn unpublished_loss(&self) -> Option<Loss> {
        let notice = self.record.notices(&self.own).find(|notice| notice.subject == ChangeSubject::Unpublished)?;
        (notice.revision > self.own.settled).then_some(Loss::OfTable(notice.revision))
    }

    /// Whether one of the source's `dismissals` covers the loss. Earlier releases reported it there, and not in the sinks.
    pub(crate) fn is_loss_dismissed(&self, dismissals: &[String]) -> bool {
        if self.unsent().any(|change| change.has_own_id) {
            return false;
        }

        let causes: Vec<_> = self.unsent().map(|change| change.text.as_str()).collect();
        let report = Diagnostic::note("").with_kind(kinds::TABLE_CHANGED).with_table(&self.record.table);
        dismissals.contains(&report.with_occurrence(causes.join("; ")).id())
    }

    /// Whether a log may differ from the table even after it has committed the topic.
    pub(crate) fn is_incomplete(&self, log: &ChangeLog) -> bool {
        log.is_refilling || self.needs_rows(log)
    }

    pub(crate) fn needs_rows(&self, log: &ChangeLog) -> bool {
        log.has_gap || self.missing_from(log).next().is_some()
    }

    /// Adds the reports of the logs, and the steps that repair them.
    pub(crate) fn assess_logs(&self, Assessment { report, steps, log_reports, lost_history, .. }: &mut Assessment) {
        let table = &self.record.table;
        let plan = self.plan_after_restore().map_or_else(|| LogPlan::of(self), Ok);

        if let Ok(plan) = &plan {
            report.is_automatic = plan.failures.is_empty();
            report.remarks.extend(plan.failures.iter().cloned());
            steps.extend(plan.steps.iter().cloned());
        }

        let is_compared = plan.as_ref().is_ok_and(|plan| plan.repair == LogRepair::Compare);
        for log in &self.logs {
            // The report of the change ends once the current rows are right, so the loss needs one of its own.
            let losses = self.losses(self.corrected_in(log)).chain(self.unpublished_loss());
            if log.application.is_none() {
                lost_history.extend(losses.map(|loss| (log.name.clone(), loss)));
            }

            let mut add = |found: Diagnostic| log_reports.push((log.name.clone(), found.with_table(table)));
            if log.is_refilling || (report.is_automatic && self.needs_rows(log)) {
                let state = if is_compared && !log.is_refilling {
                    "may be out of date until it is compared and its differences are written"
                } else {
                    "is incomplete until its rows are written again"
                };
                let place = log.application.as_ref().map(|name| format!(" in application {name}")).unwrap_or_default();
                let text = format!("table {table}{place} {state}, which needs no command");
                add(Diagnostic::degraded(text).with_kind(kinds::TABLE_INCOMPLETE).with_topic(&self.record.topic));
            }
            if let Err(reason) = &plan
                && self.needs_rows(log)
            {
                let text = format!("table {table} is not resynchronized automatically: {reason}");
                let mut finding = Diagnostic::note(text).with_kind(ChangeLog::NEEDS_RESYNC);
                finding.remedies.extend(reason.remedy(table));
                add(finding);
            }
            if report.is_automatic {
                continue;
            }

            let is_corrected = self.unsent().all(|change| change.revision <= self.corrected_in(log));

            // No comparison will clear a suspicion either, so it counts like any other change (invariant 11).
            let is_outdated = self.missing_from(log).next().is_some();
            if is_outdated && log.is_direct && log.application.is_none() {
                report.outdated_sinks.push(log.name.clone());
                continue;
            }

            report.outdates_other_copy |= is_outdated;
            if !is_corrected {
                report.remarks.push(match &log.application {
                    Some(application) => format!("application {application} has its earlier rows"),
                    None => format!("the data of sink {} may be out of date", log.name),
                });
            }
        }
    }
}
