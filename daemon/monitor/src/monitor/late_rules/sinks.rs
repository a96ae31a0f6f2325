//! Finds the partitions in which a sink would begin with values from before a rule.

use crate::monitor::state::Monitor;
use levada_bus::{GroupPosition, OffsetReset};
use levada_connect::{
    config_provider::partial::of_consumer,
    kinds::OLD_VALUES_READ,
    old_values::{self, OldValues},
    sink_task::SinkTaskOptions,
    task::TaskTimes,
};
use levada_connector_api::{Config, Diagnostic, TopicPartition};
use levada_env::time::{self, Duration};
use std::collections::BTreeSet;

/// How long a validation waits for the positions of a sink's group.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The finding of a sink that has yet to read such values. Once it has, its task stores a report.
pub(in crate::monitor) fn finding(monitor: &Monitor, sink: &str) -> Option<Diagnostic> {
    let positions = monitor.positions(sink).filter(|positions| positions.from_start)?;
    let mut ahead = partitions_ahead(monitor, &positions.partitions);
    if ahead.is_empty() || monitor.profiles.get(sink)?.cluster.is_some() {
        return None;
    }

    // The positions may be a few seconds older than that report.
    let stored = monitor.view().reports.of(sink);
    let read: BTreeSet<_> =
        stored.iter().filter(|report| report.kind == OLD_VALUES_READ).filter_map(|it| it.topic.as_deref()).collect();
    ahead.retain(|(place, _)| !read.contains(&*place.topic));
    old_values::ahead_of(sink, &ahead)
}

/// The same for a configuration that is validated, or about to be stored.
pub(crate) async fn forecast(monitor: &Monitor, stored: &Config) -> Option<Diagnostic> {
    if monitor.view().notes.old_values.is_empty() {
        return None;
    }

    let sink = stored.get("name").map_or("SINK", String::as_str);
    let config = of_consumer(stored.clone(), &monitor.herder.options.providers).await?;
    let consumer = SinkTaskOptions::from_config(sink, &config, TaskTimes::default(), String::new()).ok()?.consumer;
    if consumer.offset_reset != OffsetReset::Earliest || config.contains_key("consumer.override.bootstrap.servers") {
        return None;
    }

    let positions = time::timeout(LOOKUP_TIMEOUT, monitor.herder.bus.group_positions(&consumer)).await.ok()?.ok()?;
    old_values::ahead_of(sink, &partitions_ahead(monitor, &positions.partitions))
}

/// Stores a report if a user sets a sink's first offset before such values, or moves it back there, as for another target.
pub(crate) fn report_rewinds(monitor: &Monitor, sink: &str, changes: &[(TopicPartition, Option<i64>)]) {
    let view = monitor.view();
    let positions = monitor.positions(sink).unwrap_or_default();

    for (place, offset) in changes {
        let Some((old, offset)) = view.notes.old_values.get(&place.topic).zip(*offset) else { continue };
        let position = positions.partitions.iter().find(|position| position.partition == *place);

        let is_rewind = position.and_then(|position| position.committed).is_none_or(|committed| offset < committed);
        let first_offset = position.map_or(offset, |position| position.start.max(offset));
        if is_rewind && old.are_ahead(place.partition, first_offset) {
            view.reports.put(sink, &old.read_by(sink, &place.topic));
        }
    }
}

fn partitions_ahead(monitor: &Monitor, positions: &[GroupPosition]) -> Vec<(TopicPartition, OldValues)> {
    let notes = &monitor.view().notes.old_values;
    let ahead = |position: &GroupPosition| {
        let old = notes.get(&position.partition.topic)?;
        old.are_ahead(position.partition.partition, position.start).then(|| (position.partition.clone(), old))
    };

    let is_unread = |position: &&GroupPosition| position.committed.is_none() && position.start < position.end;
    positions.iter().filter(is_unread).filter_map(ahead).collect()
}
