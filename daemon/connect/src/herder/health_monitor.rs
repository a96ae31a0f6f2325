//! Polls all connectors every few seconds for the positions of sink groups and for changes of health, which go into the log
//! and the connector's events (invariant 11: within 10 s).

use super::{gaps, positions::SinkPositions, retention, view::View};
use crate::{
    config_provider::Providers,
    facts::RunState,
    health::{Health, HealthState},
    sink_task::SinkTaskOptions,
    task::TaskTimes,
    worker::WorkerOptions,
};
use levada_bus::{Bus, OffsetReset};
use levada_connector_api::{Config, TableCondition};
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

/// Polls until the task is aborted.
pub(super) async fn run(bus: Arc<dyn Bus>, view: Arc<View>, options: Arc<WorkerOptions>) {
    view.wait_ready().await;
    let mut logged = BTreeMap::new();
    loop {
        let began = Instant::now();
        poll_positions(&*bus, &view, &options).await;
        log_changes(&view, &mut logged);
        time::sleep(PERIOD.max(began.elapsed() * PAUSE_FACTOR)).await;
    }
}

/// Fetches the consumer group positions of all sinks.
async fn poll_positions(bus: &dyn Bus, view: &View, worker: &WorkerOptions) {
    let WorkerOptions { clients, providers, policy, .. } = worker;
    let names = view.names();
    view.positions.write().retain(|name, _| names.contains(name));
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
                let previous = view.positions(&name).unwrap_or_default();
                found.track_transactions(Some(&previous), Instant::now());

                let facts = view.facts(&name);
                let stops_tables = is_mirror || facts.with_condition(TableCondition::Stopped).next().is_some();
                if stops_tables {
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
                view.positions.write().insert(name, Arc::new(found));
            }
            Ok(Err(error)) => tracing::debug!(connector = name, %error, "the group's position is not known"),
            Err(_) => tracing::debug!(connector = name, "the group's position is not known in time"),
        }
    }
}

/// The keys for a sink's subscription and credentials, with placeholders resolved. `None` if they cannot be resolved
/// now.
pub(super) async fn of_consumer(config: Config, providers: &Providers) -> Option<Config> {
    resolved(config, &["topics", "consumer.", "admin."], providers).await
}

/// The keys that start with one of `prefixes`, with placeholders resolved. `None` if they cannot be resolved now.
pub(super) async fn resolved(mut config: Config, prefixes: &[&str], providers: &Providers) -> Option<Config> {
    config.retain(|key, _| prefixes.iter().any(|prefix| key.starts_with(prefix)));
    if !config.values().any(|text| providers.has_placeholder(text)) {
        return Some(config);
    }
    let providers = providers.clone();
    // Providers read files, which blocks.
    let resolve = tokio::task::spawn_blocking(move || providers.resolve(&config));
    Some(time::timeout(LOOKUP_TIMEOUT, resolve).await.ok()?.ok()?.ok()?.config)
}

/// What was last logged for a connector: whether it was unhealthy, and its causes and findings with digits removed.
#[derive(Default)]
struct Logged {
    is_unhealthy: bool,
    lines: BTreeSet<String>,
}

fn log_changes(view: &View, logged: &mut BTreeMap<String, Logged>) {
    let (names, running) = (view.names(), view.running_tasks());
    logged.retain(|name, _| names.contains(name));
    for name in names {
        let (_, health) = view.health(&name, view.status(&name).as_ref(), &running);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config_provider::Reader;

    struct Variables;

    impl Reader for Variables {
        fn variable(&self, name: &str) -> Option<String> {
            (name == "TOPIC").then(|| "orders".to_owned())
        }

        fn file(&self, _path: &std::path::Path) -> std::io::Result<String> {
            Err(std::io::ErrorKind::NotFound.into())
        }
    }

    #[tokio::test]
    async fn resolves_placeholders_in_topics() {
        let config = |pairs: &[(&str, &str)]| -> Config {
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let class = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
        let worker = config(&[("config.providers", "env"), ("config.providers.env.class", class)]);
        let providers = Providers::from_worker(&worker, Arc::new(Variables)).unwrap();
        let sink = config(&[("topics", "${env:TOPIC}"), ("connection.password", "${env:PASSWORD}")]);
        assert_eq!(of_consumer(sink, &providers).await, Some(config(&[("topics", "orders")])));
        assert_eq!(of_consumer(config(&[("topics", "${env:NONE}")]), &providers).await, None);
    }
}
