//! Decides for a table whose server looks restored. Its copies are compared, and one that differs waits for a user, because
//! it may have the only good rows (invariant 15).
//!
//! The source records the suspicion as a change of the table: at its start, or when the audit finds a difference after a restart.

use crate::{
    assessment::{Assessment, KeyedSink, TableFacts, is_overdue},
    log_plan::LogPlan,
    schedule::{Cause, Check, Step},
};
use levada_table_sync::{
    FailedAttempt, Review, Revision,
    change::{Change, ChangeSubject, LogRepair},
};

impl TableFacts {
    /// The suspicion, until a user has had the rows sent again or has dismissed it.
    fn suspected_restore(&self) -> Option<&Change> {
        self.open().find(|change| change.subject == ChangeSubject::SuspectedRestore && change.revision > self.own.sent)
    }

    /// The sinks with keys whose copies have not been found equal since a suspicion.
    fn doubted_copies(&self, suspicion: &Change) -> Vec<&KeyedSink> {
        self.sinks.iter().filter(|sink| sink.review.settled < suspicion.revision).collect()
    }

    /// Whether a sink with keys may have the only good rows.
    pub(crate) fn has_doubted_copy(&self) -> bool {
        self.suspected_restore().is_some_and(|suspicion| !self.doubted_copies(suspicion).is_empty())
    }

    /// Reports a mirror's table that must get no rows, and returns whether it is one.
    pub(crate) fn report_restore(&self, Assessment { report, steps, .. }: &mut Assessment) -> bool {
        let Some(suspicion) = self.suspected_restore() else { return false };
        let doubted = self.doubted_copies(suspicion);

        // The usual comparison clears a lone suspicion. Any other change would have its rows sent first.
        let is_alone = self.open().all(|change| change.subject == ChangeSubject::SuspectedRestore);
        if doubted.is_empty() || (is_alone && !doubted.iter().any(|sink| has_differed(&sink.review, suspicion))) {
            return false;
        }

        for sink in doubted {
            let undecided = FailedAttempt::since(sink.review.undecided.as_ref(), suspicion.revision);
            let is_decided = has_differed(&sink.review, suspicion) || undecided.is_some_and(|last| last.is_final);

            let is_compared = sink.compares && !is_decided;
            if is_compared {
                steps.push(Step { is_alone: !sink.is_direct, ..self.comparison(&sink.name, self.record.revision) });
            }
            if !is_compared || undecided.is_some_and(is_overdue) {
                report.outdated_sinks.push(sink.name.clone());
            }
        }

        report.causes = vec![suspicion.text.clone()];
        report.is_automatic = report.outdated_sinks.is_empty();
        report.max_deletes = self.sinks.iter().filter_map(|sink| sink.review.max_deletes).max();
        true
    }

    fn comparison(&self, sink: &str, revision: Revision) -> Step {
        let check = Some(Check { sink: sink.to_owned(), repairs: false, has_lost_rows: false });
        Step { table: self.record.table.clone(), cause: Cause::Change(revision), check, is_alone: false }
    }

    /// The comparisons that can clear the suspicion in the table's change logs. They repair nothing, so they need no consent.
    pub(crate) fn plan_after_restore(&self) -> Option<LogPlan> {
        let suspicion = self.suspected_restore()?;
        let mut plan = LogPlan { repair: LogRepair::Compare, steps: Vec::new(), failures: Vec::new() };

        // An application's table cannot be compared.
        let sinks = self.logs.iter().filter(|log| log.application.is_none());
        let doubted: Vec<_> = sinks.filter(|log| self.corrected_in(log) < suspicion.revision).collect();
        for log in &doubted {
            let undecided = FailedAttempt::since(log.review.undecided.as_ref(), suspicion.revision);
            let can_compare = log.compares && !undecided.is_some_and(|last| last.is_final);
            if !can_compare || log.has_gap || has_differed(&log.review, suspicion) {
                return None;
            }

            let overdue = undecided.filter(|last| is_overdue(last));
            plan.failures
                .extend(overdue.map(|last| format!("sink {} could not be compared: {}", log.name, last.reason)));

            if log.is_writing {
                plan.steps.push(self.comparison(&log.name, suspicion.revision));
            }
        }
        (!doubted.is_empty()).then_some(plan)
    }
}

fn has_differed(review: &Review, suspicion: &Change) -> bool {
    review.differed >= suspicion.revision && review.settled < suspicion.revision
}
