//! Renders the decision on a table as the reports that users read. Nothing here changes what the worker does.

use super::{
    changed_table::ChangedTable,
    diagnosis::{Condition, Diagnosis, SuspectedRestore, needs_only_repair},
    facts::{CopyFacts, Obstacle, TableFacts, is_overdue, last_revision},
    method::is_key_sufficient,
    needs_user::NeedsUser,
    planner::{Repair, request_deletes_any, why_not_repaired},
    stops::why_stopped,
};
use levada_connector_api::Diagnostic;
use levada_table_sync::{
    Revision,
    change::{Certainty, Change, ChangeSubject},
    kinds,
};
use std::fmt::Display;

/// A table and what has been decided on it.
pub(super) struct Wording<'a> {
    pub facts: &'a TableFacts,
    pub diagnosis: &'a Diagnosis<'a>,
    pub decision: &'a Result<Repair<'a>, NeedsUser>,
}

/// The lines about `notices` that need no action.
pub(super) fn news(table: &str, notices: &[&Change]) -> Vec<String> {
    notices.iter().map(|notice| format!("table {table}: {}", notice.text)).collect()
}

fn texts<'a>(changes: impl Iterator<Item = &'a Change>) -> Vec<String> {
    changes.map(|change| change.text.clone()).collect()
}

fn being_compared(copy: &CopyFacts) -> String {
    format!("the copy in sink {} is being compared", copy.name)
}

fn stranded(log: &CopyFacts) -> String {
    format!(
        "its capture ended before its repair, so the readers of sink {} keep the table as it was before its migration; a \
         dismissal publishes the later changes, beside rows that were not repaired",
        log.name
    )
}

fn not_compared(copy: &CopyFacts, reason: &str) -> String {
    format!("the copy in sink {} could not be compared: {reason}", copy.name)
}

fn not_repaired(copy: &CopyFacts, reason: impl Display) -> String {
    format!("sink {} could not be repaired automatically: {reason}", copy.name)
}

impl Wording<'_> {
    /// The source's report. The checks of the `waiting` sinks cannot run, because these have stopped the table.
    pub(super) fn table_report(&self, notices: &[&Change], waiting: &[&str]) -> ChangedTable {
        let facts = self.facts;

        // Only a resynchronization has a sink resume such a table.
        let is_stopped = facts.keyed().any(|copy| why_stopped(facts, self.decision, copy).is_some());

        let mut report = ChangedTable {
            table: facts.record.table.clone(),
            notices: texts(notices.iter().copied()),
            needs_resync: facts.keyed().any(|copy| copy.obstacle == Some(Obstacle::DiscardedResync)),
            is_repairable_by_key: !is_stopped && is_key_sufficient(facts),
            has_unsendable_row: facts
                .open()
                .any(|change| matches!(change.subject, ChangeSubject::Skipped | ChangeSubject::Unsendable)),
            has_filtered_rows: facts.open().any(|change| change.exposes_rows),
            withholding_sinks: self.logs().filter(|log| facts.is_withheld(log)).map(|log| log.name.clone()).collect(),
            ..ChangedTable::default()
        };

        if facts.source.replaces_copies {
            self.describe_mirror(&mut report);
        } else {
            report.max_deletes = self.needed_deletes();
            self.describe_logs(&mut report);
            self.describe_plain_copies(&mut report);
        }

        if !report.causes.is_empty() {
            for sink in &report.withholding_sinks {
                report.remarks.push(format!("the readers of sink {sink} keep the previous table"));
            }
            for copy in facts.keyed().filter(|copy| waiting.contains(&copy.name.as_str())) {
                report.remarks.push(format!("that waits until sink {} resumes the table", copy.name));
            }
        }

        report.notices.extend(facts.stranded_logs().map(stranded));

        report.causes_revision = self.revision_in_id(&report.causes);
        report.notices_revision = self.revision_in_id(&report.notices);
        report
    }

    /// The revision that distinguishes the changes with these texts from earlier ones that read the same.
    fn revision_in_id(&self, texts: &[String]) -> Option<Revision> {
        let changes = self.facts.record.changes.iter();
        last_revision(changes.filter(|change| change.has_own_id && texts.contains(&change.text)))
    }

    /// The limit on deletes that a resynchronization needs for all copies by key, unless its default is enough.
    fn needed_deletes(&self) -> Option<u64> {
        let facts = self.facts;
        if request_deletes_any(facts) {
            return None;
        }

        facts.keyed().filter(|copy| facts.differs(copy)).filter_map(|copy| copy.review.max_deletes).max()
    }

    fn describe_mirror(&self, report: &mut ChangedTable) {
        let facts = self.facts;

        if facts.is_stopped() {
            report.causes = texts(facts.record.holds(&facts.own));
            report.needs_confirmation = true;
        } else if let Some(restore) = &self.diagnosis.restore {
            self.describe_restore(restore, report);
        } else if !self.diagnosis.unsent.is_empty() {
            report.max_deletes = self.needed_deletes();
            self.describe_replacement(report);
        } else if !facts.record.is_gone {
            report.max_deletes = self.needed_deletes();
            self.describe_mirror_copies(report);
        }
    }

    fn describe_restore(&self, restore: &SuspectedRestore<'_>, report: &mut ChangedTable) {
        for copy in &restore.copies {
            if !restore.can_clear(copy) || copy.undecided_since(restore.revision).is_some_and(is_overdue) {
                report.outdated_sinks.push(copy.name.clone());
            }
        }

        report.causes = vec![Change::suspected_restore(Certainty::Possible).text];
        report.is_automatic = report.outdated_sinks.is_empty();
        report.max_deletes = self.facts.keyed().filter_map(|copy| copy.review.max_deletes).max();
    }

    fn describe_replacement(&self, report: &mut ChangedTable) {
        let facts = self.facts;
        report.causes = texts(self.diagnosis.unsent.iter().copied());

        let failure = match self.decision {
            Ok(_) => facts.failed_read(facts.open()).map(|attempt| attempt.reason.clone()),
            Err(reason) => Some(format!("its rows are not sent again automatically: {reason}")),
        };
        if let Some(failure) = failure {
            report.remarks.push(failure);
            report.outdated_sinks.extend(facts.keyed().map(|copy| copy.name.clone()));
        } else {
            report.remarks.push("its rows are being sent again".to_owned());
            report.is_automatic = true;
        }
    }

    fn describe_mirror_copies(&self, report: &mut ChangedTable) {
        let facts = self.facts;
        let mut named_since = Revision::MAX;
        let mut is_unproven = false;

        for (copy, condition) in &self.diagnosis.keyed {
            match (condition, facts.undecided(copy)) {
                (Condition::Outdated, _) => self.describe_mirror_repair(copy, report),
                (Condition::Doubted, _) if facts.missing_from(copy).any(|change| change.is_constant) => {
                    report.remarks.push(being_compared(copy));
                }
                (Condition::Incomparable, Some(attempt)) if copy.expects_proof() => {
                    report.remarks.push(not_compared(copy, &attempt.reason));
                    is_unproven = true;
                }
                _ => continue,
            }
            named_since = named_since.min(copy.review.settled);
        }

        let is_named = |change: &Change| is_unproven || change.is_constant || needs_only_repair(facts, change);
        report.causes = texts(facts.open().filter(|change| change.revision > named_since && is_named(change)));
        report.is_automatic = !report.causes.is_empty() && report.outdated_sinks.is_empty() && !is_unproven;
    }

    /// A repair that has failed is reported, although the worker repeats it.
    fn describe_mirror_repair(&self, copy: &CopyFacts, report: &mut ChangedTable) {
        let failure = self.facts.failed_repair(copy).map(|attempt| attempt.reason.clone());
        if let Some(reason) = why_not_repaired(self.decision, copy).map(NeedsUser::to_string).or(failure) {
            report.outdated_sinks.push(copy.name.clone());
            report.remarks.push(not_repaired(copy, reason));
            return;
        }

        let undecided = self.facts.undecided(copy);
        let attempt = undecided.map(|last| format!(" (the last attempt was inconclusive: {})", last.reason));
        report.remarks.push(format!("the copy in sink {} is being repaired{}", copy.name, attempt.unwrap_or_default()));
    }

    fn describe_plain_copies(&self, report: &mut ChangedTable) {
        let facts = self.facts;
        // A change that is merely possible is named only if a copy has differed, or its comparison has failed.
        let mut names_possible = false;
        let mut is_repairing = false;

        for (copy, condition) in &self.diagnosis.keyed {
            let has_only_possible = facts.missing_from(copy).all(|change| change.certainty == Certainty::Possible);

            match (condition, facts.undecided(copy)) {
                (Condition::Outdated, _) => {
                    is_repairing |= self.describe_plain_repair(copy, report);
                    names_possible |= has_only_possible;
                }
                (_, Some(attempt)) if copy.is_direct => {
                    report.remarks.push(not_compared(copy, &attempt.reason));
                    names_possible |= has_only_possible;
                }
                (Condition::Doubted, _) => report.remarks.push(being_compared(copy)),
                _ => {}
            }
        }

        if let Some(since) = facts.open_since() {
            let is_named = |change: &Change| names_possible || change.certainty != Certainty::Possible;
            report.causes = texts(facts.open().filter(|change| change.revision > since && is_named(change)));
        }
        if report.causes.is_empty() {
            report.remarks.clear();
        }
        report.is_automatic |= is_repairing && report.outdated_sinks.is_empty();
    }

    /// Returns whether the worker repairs the copy.
    fn describe_plain_repair(&self, copy: &CopyFacts, report: &mut ChangedTable) -> bool {
        use NeedsUser::{InheritedRows, KeepsRemovedRows, NotKeyed, Unexplained};

        let Some(reason) = why_not_repaired(self.decision, copy) else {
            report.remarks.push(format!("the copy in sink {} is being repaired", copy.name));
            return true;
        };

        // Without a preset, users expect to repair a copy themselves. A change log gives the reason in a note of its own.
        let is_expected = matches!(reason, Unexplained | NotKeyed | KeepsRemovedRows | InheritedRows);
        let is_stopped = why_stopped(self.facts, self.decision, copy).is_some();
        if is_stopped || (!is_expected && !self.facts.has_log()) {
            report.remarks.push(not_repaired(copy, reason));
        }
        if is_stopped && copy.obstacle == Some(Obstacle::Stopped) {
            report.remarks.push(format!("sink {} has stopped the table, whose records wait in the topic", copy.name));
        }

        report.outdated_sinks.push(copy.name.clone());
        false
    }

    /// The change logs that get reports.
    fn logs(&self) -> impl Iterator<Item = &CopyFacts> {
        let is_followed = self.facts.feeds_log() && !self.facts.record.is_gone;
        self.facts.logs().filter(move |_| is_followed)
    }

    /// Why the attempts to correct the logs have failed so far. `None` if the worker makes none.
    fn log_failures(&self) -> Option<Vec<String>> {
        let facts = self.facts;
        let mut failures = Vec::new();

        if let Some(restore) = &self.diagnosis.restore {
            for log in &restore.copies {
                let overdue = log.undecided_since(restore.revision).filter(|last| is_overdue(last));
                failures
                    .extend(overdue.map(|last| format!("sink {} could not be compared: {}", log.name, last.reason)));
            }
            return Some(failures);
        }

        let repair = self.decision.as_ref().ok()?;
        if self.diagnosis.outdated_logs.is_empty() {
            return None;
        }

        failures.extend(facts.failed_read(facts.unsent()).map(|attempt| attempt.reason.clone()));
        if let Repair::ByKey(logs) = repair {
            for (log, _) in logs {
                let overdue = facts.undecided(log).filter(|last| is_overdue(last));
                failures.extend(overdue.map(|last| not_repaired(log, &last.reason)));
            }
        }
        Some(failures)
    }

    fn describe_logs(&self, report: &mut ChangedTable) {
        let facts = self.facts;

        if let Some(failures) = self.log_failures() {
            report.is_automatic = failures.is_empty();
            report.remarks.extend(failures);
        }
        if report.is_automatic {
            return;
        }

        for log in self.logs() {
            // No comparison will clear a suspicion either, so it counts like any other change (invariant 11).
            let is_outdated = facts.last_missing(log).is_some();
            if is_outdated && log.is_direct && log.application.is_none() {
                report.outdated_sinks.push(log.name.clone());
                continue;
            }

            report.outdates_other_copy |= is_outdated;
            if last_revision(facts.unsent_for(log)) > Some(facts.corrected_in(log)) {
                report.remarks.push(match &log.application {
                    Some(application) => format!("application {application} has its earlier rows"),
                    None => format!("the data of sink {} may be out of date", log.name),
                });
            }
        }
    }

    /// What the health of each change log says about the table, with the name of its sink.
    pub(super) fn log_reports(&self) -> Vec<(String, Diagnostic)> {
        let facts = self.facts;
        let table = &facts.record.table;
        let is_automatic = self.log_failures().is_some_and(|failures| failures.is_empty());

        let mut reports = Vec::new();
        for log in self.logs() {
            if log.is_refilling || facts.awaits_marker(log) || (is_automatic && facts.needs_rows(log)) {
                reports.push((log.name.clone(), self.incomplete_log(log)));
            }

            // While comparisons can still clear a suspected restore, no user has to act.
            if let Err(reason) = self.decision
                && self.diagnosis.restore.is_none()
                && facts.needs_rows(log)
            {
                let effect = if facts.is_withheld(log) { "readers keep the previous table, because " } else { "" };
                let text = format!("{effect}table {table} is not resynchronized automatically: {reason}");
                let mut note = Diagnostic::note(text).with_kind(NeedsUser::KIND).with_table(table);
                note.remedies.extend(reason.remedy(table));

                // A gap names only its topic, which a renamed table's name does not show.
                if facts.record.named_topic.is_some() {
                    note = note.with_topic(&facts.record.topic);
                }
                reports.push((log.name.clone(), note));
            }
        }
        reports
    }

    fn incomplete_log(&self, log: &CopyFacts) -> Diagnostic {
        let record = &self.facts.record;

        let is_compared = self.diagnosis.restore.is_some() || matches!(self.decision, Ok(Repair::ByKey(_)));
        let state = if self.facts.awaits_marker(log) {
            "waits for the end of its repair"
        } else if is_compared && !log.is_refilling {
            "may be out of date until it is compared and its differences are written"
        } else {
            "is incomplete until its rows are written again"
        };

        let place = log.application.as_ref().map(|name| format!(" in application {name}")).unwrap_or_default();
        let effect = if self.facts.is_withheld(log) { "; readers keep the previous table until then" } else { "" };

        Diagnostic::degraded(format!("table {}{place} {state}, which needs no command{effect}", record.table))
            .with_kind(kinds::TABLE_INCOMPLETE)
            .with_topic(&record.topic)
            .with_table(&record.table)
    }
}
