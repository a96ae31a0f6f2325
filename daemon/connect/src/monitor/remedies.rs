//! Completes the remedies whose commands depend on other connectors. A `levada resync` that would empty a copy needs a
//! confirmation (invariant 15).

use super::{copies::log_reports, state::Monitor};
use crate::{
    gaps::refillable_topic,
    health::{Cause, CauseKind, Health},
};
use levada_connector_api::{ConnectorKind, Fix, Remedy, ResyncTables};
use levada_reconciler::{ChangeLog, ChangedTable};
use levada_table_sync::{emptying_remedy, name_source, resync_remedy};

/// Completes the remedies in a connector's health. It changes nothing else.
pub(super) fn complete(monitor: &Monitor, connector: &str, health: &mut Health) {
    offer_resync(monitor, connector, health);
    name_sources(monitor, connector, health);
    confirm_truncations(monitor, connector, health);
}

/// Gives the gaps of a change log the command that repairs them, or none if the worker does that.
fn offer_resync(monitor: &Monitor, sink: &str, health: &mut Health) {
    if health.causes.is_empty() || !monitor.profiles.is_change_log(sink) {
        return;
    }

    let reports = log_reports(monitor.view(), sink);
    let is_own = |cause: &&mut Cause| matches!(cause.kind, CauseKind::Reported | CauseKind::LostRecords);
    for gap in health.causes.iter_mut().filter(is_own).map(|cause| &mut cause.diagnostic) {
        let Some(topic) = refillable_topic(gap).cloned() else { continue };
        if reports.iter().any(|report| report.kind == ChangeLog::TABLE_INCOMPLETE && report.topic == gap.topic) {
            gap.remedies.clear();
        } else {
            gap.remedies.insert(0, resync_remedy("To write the table's rows again, run", None, &topic, None));
        }
    }
}

/// Completes the commands in a sink's reports with the source that writes their topic.
fn name_sources(monitor: &Monitor, sink: &str, health: &mut Health) {
    for report in health.causes.iter_mut().map(|cause| &mut cause.diagnostic).chain(&mut health.findings) {
        for remedy in &mut report.remedies {
            name_source(remedy, || match &report.topic {
                Some(topic) => cdc_source_of(monitor, topic),
                None => only_cdc_source(monitor, sink),
            });
        }
    }
}

fn only_cdc_source(monitor: &Monitor, sink: &str) -> Option<String> {
    let users = monitor.profiles.topology().users_of(&monitor.view().topics(sink));
    let mut sources = users.into_iter().filter(|name| monitor.profiles.cdc_prefix(name).is_some());

    let first = sources.next()?;
    sources.all(|other| other == first).then_some(first)
}

fn cdc_source_of(monitor: &Monitor, topic: &str) -> Option<String> {
    let users = monitor.profiles.topology().users_of(&[topic.to_owned()]);
    users.into_iter().find(|name| monitor.profiles.cdc_prefix(name).is_some())
}

/// Whether a resynchronization begins with a truncation that the sink applies.
fn resync_truncates(monitor: &Monitor, source: &str, sink: &str) -> bool {
    monitor.profiles.row_handling(source).truncates_before_snapshot
        && monitor.profiles.row_handling(sink).applies_truncations
}

/// Replaces each `levada resync` that would be rejected with the command that confirms the truncation.
fn confirm_truncations(monitor: &Monitor, connector: &str, health: &mut Health) {
    let is_sink = monitor.profiles.get(connector).is_some_and(|own| own.kind == ConnectorKind::Sink);

    for report in health.causes.iter_mut().map(|cause| &mut cause.diagnostic).chain(&mut health.findings) {
        let mut empties_copy = false;
        for remedy in &mut report.remedies {
            if let Some(confirming) = confirming_truncation(monitor, remedy) {
                *remedy = confirming;
                empties_copy = true;
            }
        }

        if empties_copy
            && is_sink
            && report.kind == ChangedTable::TABLE_CHANGED
            && let Some(table) = &report.table
        {
            let instruction = "To correct only this sink and empty no copy, if the table has a key, run";
            report.remedies.push(Remedy::fix(instruction, Fix::repair(connector, Some(table))));
        }
    }
}

/// The replacement for a remedy, if it is a `levada resync` that would empty a copy.
pub(super) fn confirming_truncation(monitor: &Monitor, remedy: &Remedy) -> Option<Remedy> {
    let Some(Fix::Resync { source: Some(source), tables, .. }) = &remedy.fix else { return None };
    Some(emptying_remedy(&remedy.instruction, source, tables, &emptied_sink(monitor, source, tables)?))
}

/// A sink whose copy a resynchronization of these tables would empty.
fn emptied_sink(monitor: &Monitor, source: &str, tables: &ResyncTables) -> Option<String> {
    let profile = monitor.profiles.get(source)?;
    let topics = resent_topics(monitor, source, tables);
    let topology = monitor.profiles.topology();

    let sinks = topology.candidate_readers(&topics, &[]).into_iter().map(|end| &end.profile);
    let truncating = sinks.filter(|sink| resync_truncates(monitor, source, &sink.name));
    let mut keyed = truncating.filter(|sink| sink.keeps_by_key(Some(&profile)));

    let emptied = keyed.find(|sink| topics.iter().any(|topic| sink.subscribes(topic)))?;
    Some(emptied.name.clone())
}

/// The topics that may receive the rows of these tables. A routed table may be in any topic of its source.
fn resent_topics(monitor: &Monitor, source: &str, tables: &ResyncTables) -> Vec<String> {
    let written = monitor.view().topics(source);
    let ResyncTables::One(table) = tables else { return written };

    let prefix = monitor.profiles.cdc_prefix(source).unwrap_or_default();
    let usual = format!("{prefix}.{table}");
    let own = written.iter().find(|topic| *topic == table || **topic == usual).cloned();
    own.map_or(written, |topic| vec![topic])
}
