//! Polls all connectors every few seconds for the positions of sink groups and for changes of health, which go into the log
//! and the connector's events (invariant 11: within 10 s).

use super::{positions::SinkPositions, retention, state::Monitor};
use crate::{
    config_provider::partial::of_consumer,
    facts::RunState,
    gaps,
    health::{Health, HealthState},
    herder::View,
    sink_task::SinkTaskOptions,
    task::TaskTimes,
    worker::WorkerOptions,
};
use levada_bus::OffsetReset;
use levada_connector_api::TableCondition;
use levada_env::{
    Instant,
    time::{self, Duration},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The minimum time between two polls.
const PERIOD: Duration = Duration::from_secs(3);
/// The pause after a poll is at least this many times its duration, so many sinks are polled less often.
const PAUSE_FACTOR: u32 = 20;
/// The timeout for a group's position. After a timeout the last known position remains.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Polls until the future is dropped.
pub(super) async fn run(monitor: Arc<Monitor>) {
    monitor.view().wait_ready().await;
    let mut logged = BTreeMap::new();
    loop {
        let began = Instant::now();
        poll_positions(&monitor).await;
        log_changes(&monitor, &mut logged);
        time::sleep(PERIOD.max(began.elapsed() * PAUSE_FACTOR)).await;
    }
}

/// Fetches the consumer group positions of all sinks.
async fn poll_positions(monitor: &Monitor) {
    let view = monitor.view();
    let bus = &*monitor.herder.bus;
    let WorkerOptions { clients, providers, policy, .. } = &*monitor.herder.options;

    let names = view.names();
    monitor.positions.write().retain(|name, _| names.binary_search(name).is_ok());
    view.polled_sinks.write().retain(|name, _| names.binary_search(name).is_ok());

    for name in names {
        let Some(info) = view.describe(&name).filter(|info| info.kind == "sink") else { continue };
        let is_mirror = crate::preset::is_mirror(&info.config);
        let Some(config) = of_consumer(info.config, providers).await else { continue };
        let config = clients.under(config);
        let options = SinkTaskOptions::from_config(&name, &config, TaskTimes::default(), String::new());
        // The connector reports an invalid configuration itself.
        let Ok(SinkTaskOptions { mut consumer, .. }) = options else { continue };
        consumer.excluded_topics = policy.restrictions.reserved_topics();
        let (own, requested_at) = (bus.for_connector(&config), Some(Instant::now()));
        match time::timeout(LOOKUP_TIMEOUT, own.as_deref().unwrap_or(bus).group_positions(&consumer)).await {
            Ok(Ok(found)) => {
                let from_start = consumer.offset_reset == OffsetReset::Earliest;
                let mut found = SinkPositions {
                    partitions: found.partitions,
                    missing: found.missing,
                    from_start,
                    requested_at,
                    ..SinkPositions::default()
                };
                let previous = monitor.positions(&name).unwrap_or_default();
                found.track_transactions(Some(&previous), Instant::now());

                let facts = monitor.facts(&name);
                let stops_tables = is_mirror || facts.with_condition(TableCondition::Stopped).next().is_some();
                let is_paused_log = facts.run == RunState::Paused && monitor.profiles.is_change_log(&name);
                if stops_tables || (is_paused_log && from_start) {
                    for lost in gaps::never_consumed(&previous.partitions, &found.partitions) {
                        view.statuses.put_lost(&name, &lost);
                    }
                }

                let is_running = matches!(facts.run, RunState::Working | RunState::Starting);
                let may_buffer = is_running && !stops_tables;
                let bus = own.as_deref().unwrap_or(bus);
                let now_ms = view.events.clock.wall_ms();
                found.standstills =
                    retention::watch(bus, &consumer, &found.partitions, &previous.standstills, may_buffer, now_ms)
                        .await;

                let has_committed = found.partitions.iter().any(|position| position.committed > Some(0));
                view.polled_sinks.write().insert(name.clone(), has_committed);
                monitor.positions.write().insert(name.clone(), Arc::new(found));
                monitor.profiles.refresh(&name);
            }
            Ok(Err(error)) => tracing::debug!(connector = name, %error, "the group's position is not known"),
            Err(_) => tracing::debug!(connector = name, "the group's position is not known in time"),
        }
    }
}

/// What was last logged for a connector: whether it was unhealthy, and its causes and findings with digits removed.
#[derive(Default)]
struct Logged {
    is_unhealthy: bool,
    lines: BTreeSet<String>,
}

fn log_changes(monitor: &Monitor, logged: &mut BTreeMap<String, Logged>) {
    let view = monitor.view();
    let names = view.names();
    logged.retain(|name, _| names.binary_search(name).is_ok());
    for name in names {
        let health = monitor.shown_health(&name);
        log(view, &name, &health, logged.entry(name.clone()).or_default());
    }
}

/// Logs each cause and finding once, and logs the recovery. Failures are logged where they occur.
fn log(view: &View, name: &str, health: &Health, logged: &mut Logged) {
    let (state, is_unhealthy) = (health.state.name(), !health.causes.is_empty());
    let failed = health.state == HealthState::Failed;
    let mut lines = BTreeSet::new();
    for line in health.diagnostics().map(ToString::to_string) {
        let plain: String = line.chars().filter(|c| !c.is_ascii_digit()).collect();
        if !logged.lines.contains(&plain) && !failed {
            tracing::warn!(connector = name, health = state, "{line}");
            view.events.add(name, "health", None, format!("{state}: {line}"));
        }
        lines.insert(plain);
    }
    if logged.is_unhealthy && !is_unhealthy {
        tracing::info!(connector = name, health = state, "the connector has recovered");
        view.events.add(name, "health", None, state);
    }
    *logged = Logged { is_unhealthy, lines };
}
