//! Reads what the publisher has stored about a sink, as far as it is about the sink's present target and source.

use super::selection::{Reading, select};
use crate::monitor::Monitor;
use levada_connect::{
    herder::View,
    store::{ServedMoments, ServedTable},
};
use levada_table_sync::target::warehouse::SINK_CLASS;
use std::collections::BTreeSet;

/// Whether a connector is an Iceberg sink, and so a warehouse of the catalog.
pub fn is_iceberg_sink(view: &View, name: &str) -> bool {
    view.plugin_of(name).is_some_and(|(plugin, _)| plugin.info.class == SINK_CLASS && plugin.has_extensions())
}

/// Identifies the tables that a sink writes.
pub(crate) fn output(monitor: &Monitor, sink: &str) -> Option<String> {
    monitor.profiles.get(sink)?.declaration.exclusive_output.clone()
}

/// The tables of a source that a sink's warehouse lists.
pub(crate) fn listed_tables(monitor: &Monitor, source: &str, sink: &str) -> Vec<ServedTable> {
    let output = output(monitor, sink);
    let is_listed = |table: &ServedTable| table.sink == sink && table.source == source && table.output == output;
    monitor.view().status_records.served_tables.matching(is_listed).into_values().collect()
}

/// The topics of those that it serves with all their columns.
pub(crate) fn whole_topics(monitor: &Monitor, source: &str, sink: &str) -> BTreeSet<String> {
    let moments = served_moments(monitor, sink);
    let served_ms = moments.as_ref().map_or(0, |moments| moments.last.snapshot_time_ms);

    let is_whole = |table: &ServedTable| {
        select(moments.as_ref(), Some(table), Reading::Newest).is_ok_and(|it| !it.withheld.contains_key(&served_ms))
    };
    listed_tables(monitor, source, sink).into_iter().filter(is_whole).map(|table| table.topic).collect()
}

/// The moments at which a sink's tables are served. Without their source, nothing would ever replace them.
pub(crate) fn served_moments(monitor: &Monitor, sink: &str) -> Option<ServedMoments> {
    let served = monitor.view().status_records.moments.get(sink)?;
    (served.output == output(monitor, sink) && monitor.view().contains(&served.source)).then_some(served)
}
