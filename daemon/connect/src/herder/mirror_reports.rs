//! Decides how the worker corrects a changed table of a source with `preset=mirror`, and when a user has to (ADR 17). Pure.
//!
//! The source first sends the rows again, and then each copy is repaired. Both results are stored as reviews, so the work
//! resumes after a restart.

use super::table_reports::{Assessment, ChangedTable, KeyedSink, Step, needed_deletes, notices, open_changes};
use crate::store::{Certainty, Review, TableChange, TableRecord, Undecided};

/// A repair that is still inconclusive this long after the change counts as failed. It is retried nevertheless.
const INCONCLUSIVE_TIMEOUT_MS: i64 = 3_600_000;
/// So does one that has been inconclusive for the same reason in this many further attempts, as after a revoked privilege.
const MAX_REPEATS: u32 = 2;

/// The changes for which the source holds the table. Neither a dismissal nor an equal copy lifts a hold.
pub(super) fn holds<'a>(record: &'a TableRecord, own: &Review) -> Vec<&'a TableChange> {
    record.changes.iter().filter(|change| change.needs_confirmation && change.at_ms > own.sent_ms).collect()
}

fn texts(changes: &[&TableChange]) -> Vec<String> {
    changes.iter().map(|change| change.text.clone()).collect()
}

fn since(attempt: Option<&Undecided>, changed_ms: i64) -> Option<&Undecided> {
    attempt.filter(|attempt| attempt.started_ms >= changed_ms)
}

/// Assesses a table for all sinks that keep it by key. `own` is the source's review.
pub(super) fn assess(record: &TableRecord, own: &Review, sinks: &[KeyedSink]) -> Assessment {
    let (open, held) = (open_changes(record, own), holds(record, own));
    let (mut report, mut assessment) = (notices(record, own), Assessment::default());
    let closed_ms = own.settled_ms.max(own.dismissed_at_ms);
    let has_differed = |change: &TableChange| {
        let differs =
            |review: &Review| change.at_ms > review.settled_ms && review.differed_ms > review.settled_ms.max(closed_ms);
        sinks.iter().any(|sink| differs(&sink.review))
    };
    let is_unsent = |change: &&TableChange| {
        !change.is_sparse
            && change.at_ms > own.sent_ms
            && (change.certainty != Certainty::Possible || has_differed(change))
    };
    if !held.is_empty() {
        (report.causes, report.needs_confirmation) = (texts(&held), true);
    } else if let Some(last_ms) = open.iter().map(|change| change.at_ms).max().filter(|_| !record.is_gone) {
        report.max_deletes = needed_deletes(record, own, sinks);
        let unsent: Vec<_> = open.iter().copied().filter(is_unsent).collect();
        if unsent.is_empty() {
            let is_settled = assess_copies(&open, own.sent_ms, sinks, &mut report, &mut assessment.steps);
            // Without a sink the changes stay open, so that one that is added later loses the deleted rows too.
            assessment.settled_ms = (is_settled && !sinks.is_empty()).then_some(last_ms);
        } else {
            assessment.steps.push(Step::Send);
            report.causes = texts(&unsent);
            let failed = since(own.failed.as_ref(), last_ms);
            report.remarks.push(failed.map_or("its rows are being sent again", |failed| &failed.reason).to_owned());
            report.is_automatic = failed.is_none();
            report.outdated_sinks.extend(sinks.iter().filter(|_| failed.is_some()).map(|sink| sink.name.clone()));
        }
    }
    assessment.report = (!report.causes.is_empty() || !report.notices.is_empty()).then_some(report);
    assessment
}

/// Adds what the copies need after the rows were sent. Returns whether they need nothing.
fn assess_copies(
    open: &[&TableChange],
    sent_ms: i64,
    sinks: &[KeyedSink],
    report: &mut ChangedTable,
    steps: &mut Vec<Step>,
) -> bool {
    let (mut is_settled, mut named_since_ms) = (true, i64::MAX);
    let is_repairable = |change: &TableChange| change.is_sparse || change.at_ms <= sent_ms;
    for (index, KeyedSink { name, is_direct, compares, review }) in sinks.iter().enumerate() {
        let pending = || open.iter().filter(|change| change.at_ms > review.settled_ms);
        let Some(last_ms) = pending().map(|change| change.at_ms).max() else { continue };
        let undecided = since(review.undecided.as_ref(), last_ms);
        let can_compare = *compares && !undecided.is_some_and(|undecided| undecided.is_final);
        let needs_repair = pending().any(|change| is_repairable(change));
        if !(can_compare || (needs_repair && *is_direct)) {
            continue;
        }
        is_settled = false;
        steps.extend(can_compare.then_some(if needs_repair { Step::Repair(index) } else { Step::Compare(index) }));
        if !needs_repair {
            continue;
        }
        named_since_ms = named_since_ms.min(review.settled_ms);
        let is_overdue = |attempt: &&Undecided| {
            attempt.is_final || attempt.repeats >= MAX_REPEATS || attempt.started_ms - last_ms > INCONCLUSIVE_TIMEOUT_MS
        };
        let failure = since(review.failed.as_ref(), last_ms).or(undecided.filter(is_overdue));
        let failure = failure.map(|failure| failure.reason.as_str());
        if let Some(reason) = failure.or((!compares).then_some("it has verify.table.changes=false")) {
            report.outdated_sinks.push(name.clone());
            report.remarks.push(format!("sink {name} could not be repaired automatically: {reason}"));
        } else {
            let attempt = undecided.map(|last| format!(" (the last attempt was inconclusive: {})", last.reason));
            report.remarks.push(format!("the copy in sink {name} is being repaired{}", attempt.unwrap_or_default()));
        }
    }
    let is_named = |change: &&&TableChange| change.at_ms > named_since_ms && is_repairable(change);
    report.causes = open.iter().filter(is_named).map(|change| change.text.clone()).collect();
    report.is_automatic = !report.causes.is_empty() && report.outdated_sinks.is_empty();
    is_settled
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        health::{Health, HealthState},
        herder::table_reports::report,
    };
    use Certainty::{Likely, Possible};

    fn record(certainty: Certainty, needs_confirmation: bool) -> TableRecord {
        let text = "it moved".to_owned();
        let change =
            TableChange { certainty, at_ms: 10, text, removes_rows: false, needs_confirmation, is_sparse: false };
        TableRecord { table: "public.a".to_owned(), changes: vec![change], ..TableRecord::default() }
    }

    fn sink(review: Review) -> [KeyedSink; 1] {
        [KeyedSink { name: "copy".to_owned(), is_direct: true, compares: true, review }]
    }

    fn attempt(started_ms: i64, is_final: bool) -> Undecided {
        Undecided { started_ms, is_final, reason: "no".to_owned(), repeats: 0 }
    }

    /// `D` for DEGRADED, `f` for a finding or `-` for nothing, and the steps. Only DEGRADED may name the command.
    fn outcome(record: &TableRecord, own: &Review, sinks: &[KeyedSink]) -> String {
        let assessment = assess(record, own, sinks);
        let mut health = Health { state: HealthState::Healthy, causes: Vec::new(), findings: Vec::new() };
        report("shop", assessment.report.as_slice(), &mut health);
        assert!(health.cause_messages().iter().all(|cause| cause.contains("`levada resync shop public.a`")));
        assert!(health.finding_messages().iter().all(|finding| !finding.contains("levada resync")));
        let shown = match health.state {
            HealthState::Degraded => "D",
            _ if health.findings.is_empty() => "-",
            _ => "f",
        };
        format!("{shown} {:?}{}", assessment.steps, if assessment.settled_ms.is_some() { " settled" } else { "" })
    }

    #[test]
    fn sends_the_rows_and_then_repairs_until_that_fails() {
        let (none, likely) = (Review::default, record(Likely, false));
        let sent = Review { sent_ms: 10, ..none() };
        assert_eq!(outcome(&likely, &none(), &sink(none())), "f [Send]");
        assert_eq!(outcome(&likely, &none(), &[]), "f [Send]");
        assert_eq!(outcome(&likely, &sent, &[]), "- []");
        assert_eq!(outcome(&likely, &Review { failed: Some(attempt(11, false)), ..none() }, &sink(none())), "D [Send]");
        for (review, expected) in [
            (none(), "f [Repair(0)]"),
            (Review { settled_ms: 11, ..none() }, "- [] settled"),
            (Review { undecided: Some(attempt(11, false)), ..none() }, "f [Repair(0)]"),
            (Review { undecided: Some(attempt(11 + INCONCLUSIVE_TIMEOUT_MS, false)), ..none() }, "D [Repair(0)]"),
            (Review { undecided: Some(Undecided { repeats: 2, ..attempt(11, false) }), ..none() }, "D [Repair(0)]"),
            (Review { undecided: Some(attempt(11, true)), ..none() }, "D []"),
            (Review { failed: Some(attempt(11, false)), ..none() }, "D [Repair(0)]"),
            (Review { failed: Some(attempt(9, false)), ..none() }, "f [Repair(0)]"),
        ] {
            assert_eq!(outcome(&likely, &sent, &sink(review.clone())), expected, "{review:?}");
        }
    }

    #[test]
    fn a_possible_change_is_sent_only_after_a_difference() {
        let (none, possible) = (Review::default, record(Possible, false));
        let differed = sink(Review { differed_ms: 11, ..none() });
        assert_eq!(outcome(&possible, &none(), &sink(none())), "- [Compare(0)]");
        assert_eq!(outcome(&possible, &none(), &differed), "f [Send]");
        assert_eq!(outcome(&possible, &Review { sent_ms: 10, ..none() }, &differed), "f [Repair(0)]");
    }

    #[test]
    fn a_sparse_change_is_repaired_without_sending_the_rows() {
        let (none, mut cascade) = (Review::default, record(Possible, false));
        cascade.changes[0].is_sparse = true;
        assert_eq!(outcome(&cascade, &none(), &sink(none())), "f [Repair(0)]");
        assert_eq!(outcome(&cascade, &none(), &sink(Review { differed_ms: 11, ..none() })), "f [Repair(0)]");
        assert_eq!(outcome(&cascade, &none(), &sink(Review { settled_ms: 11, ..none() })), "- [] settled");
    }

    #[test]
    fn only_a_resynchronization_lifts_a_hold() {
        let (none, held) = (Review::default, record(Likely, true));
        assert_eq!(outcome(&held, &none(), &[]), "D []");
        assert_eq!(
            outcome(&held, &Review { dismissed_ms: 10, ..none() }, &sink(Review { settled_ms: 11, ..none() })),
            "D []"
        );
        assert_eq!(outcome(&held, &Review { sent_ms: 10, ..none() }, &sink(none())), "f [Repair(0)]");
    }
}
