//! What the reconciler has concluded about the copies of tables, and the reports that follow from that.
//!
//! A copy is a source's table in one sink. [`Copies`] has the conclusions for this worker's sources. Those about a sink are
//! read from the notes, because its sources may run on other workers.

use super::ages::Ages;
use crate::facts::RunState;
use levada_connect::{
    herder::View,
    problem::{Problem, ProblemKind},
    reports::Reporter,
};
use levada_connector_api::Diagnostic;
use levada_reconciler::{ChangedTable, MAX_LOG_REPORTS, NeedsUser, outdated_copy_report};
use levada_status::{repairs::LogRepairs, reports::Report, time::CompletePeriods};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};

/// The state of this worker, by source.
#[derive(Default)]
pub(crate) struct Copies {
    /// The tables that are reported as changed.
    pub changed_tables: RwLock<BTreeMap<String, Vec<ChangedTable>>>,
    /// The tables whose change logs wait for a user, with the reason.
    pub needs_user: RwLock<BTreeMap<String, BTreeMap<String, NeedsUser>>>,
    /// How current the copies are.
    pub ages: Ages,
    /// The repairs of the change logs. Their note is older while it cannot be written.
    pub log_repairs: Mutex<BTreeMap<String, LogRepairs>>,
    /// When the change logs have been complete. Their notes are up to a minute older.
    pub periods: Mutex<BTreeMap<String, CompletePeriods>>,
    /// The sources whose resynchronization by a user is running.
    pub requested_runs: Mutex<BTreeSet<String>>,
}

impl Copies {
    /// The reports on the changed tables of a source that this worker owns.
    pub(crate) fn table_reports(&self, source: &str) -> Vec<Problem> {
        let reports =
            ChangedTable::diagnostics(source, self.changed_tables.read().get(source).map_or(&[], Vec::as_slice));
        reports.into_iter().map(|report| ProblemKind::TableChanged.of(report)).collect()
    }

    /// What the reconcilers have concluded about a source's tables, or about a sink's copies of them.
    pub(crate) fn conclusions(&self, view: &View, name: &str, run: RunState) -> Vec<Report> {
        let of_own_tables = self.table_reports(name).into_iter().map(|problem| Reporter::Source(name).report(problem));
        let mut reports: Vec<_> = of_own_tables.chain(outdated_copies(view, name)).collect();

        // A copy is only expected to catch up while its sink runs.
        if !run.is_suspended() {
            reports.extend(incomplete_logs(view, name));
            reports.extend(overdue_copies(view, name));
            reports.extend(starved_consumers(view, name));
        }
        reports
    }
}

/// What the owners of its sources say about a change log.
pub(crate) fn log_reports(view: &View, sink: &str) -> Vec<Diagnostic> {
    let of_sources = view.status_records.log_reports.all().into_iter().filter(|(source, _)| view.contains(source));
    of_sources.filter_map(|(_, mut by_sink)| by_sink.remove(sink)).flatten().collect()
}

/// Whether a source may have more to say about a change log than its note holds.
pub(crate) fn has_further_log_reports(view: &View, sink: &str) -> bool {
    view.status_records.log_reports.all().iter().any(|(source, by_sink)| {
        let count: usize = by_sink.values().map(Vec::len).sum();
        view.contains(source) && by_sink.contains_key(sink) && count >= MAX_LOG_REPORTS
    })
}

/// The reports on a sink's copies of changed tables.
fn outdated_copies(view: &View, sink: &str) -> Vec<Report> {
    let mut reports = Vec::new();
    for (source, by_sink) in view.status_records.outdated.all().iter().filter(|(source, _)| view.contains(source)) {
        for copy in by_sink.get(sink).into_iter().flatten() {
            reports.push(
                Reporter::Source(source).report(ProblemKind::TableChanged.of(outdated_copy_report(copy, source, sink))),
            );
        }
    }
    reports
}

/// The reports on the tables of a change log.
fn incomplete_logs(view: &View, connector: &str) -> Vec<Report> {
    let mut reports = Vec::new();
    for (source, mut by_sink) in view.status_records.log_reports.all() {
        if !view.contains(&source) {
            continue;
        }

        // Those that a source has for itself are about the tables of its applications, and say nothing about a sink's.
        let problems =
            by_sink.remove(connector).into_iter().flatten().map(|report| ProblemKind::TableChanged.of(report));
        if source == connector {
            reports.extend(problems.map(Report::of_connector));
        } else {
            reports.extend(problems.map(|problem| Reporter::Source(&source).report(problem)));
        }
    }
    reports
}

/// The reports on the consumer groups that wait in a wrong topic of a source.
fn starved_consumers(view: &View, source: &str) -> impl Iterator<Item = Report> + use<> {
    let reports = view.status_records.starved_consumers.get(source).unwrap_or_default();
    reports.into_iter().map(|report| Report::of_connector(ProblemKind::TableChanged.of(report)))
}

/// The reports on a sink's copies that are not known to be current.
fn overdue_copies(view: &View, sink: &str) -> Vec<Report> {
    let overdue = view.status_records.overdue.all().into_values().filter_map(|mut by_sink| by_sink.remove(sink));
    overdue.flatten().map(|report| Report::of_connector(ProblemKind::NotCurrent.of(report))).collect()
}

#[cfg(test)]
mod tests {
    use crate::{
        health::HealthState,
        testing::herder_with,
        tests::{config, runs},
    };
    use levada_connect::testing::{MemoryBus, eventually, options};
    use levada_connector_api::Diagnostic;

    #[tokio::test]
    async fn an_overdue_copy_degrades_only_a_sink_that_should_run() {
        let (handle, _) = herder_with(&MemoryBus::new(), options()).await;
        handle.connectors.create("c", &config("c", &[]), None).await.unwrap();
        runs(&handle, "c", 1).await;

        let overdue = [("c".to_owned(), vec![Diagnostic::degraded("overdue")])];
        let status_records = &handle.view().status_records;
        status_records.share(&status_records.overdue, "source", Some(overdue.into())).await;
        eventually(|| handle.monitor.shown_health("c").state == HealthState::Degraded).await;

        handle.pause("c").await.unwrap();
        eventually(|| handle.monitor.shown_health("c").state == HealthState::Paused).await;
        assert_eq!(handle.monitor.shown_health("c").problems, []);
    }
}
