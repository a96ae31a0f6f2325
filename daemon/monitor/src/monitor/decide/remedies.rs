//! Completes the remedies whose commands depend on other connectors. A `levada resync` that would empty a copy needs a
//! confirmation (invariant 15).

use crate::{
    health::ProblemKind,
    monitor::state::{GoneNames, Monitor, gone_of, has_further_log_reports, log_reports},
};
use levada_connect::{catalogue, gaps::refillable_topic};
use levada_connector_api::{Diagnostic, DiagnosticKind, Fix, Remedy, ResyncTables};
use levada_status::{
    reports::{Report, usual_topic},
    standing::Reason,
};
use levada_table_sync::{TableRecord, resync_remedy};
use std::collections::BTreeSet;

/// Completes the remedies in a connector's reports, and hides those reports on gone tables that nothing could end.
pub(super) fn complete(monitor: &Monitor, connector: &str, reports: &mut [Report]) {
    offer_resync(monitor, connector, reports);

    for report in reports.iter_mut().map(|report| &mut report.diagnostic) {
        for remedy in &mut report.remedies {
            name_source(monitor, connector, report.topic.as_deref(), remedy);
            confirm_truncation(monitor, remedy);
        }
    }

    spare_gone_tables(monitor, connector, reports);
}

/// The gone tables of a source, as far as this worker knows them now.
fn gone_tables(monitor: &Monitor, source: &str) -> GoneNames {
    let tables = &monitor.herder.offset_store.tables;

    match monitor.profiles.get(source) {
        Some(profile) if tables.is_loaded(source) => gone_of(&profile, &tables.all(source)).into(),
        _ => monitor.gone_tables.last_read(source),
    }
}

/// Replaces a sink's remedies that would be rejected because their table was dropped, renamed or deselected.
fn spare_gone_tables(monitor: &Monitor, sink: &str, reports: &mut [Report]) {
    let mut remedies = reports.iter().flat_map(|report| &report.diagnostic.remedies);
    if !remedies.any(|remedy| named_table(remedy).is_some()) {
        return;
    }

    let mut gone = BTreeSet::new();
    for source in cdc_sources(monitor, &monitor.view().topics(sink)).iter().filter(|source| *source != sink) {
        gone.extend(gone_tables(monitor, source).iter().cloned());
    }

    for report in reports {
        replace_remedies(report, sink, &gone);
    }
}

/// `gone` has the names and the topics of the tables that are gone.
fn replace_remedies(report: &mut Report, sink: &str, gone: &BTreeSet<String>) {
    let is_rejected = |remedy: &Remedy| named_table(remedy).is_some_and(|table| gone.contains(table));
    if !report.diagnostic.remedies.iter().any(is_rejected) {
        return;
    }

    // The copy may live on under another name, so only a verification of all tables ends a stored report.
    if report.kind == ProblemKind::TargetDiffers || catalogue::ends(&report.diagnostic).is_stored() {
        for remedy in report.diagnostic.remedies.iter_mut().filter(|remedy| is_rejected(remedy)) {
            let mut repair = Remedy::fix("The table is gone. To check all others, run", Fix::repair(sink, None));
            repair.is_next_step = remedy.is_next_step;
            *remedy = repair;
        }
        return;
    }

    // A task would report its doubt about a copy until a resynchronization that never comes. A stopped table still has
    // records to write.
    if Reason::of_report(report) == Some(Reason::Outdated) {
        report.is_listed = false;
        report.condition = None;
    }
    report.diagnostic.remedies.retain(|remedy| !is_rejected(remedy));
}

/// The only table or topic that a remedy would correct.
fn named_table(remedy: &Remedy) -> Option<&String> {
    match remedy.fix.as_ref()? {
        Fix::Resync { tables: ResyncTables::One(table), .. } | Fix::RepairWithLimit { table, .. } => Some(table),
        Fix::Repair { table, .. } => table.as_ref(),
        _ => None,
    }
}

/// Gives the gaps of a change log the command that repairs them, or none if the worker does that.
fn offer_resync(monitor: &Monitor, sink: &str, reports: &mut [Report]) {
    if !reports.iter().any(Report::is_problem) || !monitor.profiles.is_change_log(sink) {
        return;
    }

    let listed = log_reports(monitor.view(), sink);
    let has_further = has_further_log_reports(monitor.view(), sink);

    let is_own = |report: &&mut Report| matches!(report.kind, ProblemKind::Reported | ProblemKind::LostRecords);
    for gap in reports.iter_mut().filter(is_own).map(|report| &mut report.diagnostic) {
        let Some(topic) = refillable_topic(gap).cloned() else { continue };
        if awaits_repair(gap, &listed, has_further) {
            gap.remedies.clear();
        } else {
            gap.remedies.insert(0, resync_remedy("To write the table's rows again, run", None, &topic, None));
        }
    }
}

/// Whether the worker repairs a gap, as far as the sources' `listed` reports on its change log show.
///
/// The repair of a lost target can have more tables than are listed. One that needs a command gets it once the list has room.
fn awaits_repair(gap: &Diagnostic, listed: &[Diagnostic], has_further: bool) -> bool {
    let may_be_unlisted = has_further && gap.kind == DiagnosticKind::INCOMPLETE_FILES;
    let is_repair = |report: &Diagnostic| Reason::of_diagnostic(report) == Some(Reason::Repair);

    listed.iter().any(|report| is_repair(report) && report.topic == gap.topic)
        || (may_be_unlisted && listed.iter().all(is_repair))
}

/// Completes a sink's resynchronization with the source that writes the topic.
fn name_source(monitor: &Monitor, sink: &str, topic: Option<&str>, remedy: &mut Remedy) {
    let Some(Fix::Resync { source: None, tables, max_deletes }) = remedy.fix.clone() else { return };

    let topics = topic.map_or_else(|| monitor.view().topics(sink), |topic| vec![topic.to_owned()]);
    let sources = cdc_sources(monitor, &topics);
    if topic.is_some() || sources.len() == 1 {
        remedy.set_fix(Fix::Resync { source: sources.into_iter().next(), tables, max_deletes });
    }
}

/// The CDC sources that have written one of these topics.
pub(crate) fn cdc_sources(monitor: &Monitor, topics: &[String]) -> Vec<String> {
    let users = monitor.profiles.topology().users_of(topics);
    users.into_iter().filter(|name| monitor.profiles.cdc_prefix(name).is_some()).collect()
}

/// Lifts the limit on deletes of a resynchronization that would empty a copy, and would be rejected with that limit.
pub(crate) fn confirm_truncation(monitor: &Monitor, remedy: &mut Remedy) {
    let Some(Fix::Resync { source: Some(source), tables, .. }) = remedy.fix.clone() else { return };
    let Some(sink) = emptied_sink(monitor, &source, &tables) else { return };

    remedy.set_fix(Fix::Resync { source: Some(source), tables, max_deletes: Some(u64::MAX) });
    remedy.caution = Some(format!("This empties the copy in sink {sink} until the rows arrive"));
}

/// A sink whose copy a resynchronization of these tables would empty.
fn emptied_sink(monitor: &Monitor, source: &str, tables: &ResyncTables) -> Option<String> {
    let profile = monitor.profiles.get(source)?;
    let topics = resent_topics(monitor, source, tables);
    let topology = monitor.profiles.topology();

    let is_meant = |record: &TableRecord| match tables {
        ResyncTables::One(table) => record.table == *table || record.topic == *table,
        _ => true,
    };
    let loses_rows = |record: &TableRecord| !record.is_gone && is_meant(record) && !record.keeps_rows_in_refill();
    let losing = monitor.herder.offset_store.tables.select(source, loses_rows);

    // A routed table may be in any topic of its source.
    let has_transforms = !levada_transforms::aliases(&profile.stored, "transforms").is_empty();
    let is_routed = |record: &TableRecord| has_transforms && !topics.contains(&record.topic);

    let sinks = topology.candidate_readers(&topics, &[]).into_iter().map(|end| &end.profile);
    let readers = sinks.filter(|sink| topics.iter().any(|topic| sink.subscribes(topic)));
    let mut keyed = readers.filter(|sink| sink.keeps_by_key(Some(&profile)));

    let emptied = keyed.find(|sink| {
        let may_read = |record: &TableRecord| is_routed(record) || sink.subscribes(&record.topic);
        let may_keep_rows = !losing.iter().any(may_read);

        monitor.profiles.row_handling(&sink.name).is_emptied_by(monitor.profiles.row_handling(source), may_keep_rows)
    })?;
    Some(emptied.name.clone())
}

/// The topics that may receive the rows of these tables. A routed table may be in any topic of its source.
fn resent_topics(monitor: &Monitor, source: &str, tables: &ResyncTables) -> Vec<String> {
    let written = monitor.view().topics(source);
    let ResyncTables::One(table) = tables else { return written };

    // After a rename, the usual topic of a name may be another table's. Only the source's owner knows that.
    let records = monitor.herder.offset_store.tables.select(source, |record| record.table == *table);
    if let Some(record) = records.into_iter().find(|record| written.contains(&record.topic)) {
        return vec![record.topic];
    }

    let prefix = monitor.profiles.cdc_prefix(source).unwrap_or_default();
    let delimiter = monitor.profiles.get(source).and_then(|profile| profile.declaration.topic_delimiter.clone());
    let usual = usual_topic(&prefix, delimiter.as_deref().unwrap_or("."), table);

    let own = written.iter().find(|topic| *topic == table || **topic == usual).cloned();
    own.map_or(written, |topic| vec![topic])
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connect::reports::Reporter;
    use levada_table_sync::{kinds::TABLE_INCOMPLETE, target::follower::Warning};

    #[test]
    fn a_gap_beyond_the_listed_repairs_needs_no_command() {
        let report = |kind, topic: &str| Diagnostic::degraded("it lacks rows").with_kind(kind).with_topic(topic);
        let listed = [report(TABLE_INCOMPLETE, "a")];

        assert!(awaits_repair(&report(DiagnosticKind::INCOMPLETE_FILES, "a"), &listed, false));
        assert!(!awaits_repair(&report(DiagnosticKind::INCOMPLETE_FILES, "b"), &listed, false));
        assert!(awaits_repair(&report(DiagnosticKind::INCOMPLETE_FILES, "b"), &listed, true));
        assert!(!awaits_repair(&report(DiagnosticKind::GAP, "b"), &listed, true));
    }

    #[test]
    fn no_listed_report_asks_to_resynchronize_a_table_that_is_gone() {
        let shown = |kind, table: &str| {
            let found = Diagnostic::degraded("it is wrong").with_kind(kind).with_topic(table);
            let found = found.with_remedy(resync_remedy("Run", Some("shop"), table, None));
            let mut report = Reporter::Sink.report(ProblemKind::Reported.of(found));

            replace_remedies(&mut report, "copy", &["old".to_owned()].into());
            let commands = report.diagnostic.remedies.iter().map(|remedy| remedy.action.to_string());
            report.is_listed.then(|| commands.collect::<String>())
        };

        assert_eq!(shown(Warning::KIND, "kept").as_deref(), Some("levada resync shop kept"));
        assert_eq!(shown(Warning::KIND, "old"), None);
        assert_eq!(shown(DiagnosticKind::GAP, "old").as_deref(), Some("levada verify copy --repair"));
        assert_eq!(shown(DiagnosticKind::TABLE_STOPPED, "old").as_deref(), Some(""));
    }
}
