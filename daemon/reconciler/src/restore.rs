//! Decides for a table whose server looks restored. Its copies are compared, and one that differs waits for a user, because
//! it may have the only good rows (invariant 15).
//!
//! The source records the suspicion as a change of the table: at its start, or when the audit finds a difference after a restart.
//! Until the worker withdraws it, the source reloads the table only for a user. `DoubtSignals` does the same for other doubts.

use crate::{
    assessment::{Assessment, KeyedSink, TableFacts, is_overdue},
    command::Command,
    log_plan::LogPlan,
    schedule::{Cause, Check, Step},
    turn::Turn,
};
use levada_table_sync::{
    FailedAttempt, RestoreSuspicion, Review, Revision, SuspicionKind, TableRecord,
    change::{Certainty, Change, ChangeSubject, LogRepair},
};
use std::time::Duration;

/// The signals of one step, which must fit the task's queue (invariant 9).
const MAX_SIGNALS: usize = 200;
/// A signal may be lost, so it is repeated at this interval until the table's history shows it.
const RESEND_INTERVAL: Duration = Duration::from_secs(10);

/// Tells a source which tables have extra rows that a user is asked about, and which have been found equal since a doubt.
#[derive(Default)]
pub(crate) struct DoubtSignals {
    sent: Vec<RestoreSuspicion>,
    sent_at: Duration,
}

impl DoubtSignals {
    /// `raised` has the [questions](TableFacts::unrecorded_question) of this step's survey.
    pub(crate) fn send(&mut self, turn: &mut Turn<'_>, raised: Vec<RestoreSuspicion>) {
        let pipeline = turn.pipeline;
        let source = &pipeline.source;
        if !source.connector.is_working || source.is_reconfiguring || source.gap.is_some() {
            return;
        }

        // A dismissal withdraws nothing, because the copies then keep their extra rows.
        let withdrawal = |record: &TableRecord| {
            let doubts = record.doubts();
            let is_due = doubts.is_open() && pipeline.own_review(record).settled >= doubts.last;
            is_due.then(|| RestoreSuspicion {
                kind: SuspicionKind::Withdrawn,
                table: record.table.clone(),
                revision: doubts.last,
            })
        };
        let due: Vec<_> =
            raised.into_iter().chain(pipeline.current().filter_map(withdrawal)).take(MAX_SIGNALS).collect();
        if due.is_empty() || (due == self.sent && turn.now < self.sent_at + RESEND_INTERVAL) {
            return;
        }

        for suspicion in &due {
            let id = suspicion.kind.signal_type().to_owned();
            turn.commands.push(Command::Signal { id, text: suspicion.signal_text() });
        }
        turn.commands.push(Command::DemandCommit);
        *self = Self { sent: due, sent_at: turn.now };
    }
}

impl TableFacts {
    /// Whether an open [doubt](levada_table_sync::Doubts) has followed the revision at which a copy was `corrected`. No
    /// migration explains the copy's extra rows then.
    pub(crate) fn is_doubted_since(&self, corrected: Revision) -> bool {
        let last = self.record.doubts().last.max(self.question().unwrap_or(0));
        last > corrected.max(self.own.settled).max(self.own.dismissed)
    }

    /// The last change whose repair has stopped at extra rows that no change explains, so that a user is asked about them.
    fn question(&self) -> Option<Revision> {
        let asked_at = |review: &Review| {
            FailedAttempt::since(review.failed.as_ref(), review.differed).and(review.max_deletes)?;

            let repaired =
                || self.open().filter(|change| review.settled < change.revision && change.revision <= review.differed);
            if repaired().any(|change| change.removes_rows) {
                return None;
            }
            repaired().map(|change| change.revision).max()
        };

        let reviews = self.sinks.iter().map(|sink| &sink.review).chain(self.logs.iter().map(|log| &log.review));
        reviews.filter_map(asked_at).max()
    }

    /// The signal for a question of which the source does not know yet. It would delete those rows in its next reload.
    pub(crate) fn unrecorded_question(&self) -> Option<RestoreSuspicion> {
        let revision = self.question().filter(|revision| *revision > self.record.doubts().last)?;
        Some(RestoreSuspicion { kind: SuspicionKind::ExtraRows, table: self.record.table.clone(), revision })
    }

    /// The revision of the suspicion, until a user has had the rows sent again or has dismissed it.
    fn suspected_restore(&self) -> Option<Revision> {
        let closed = self.own.settled.max(self.own.dismissed).max(self.own.sent);
        Some(self.record.doubts().restore).filter(|suspicion| *suspicion > closed)
    }

    /// The sinks with keys whose copies have not been found equal since a suspicion.
    fn doubted_copies(&self, suspicion: Revision) -> Vec<&KeyedSink> {
        self.sinks.iter().filter(|sink| sink.review.settled < suspicion).collect()
    }

    /// The names of the sinks that may have the only good rows.
    pub(crate) fn doubted_sinks(&self) -> Vec<&str> {
        let Some(suspicion) = self.suspected_restore() else { return Vec::new() };

        let logs = self.logs.iter().filter(|log| !self.is_mirror && self.corrected_in(log) < suspicion);
        let copies = self.doubted_copies(suspicion).into_iter().map(|sink| sink.name.as_str());
        copies.chain(logs.map(|log| log.name.as_str())).collect()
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
            let undecided = FailedAttempt::since(sink.review.undecided.as_ref(), suspicion);
            let is_decided = has_differed(&sink.review, suspicion) || undecided.is_some_and(|last| last.is_final);

            let is_compared = sink.compares && !is_decided;
            if is_compared {
                steps.push(Step { is_alone: !sink.is_direct, ..self.comparison(&sink.name, self.record.revision) });
            }
            if !is_compared || undecided.is_some_and(is_overdue) {
                report.outdated_sinks.push(sink.name.clone());
            }
        }

        report.causes = vec![Change::suspected_restore(Certainty::Possible).text];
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
        let doubted: Vec<_> = sinks.filter(|log| self.corrected_in(log) < suspicion).collect();
        for log in &doubted {
            let undecided = FailedAttempt::since(log.review.undecided.as_ref(), suspicion);
            let can_compare = log.compares && !undecided.is_some_and(|last| last.is_final);
            if !can_compare || log.has_gap || has_differed(&log.review, suspicion) {
                return None;
            }

            let overdue = undecided.filter(|last| is_overdue(last));
            plan.failures
                .extend(overdue.map(|last| format!("sink {} could not be compared: {}", log.name, last.reason)));

            if log.is_writing {
                plan.steps.push(self.comparison(&log.name, suspicion));
            }
        }
        (!doubted.is_empty()).then_some(plan)
    }
}

fn has_differed(review: &Review, suspicion: Revision) -> bool {
    review.differed >= suspicion && review.settled < suspicion
}
