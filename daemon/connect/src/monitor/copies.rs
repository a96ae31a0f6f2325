//! What the repairs of this worker's sources have found out about the copies of their tables.

use super::ages::Ages;
use crate::{
    health::{Cause, CauseKind},
    herder::View,
};
use levada_connector_api::Diagnostic;
use levada_reconciler::{ChangedTable, LogRepairs};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;

/// The state of this worker, by source.
#[derive(Default)]
pub(crate) struct Copies {
    /// The tables that are reported as changed.
    pub changed_tables: RwLock<BTreeMap<String, Vec<ChangedTable>>>,
    /// How current the copies are.
    pub ages: Ages,
    /// The repairs of the change logs. Their note is older while it cannot be written.
    pub log_repairs: Mutex<BTreeMap<String, LogRepairs>>,
}

impl Copies {
    /// The reports on the changed tables of a source that this worker owns.
    pub(super) fn table_reports(&self, source: &str) -> Vec<Cause> {
        let reports =
            ChangedTable::diagnostics(source, self.changed_tables.read().get(source).map_or(&[], Vec::as_slice));
        reports.into_iter().map(|report| CauseKind::TableChanged.of(report)).collect()
    }
}

/// What the owners of its sources say about a change log.
pub(super) fn log_reports(view: &View, sink: &str) -> Vec<Diagnostic> {
    let of_sources = view.statuses.notes.log_reports.all().into_iter().filter(|(source, _)| view.contains(source));
    of_sources.filter_map(|(_, mut by_sink)| by_sink.remove(sink)).flatten().collect()
}

/// The reports on a sink's copies of changed tables.
pub(super) fn outdated_copies(view: &View, sink: &str) -> Vec<Cause> {
    let mut reports = Vec::new();
    for (source, by_sink) in view.statuses.notes.outdated.all().iter().filter(|(source, _)| view.contains(source)) {
        let copies = by_sink.get(sink).into_iter().flatten();
        reports.extend(copies.map(|copy| CauseKind::TableChanged.of(copy.diagnostic(source, sink))));
    }
    reports
}

/// The reports on a sink's incomplete change logs and overdue copies.
pub(super) fn lagging_copies(view: &View, sink: &str) -> Vec<Cause> {
    let incomplete = log_reports(view, sink).into_iter().map(|report| CauseKind::TableChanged.of(report));
    let overdue = view.statuses.notes.overdue.all().into_values().filter_map(|mut by_sink| by_sink.remove(sink));

    incomplete.chain(overdue.flatten().map(|report| CauseKind::NotCurrent.of(report))).collect()
}
