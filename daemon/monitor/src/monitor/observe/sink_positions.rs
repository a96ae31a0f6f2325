//! Polls the consumer group positions of all sinks, wherever their tasks run (invariant 11: within 10 s).

use super::retention;
use crate::{
    facts::RunState,
    monitor::{
        job::Job,
        observation::WorkerObservation,
        state::{Monitor, SinkPositions},
    },
};
use futures_util::{StreamExt as _, stream};
use levada_bus::{Bus, ConsumerOptions, OffsetReset};
use levada_connect::{
    config_provider::partial::of_consumer, gaps, sink_task::SinkTaskOptions, task::TaskTimes, worker::WorkerOptions,
};
use levada_connector_api::{Committed, TableCondition};
use levada_env::{
    Instant,
    time::{self, Duration},
};
use levada_table_format::records::OpenRefill;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The bounds of the pause between two polls. An outage makes a poll slow, and must not delay the next one (invariant 11).
const MIN_PAUSE: Duration = Duration::from_secs(3);
const MAX_PAUSE: Duration = Duration::from_secs(8);
/// Within those bounds, the pause is this many times the poll's duration, so many sinks are polled less often.
const PAUSE_FACTOR: u32 = 20;
/// The timeout for a group's position. After a timeout the last known position remains.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The sinks that are polled at a time, so that one whose cluster does not respond delays no other.
const CONCURRENCY: usize = 8;

/// Fetches the consumer group positions of all sinks.
pub(crate) struct PositionPoll;

impl Job for PositionPoll {
    async fn run(&mut self, seen: &WorkerObservation) {
        let monitor = &*seen.monitor;
        monitor.positions.write().retain(|name, _| seen.contains(name));
        monitor.view().polled_sinks.write().retain(|name, _| seen.contains(name));

        let polls: Vec<_> = seen.names.iter().map(|name| poll_sink(monitor, name)).collect();
        stream::iter(polls).buffer_unordered(CONCURRENCY).collect::<()>().await;
    }

    fn pause(&self, took: Duration) -> Duration {
        (took * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE)
    }
}

/// The options of a sink's consumer, and its own bus if it has one. `None` for a source, and for an invalid configuration.
pub(crate) async fn sink_consumer(monitor: &Monitor, name: &str) -> Option<(ConsumerOptions, Option<Arc<dyn Bus>>)> {
    let WorkerOptions { clients, providers, policy, .. } = &*monitor.herder.options;

    let info = monitor.view().describe(name).filter(|info| info.kind == "sink")?;
    let config = clients.under(of_consumer(info.config, providers).await?);

    // The connector reports an invalid configuration itself.
    let options = SinkTaskOptions::from_config(name, &config, TaskTimes::default(), String::new());
    let mut consumer = options.ok()?.consumer;
    consumer.excluded_topics = policy.restrictions.reserved_topics();

    Some((consumer, monitor.herder.bus.for_connector(&config)))
}

/// Fetches a connector's positions, if it is a sink.
async fn poll_sink(monitor: &Monitor, name: &str) {
    let Some((consumer, own_bus)) = sink_consumer(monitor, name).await else { return };
    let bus = own_bus.as_deref().unwrap_or(&*monitor.herder.bus);
    let requested_at = Some(Instant::now());

    match time::timeout(LOOKUP_TIMEOUT, bus.group_positions(&consumer)).await {
        Ok(Ok(found)) => {
            let is_log = monitor.profiles.is_change_log(name);
            let open_refills = if is_log { open_refills(bus, &consumer.group).await } else { BTreeMap::new() };

            let positions = SinkPositions {
                partitions: found.partitions,
                missing: found.missing,
                from_start: consumer.offset_reset == OffsetReset::Earliest,
                open_refills,
                requested_at,
                ..SinkPositions::default()
            };
            publish(monitor, name, bus, &consumer, positions).await;
        }
        Ok(Err(error)) => tracing::debug!(connector = name, %error, "the group's position is not known"),
        Err(_) => tracing::debug!(connector = name, "the group's position is not known in time"),
    }
}

/// The refills that a group's offsets name. After an error there are none, because an outdated one would cause a repair.
async fn open_refills(bus: &dyn Bus, group: &str) -> BTreeMap<String, OpenRefill> {
    let Ok(Ok(offsets)) = time::timeout(LOOKUP_TIMEOUT, bus.group_offsets(group)).await else { return BTreeMap::new() };

    let refill = |one: &Committed| Some((one.partition.topic.to_string(), OpenRefill::of(&one.metadata)?));
    offsets.iter().filter_map(refill).collect()
}

/// Compares a sink's positions with those of the last poll, and replaces them.
async fn publish(monitor: &Monitor, sink: &str, bus: &dyn Bus, consumer: &ConsumerOptions, mut found: SinkPositions) {
    let view = monitor.view();
    let previous = monitor.positions(sink).unwrap_or_default();
    found.track_transactions(Some(&previous), Instant::now());

    let facts = monitor.facts(sink);
    let stops_tables = view.is_mirror(sink) || facts.with_condition(TableCondition::Stopped).next().is_some();
    let is_paused_log = facts.run == RunState::Paused && monitor.profiles.is_change_log(sink);
    let is_running = facts.run.is_active();

    let is_held = |topic: &str| monitor.holds_records(sink, topic);
    let may_buffer = is_running && !stops_tables;
    let now_ms = view.events.clock.wall_ms();
    found.standstills =
        retention::watch(bus, consumer, &found.partitions, &previous.standstills, may_buffer, is_held, now_ms).await;
    found.unwritten = unwritten_topics(monitor, sink, &found, &previous).await;

    let loses_rows = stops_tables || (is_paused_log && found.from_start);
    let has_waited = found.from_start && !is_running;
    if loses_rows || has_waited {
        for lost in gaps::never_consumed(&previous.partitions, &found.partitions) {
            if found.may_have_rows(&lost.partition) && (loses_rows || monitor.holds.covers(&lost.partition.topic)) {
                view.reports.put_lost(sink, &lost);
            }
        }
    }

    if let Some((whole, of_topics)) = view.gaps(sink).divide_lost_target(sink, &found.partitions) {
        for gap in &of_topics {
            view.reports.put(sink, gap);
        }
        view.reports.end(whole);
    }

    let has_committed = found.partitions.iter().any(|position| position.committed > Some(0));
    view.polled_sinks.write().insert(sink.to_owned(), has_committed);
    monitor.positions.write().insert(sink.to_owned(), Arc::new(found));
    monitor.profiles.refresh(sink);
}

/// For each topic at risk, whether it has had only announcements. One that has had an event is not looked up again.
async fn unwritten_topics(
    monitor: &Monitor,
    sink: &str,
    found: &SinkPositions,
    previous: &SinkPositions,
) -> BTreeMap<String, bool> {
    let at_risk = found.topics_at_risk();
    let undecided = at_risk.iter().filter(|topic| previous.unwritten.get(*topic) != Some(&false));
    let undecided: BTreeSet<_> = undecided.cloned().collect();

    let Some(unwritten) = monitor.view().unwritten_topics.among(sink, undecided).await else {
        return previous.unwritten.clone();
    };
    at_risk.iter().map(|topic| (topic.clone(), unwritten.contains(topic))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{testing::herder_with, tests::config};
    use levada_bus::{BusAdmin as _, NewTopic};
    use levada_connect::testing::{MemoryBus, eventually, options};

    #[tokio::test]
    async fn every_sink_is_polled_within_seconds_of_an_outage() {
        let bus = MemoryBus::new();
        bus.create_topic(NewTopic { name: "t".to_owned(), ..NewTopic::default() }).await.unwrap();
        let (handle, _) = herder_with(&bus, options()).await;

        let sinks: Vec<_> = (0..20).map(|number| format!("sink{number}")).collect();
        for sink in &sinks {
            let config = config(sink, &[("connector.class", "FakeSink"), ("topics", "t")]);
            handle.connectors.create(sink, &config, None).await.unwrap();
        }
        eventually(|| sinks.iter().all(|sink| handle.monitor.positions(sink).is_some())).await;

        // From here on the time is simulated, so the sleeps are exact.
        tokio::time::pause();
        let outage = bus.hold_responses().await;
        time::sleep(Duration::from_secs(15)).await;
        for sink in &sinks {
            bus.commit(&format!("connect-{sink}"), "t", 0, 0);
        }
        drop(outage);
        time::sleep(Duration::from_secs(10)).await;

        for sink in &sinks {
            assert_eq!(handle.monitor.positions(sink).unwrap().partitions[0].committed, Some(0), "{sink}");
        }
    }
}
