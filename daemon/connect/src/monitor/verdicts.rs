//! The last verification of a sink: how a run updates it, and what it means for the sink's health. Pure.

use crate::{
    health::{CauseKind, Health},
    kinds::{NOT_VERIFIED, TARGET_DIFFERS, TARGET_UNREADABLE},
    store::{Flaw, LastVerification},
};
use levada_connector_api::{Diagnostic, Fix, Remedy, Severity};
use levada_table_sync::resync_remedy;
use levada_verify::{Report, State, TableReport, Verdict};

/// The tables that a message names.
const NAMED_TABLES: usize = 5;

/// The result after a run. Only a comparison that finds a table equal clears its difference.
pub(super) fn updated(before: Option<LastVerification>, report: &Report, is_partial: bool) -> LastVerification {
    let LastVerification { mut tables, mut sources, mut flaws, .. } = before.unwrap_or_default();
    let is_listed = |name: &String| report.reason.is_some() || report.tables.iter().any(|table| table.table == *name);
    tables.retain(|name, verdict| {
        is_partial || ((*verdict == Verdict::Different || flaws.contains_key(name)) && is_listed(name))
    });
    sources.retain(|name, _| tables.contains_key(name));
    flaws.retain(|name, _| tables.contains_key(name));

    let (finished_ms, verdict) = (report.finished_ms.unwrap_or_default(), report.verdict.unwrap_or_default());
    let mut last = LastVerification { finished_ms, verdict, reason: report.reason.clone(), tables, sources, flaws };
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
    let is_unreadable = |name: &&String| last.flaws.get(*name) == Some(&Flaw::Unreadable);
    let with_verdict = |verdict: Verdict| -> Vec<&String> {
        let tables = last.tables.iter().filter(|(_, own)| **own == verdict).map(|(name, _)| name);
        tables.filter(|name| !is_unreadable(name)).collect()
    };
    let verify = |instruction| Remedy::levada(instruction, "verify", &[sink], &[]);

    let unreadable: Vec<_> = last.tables.keys().filter(is_unreadable).collect();
    if let Some(mut report) = about("the last verification found a missing or damaged file in", &unreadable) {
        report.message.push_str(", so queries fail; put the file back");
        report.remedies.push(verify("To name the file, and afterwards to end this report, run"));
        if is_change_log {
            let instruction = "To continue without a data file, move it away if it exists, and run";
            report.remedies.extend(resyncs(instruction, last, &unreadable));
        }
        health.degrade(CauseKind::TargetDiffers.of(report.with_kind(TARGET_UNREADABLE)));
    }

    // Users may move or delete a change log's complete files, which shows no fault of the sink.
    let (wrong, moved): (Vec<_>, Vec<_>) =
        with_verdict(Verdict::Different).into_iter().partition(|name| !is_change_log || last.flaws.contains_key(*name));
    if let Some(report) = difference(sink, last, &wrong, is_change_log) {
        health.degrade(CauseKind::TargetDiffers.of(report));
    }
    if let Some(mut report) = difference(sink, last, &moved, is_change_log) {
        report.message.push_str(", where files may have been removed");
        report.remedies.splice(..0, resyncs("If a view fails because a file is gone, run", last, &moved));
        health.findings.push(report.with_severity(Severity::Note));
    }

    for verdict in [Verdict::Inconclusive, Verdict::NotVerifiable] {
        if let Some(report) = about(&format!("{} in the last verification:", verdict.name()), &with_verdict(verdict)) {
            let report = report.with_severity(Severity::Note).with_kind(NOT_VERIFIED);
            health.findings.push(report.with_remedy(verify("for the reason, run")));
        }
    }

    let note = |text: String| Diagnostic::note(text).with_kind(NOT_VERIFIED);
    health
        .findings
        .extend(last.reason.iter().map(|reason| note(format!("the last verification compared no table: {reason}"))));
}

/// The report of tables that differ, with the remedies that can correct them.
fn difference(sink: &str, last: &LastVerification, tables: &[&String], is_change_log: bool) -> Option<Diagnostic> {
    let mut report = about("the last verification found that the target differs from its source in", tables)?
        .with_kind(TARGET_DIFFERS);

    let flaw = |name: &String| if is_change_log { last.flaws.get(name).copied() } else { None };
    if tables.iter().any(|name| matches!(flaw(name), None | Some(Flaw::Rows))) {
        report.remedies.push(Remedy::fix("To correct the rows that differ, run", Fix::repair(sink, None)));
    }

    let keyless: Vec<_> = tables.iter().copied().filter(|name| flaw(name) == Some(Flaw::KeylessRows)).collect();
    report.remedies.extend(resyncs("To correct a table without a key, run", last, &keyless));
    Some(report.with_remedy(Remedy::levada("To list the rows, run", "verify", &[sink], &[])))
}

fn resyncs(instruction: &str, last: &LastVerification, tables: &[&String]) -> Vec<Remedy> {
    let sources = tables.iter().filter_map(|name| last.sources.get(*name)).flatten();
    sources.take(NAMED_TABLES).map(|table| resync_remedy(instruction, None, table, None)).collect()
}

/// A cause whose message is `text` and the names of the tables. `None` without tables.
fn about(text: &str, tables: &[&String]) -> Option<Diagnostic> {
    let names: Vec<_> = tables.iter().take(NAMED_TABLES).map(|name| name.as_str()).collect();
    let more = match tables.len() - names.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };

    let report = Diagnostic::degraded(format!("{text} {}{more}", names.join(", ")));
    match names[..] {
        [] => None,
        [only] => Some(report.with_table(only)),
        _ => Some(report),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::HealthState;
    use levada_verify::Completeness;

    fn state_after(results: Vec<TableReport>) -> HealthState {
        let run = |before, table| Some(updated(before, &Report { tables: vec![table], ..Report::default() }, false));
        let last = results.into_iter().fold(None, run).unwrap();

        let mut health = Health { state: HealthState::Healthy, causes: Vec::new(), findings: Vec::new() };
        report("lake", &last, true, &mut health);
        health.state
    }

    #[test]
    fn a_wrong_change_log_is_degraded_unless_moved_files_explain_it() {
        let found = |verdict| TableReport { verdict, ..TableReport::default() };
        let unreadable = || TableReport { is_unreadable: true, ..found(Verdict::Inconclusive) };
        let differing = |completeness| TableReport {
            completeness,
            differences: [(levada_verify::Difference::Missing, 1)].into(),
            ..found(Verdict::Different)
        };

        assert_eq!(state_after(vec![differing(Completeness::Whole)]), HealthState::Degraded);
        assert_eq!(state_after(vec![differing(Completeness::LacksFiles)]), HealthState::Healthy);
        assert_eq!(state_after(vec![unreadable(), found(Verdict::Inconclusive)]), HealthState::Degraded);
        assert_eq!(state_after(vec![unreadable(), found(Verdict::Equal)]), HealthState::Healthy);
    }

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
