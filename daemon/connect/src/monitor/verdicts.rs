//! The last verification of a sink: how a run updates it, and what it means for the sink's health. Pure.

use crate::{
    health::{CauseKind, Health},
    kinds::{NOT_VERIFIED, TARGET_DIFFERS},
    store::LastVerification,
};
use levada_connector_api::{Diagnostic, Fix, Remedy, Severity};
use levada_verify::{Report, State, TableReport, Verdict};

/// The tables that a message names.
const NAMED_TABLES: usize = 5;

/// The result after a run. Only a comparison that finds a table equal clears its difference.
pub(super) fn updated(before: Option<LastVerification>, report: &Report, is_partial: bool) -> LastVerification {
    let LastVerification { mut tables, mut sources, .. } = before.unwrap_or_default();
    let is_listed = |name: &String| report.reason.is_some() || report.tables.iter().any(|table| table.table == *name);
    tables.retain(|name, verdict| is_partial || (*verdict == Verdict::Different && is_listed(name)));
    sources.retain(|name, _| tables.contains_key(name));
    let (finished_ms, verdict) = (report.finished_ms.unwrap_or_default(), report.verdict.unwrap_or_default());
    let mut last = LastVerification { finished_ms, verdict, reason: report.reason.clone(), tables, sources };
    report.tables.iter().for_each(|table| last.record(table));
    last
}

/// A stored result as a report without counts and rows.
pub(super) fn as_report(sink: &str, last: LastVerification) -> Report {
    let table = |(table, verdict)| TableReport { table, verdict, ..TableReport::default() };
    Report {
        connector: sink.to_owned(),
        state: State::Finished,
        verdict: Some(last.tables.values().copied().fold(last.verdict, Verdict::max)),
        reason: last.reason,
        finished_ms: Some(last.finished_ms),
        tables: last.tables.into_iter().map(table).collect(),
        ..Report::default()
    }
}

/// Adds a sink's last verification to its health (invariant 11).
pub(super) fn report(sink: &str, last: &LastVerification, is_change_log: bool, health: &mut Health) {
    let names = |verdict: Verdict| {
        let all: Vec<_> =
            last.tables.iter().filter(|(_, own)| **own == verdict).map(|(name, _)| name.as_str()).collect();
        let more =
            if all.len() > NAMED_TABLES { format!(" and {} more", all.len() - NAMED_TABLES) } else { String::new() };
        (!all.is_empty()).then(|| all[..all.len().min(NAMED_TABLES)].join(", ") + &more)
    };
    let verify = |instruction| Remedy::levada(instruction, "verify", &[sink], &[]);
    let about = |verdict, mut report: Diagnostic| {
        let mut tables = last.tables.iter().filter(|(_, own)| **own == verdict).map(|(name, _)| name.clone());
        report.table = tables.next().filter(|_| tables.next().is_none());
        report
    };
    if let Some(tables) = names(Verdict::Different) {
        let text = format!("the last verification found that the target differs from its source in {tables}");
        let report = about(Verdict::Different, Diagnostic::degraded(text).with_kind(TARGET_DIFFERS))
            .with_remedy(verify("to list the rows, run"))
            .with_remedy(Remedy::fix("To correct them, run", Fix::repair(sink, None)));
        if is_change_log {
            // Users may move or delete complete files, so this shows no fault of the sink.
            let mut report = report.with_severity(Severity::Note);
            report.message.push_str(", where files may have been removed");
            health.findings.push(report);
        } else {
            health.degrade(CauseKind::TargetDiffers.of(report));
        }
    }
    let note = |text: String| Diagnostic::note(text).with_kind(NOT_VERIFIED);
    for verdict in [Verdict::Inconclusive, Verdict::NotVerifiable] {
        let report =
            names(verdict).map(|tables| note(format!("{} in the last verification: {tables}", verdict.name())));
        health.findings.extend(report.map(|report| about(verdict, report).with_remedy(verify("for the reason, run"))));
    }
    health
        .findings
        .extend(last.reason.iter().map(|reason| note(format!("the last verification compared no table: {reason}"))));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_stays_if_the_comparison_after_its_repair_is_inconclusive() {
        let found = [(levada_verify::Difference::Missing, 1)].into();
        let repair = Some(levada_verify::RepairReport { found, ..Default::default() });
        let tables = vec![TableReport { source_tables: vec!["s.a".to_owned()], repair, ..TableReport::default() }];
        assert!(updated(None, &Report { tables, ..Report::default() }, false).differs("s.a"));
    }

    #[test]
    fn only_an_equal_result_clears_a_difference() {
        let run = |before, table: &str, verdict, is_partial| {
            let tables = vec![TableReport { table: table.to_owned(), verdict, ..TableReport::default() }];
            Some(updated(before, &Report { tables, ..Report::default() }, is_partial))
        };
        let last = run(None, "a", Verdict::Different, false);
        let last = run(run(last, "a", Verdict::Inconclusive, false), "b", Verdict::Equal, true);
        assert_eq!(last.clone().unwrap().tables["a"], Verdict::Different);
        assert_eq!(run(last, "a", Verdict::Equal, false).unwrap().tables, [("a".to_owned(), Verdict::Equal)].into());
    }
}
