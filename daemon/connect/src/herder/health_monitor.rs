//! Polls all connectors every few seconds for the positions of sink groups and for changes of health, which go into the log
//! and the connector's events (invariant 11: within 10 s).

use super::{positions::SinkPositions, view::View};
use crate::{
    config_provider::Providers,
    health::{Health, HealthState},
    sink_task::SinkTaskOptions,
    task::TaskTimes,
    worker::WorkerOptions,
};
use levada_bus::{Bus, OffsetReset};
use levada_connector_api::Config;
use levada_env::{
    Instant,
    time::{self, Duration},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Time between two looks.
const PERIOD: Duration = Duration::from_secs(3);
/// Share of the time that looks may take: with very many sinks there are fewer.
const REST_FACTOR: u32 = 20;
/// Longest wait for a group's position; the last known one stands meanwhile.
const LOOK_TIME: Duration = Duration::from_secs(2);

/// Looks for ever.
pub(super) async fn run(bus: Arc<dyn Bus>, view: Arc<View>, options: WorkerOptions) {
    view.wait_ready().await;
    let mut told = BTreeMap::new();
    loop {
        let began = Instant::now();
        look(&*bus, &view, &options).await;
        tell(&view, &mut told);
        time::sleep(PERIOD.max(began.elapsed() * REST_FACTOR)).await;
    }
}

/// Looks up where the groups of all sinks are.
async fn look(bus: &dyn Bus, view: &View, worker: &WorkerOptions) {
    let WorkerOptions { clients, providers, policy, .. } = worker;
    let names = view.names();
    view.positions.write().retain(|name, _| names.contains(name));
    for name in names {
        let Some(info) = view.describe(&name).filter(|info| info.kind == "sink") else { continue };
        let Some(config) = of_consumer(info.config, providers).await else { continue };
        let config = clients.under(config);
        let options = SinkTaskOptions::from_config(&name, &config, TaskTimes::default(), String::new());
        // What is wrong with it is the connector's own trouble.
        let Ok(SinkTaskOptions { mut consumer, .. }) = options else { continue };
        consumer.excluded_topics = policy.restrictions.reserved_topics();
        let own = bus.for_connector(&config);
        match time::timeout(LOOK_TIME, own.as_deref().unwrap_or(bus).group_positions(&consumer)).await {
            Ok(Ok(found)) => {
                let from_start = consumer.offset_reset == OffsetReset::Earliest;
                let mut found = SinkPositions {
                    partitions: found.partitions,
                    missing: found.missing,
                    from_start,
                    ..SinkPositions::default()
                };
                found.track_transactions(view.positions(&name).as_deref(), Instant::now());
                view.positions.write().insert(name, Arc::new(found));
            }
            Ok(Err(error)) => tracing::debug!(connector = name, %error, "the group's position is not known"),
            Err(_) => tracing::debug!(connector = name, "the group's position is not known in time"),
        }
    }
}

/// The keys that say what a sink consumes and as whom, with their placeholders resolved; `None` where that can't be done now.
pub(super) async fn of_consumer(config: Config, providers: &Providers) -> Option<Config> {
    resolved(config, &["topics", "consumer.", "admin."], providers).await
}

/// The keys that begin with one of `prefixes`, with their placeholders resolved; `None` where that can't be done now.
pub(super) async fn resolved(mut config: Config, prefixes: &[&str], providers: &Providers) -> Option<Config> {
    config.retain(|key, _| prefixes.iter().any(|prefix| key.starts_with(prefix)));
    if !config.values().any(|text| providers.has_placeholder(text)) {
        return Some(config);
    }
    let providers = providers.clone();
    // It reads files.
    let resolve = tokio::task::spawn_blocking(move || providers.resolve(&config));
    Some(time::timeout(LOOK_TIME, resolve).await.ok()?.ok()?.ok()?.config)
}

/// What was logged of a connector last: whether it was in trouble, and its causes and findings without their numbers.
#[derive(Default)]
struct Told {
    trouble: bool,
    lines: BTreeSet<String>,
}

fn tell(view: &View, told: &mut BTreeMap<String, Told>) {
    let (names, running) = (view.names(), view.running_tasks());
    told.retain(|name, _| names.contains(name));
    for name in names {
        let (_, health) = view.health(&name, view.status(&name).as_ref(), &running);
        log(view, &name, &health, told.entry(name.clone()).or_default());
    }
}

/// Each cause and finding once, and the end of all trouble. A failure is logged where it happens.
fn log(view: &View, name: &str, health: &Health, told: &mut Told) {
    let (state, trouble) = (health.state.name(), !health.causes.is_empty());
    let failed = health.state == HealthState::Failed;
    let mut lines = BTreeSet::new();
    for line in health.causes.iter().chain(&health.findings) {
        let plain: String = line.chars().filter(|c| !c.is_ascii_digit()).collect();
        if !told.lines.contains(&plain) && !failed {
            tracing::warn!(connector = name, health = state, "{line}");
            view.events.add(name, "health", None, format!("{state}: {line}"));
        }
        lines.insert(plain);
    }
    if told.trouble && !trouble {
        tracing::info!(connector = name, health = state, "the connector has recovered");
        view.events.add(name, "health", None, state);
    }
    *told = Told { trouble, lines };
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
    async fn topics_are_those_that_placeholders_stand_for() {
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
