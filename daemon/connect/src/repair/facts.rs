//! Gathers the facts of a source for the reconciler.

use crate::{
    facts::{Configuration, ConnectorFacts, RunState},
    herder::{HerderError, RepairHost},
    pipeline::Profile,
    preset,
    sink_task::SinkTaskOptions,
};
use levada_connector_api::{Config, cluster::ACCEPT_KEY};
use levada_connector_mirror::{
    StreamGap,
    reconciler::{Connector, Halt, Pipeline, Positions, Role, Sink, Source, Subscription, TableRecord},
};
use levada_env::{Clock, RealClock};
use std::collections::BTreeMap;

/// The sink's key that allows automatic comparisons.
const COMPARE_KEY: &str = "verify.table.changes";

/// The facts with the tables whose offsets this worker writes. Only the source's owner has those.
pub(super) async fn gather(host: &RepairHost, name: &str) -> Pipeline {
    let view = host.view();
    let mut sink_configs = BTreeMap::new();
    for sink in view.names() {
        if view.describe(&sink).is_some_and(|connector| connector.kind == "sink") {
            sink_configs.extend(view.effective_config(&sink).map(|config| (sink, config)));
        }
    }

    // The evidence needs everything else to be newer than the positions, and the gaps have to be newer than the refills.
    let positions: Vec<_> = sink_configs.keys().map(|sink| host.positions(sink)).collect();
    let repairs = host.log_repairs(name);

    let profile = host.profile(name).await;
    let source = source(host, name, profile.as_deref());

    let mut sinks = Vec::new();
    for ((sink, config), positions) in sink_configs.into_iter().zip(positions) {
        sinks.push(self::sink(host, (name, profile.as_deref()), &sink, config, positions).await);
    }

    let records = host.offsets().tables.select(name, |_| true);
    Pipeline { source, records, sinks, repairs, wall_ms: RealClock.wall_ms() }
}

/// The facts with the tables of the stored offsets, which any worker can read.
pub(super) async fn gather_stored(host: &RepairHost, name: &str) -> Result<Pipeline, HerderError> {
    let stored = host.offsets().all(name).await?;
    let pipeline = gather(host, name).await;

    Ok(Pipeline { records: TableRecord::all(&stored).collect(), ..pipeline })
}

fn source(host: &RepairHost, name: &str, profile: Option<&Profile>) -> Source {
    let config = host.view().effective_config(name).unwrap_or_default();
    let prefix = host.view().cdc_prefix(name).filter(|prefix| !host.has_placeholder(prefix));
    let facts = host.view().facts(name);

    Source {
        prefix,
        has_transforms: !levada_transforms::aliases(&config, "transforms").is_empty(),
        is_loaded: host.offsets().tables.is_loaded(name),
        is_taking_snapshot: facts.is_taking_snapshot(),
        has_current_config: facts.has_current_config(),
        is_reconfiguring: facts.configuration == Configuration::Changing,
        gap: host.progress(name).and_then(|(_, progress)| StreamGap::of(&progress)),
        dismissals: host.view().dismissals(name),
        connector: connector(host, name, name, profile, facts),
    }
}

async fn sink(
    host: &RepairHost,
    (source, source_profile): (&str, Option<&Profile>),
    name: &str,
    config: Config,
    positions: Option<Positions>,
) -> Sink {
    let profile = host.profile(name).await.filter(|profile| profile.is_declared);
    let role = match &profile {
        None => Role::Unknown,
        Some(profile) if profile.keeps_by_key(source_profile) => Role::Keyed,
        Some(profile) if profile.is_change_log(source_profile) => Role::ChangeLog,
        Some(_) => Role::Other,
    };

    Sink {
        role,
        group: SinkTaskOptions::group(name, &config),
        allows_resync: profile.as_ref().is_some_and(|profile| profile.allows_resync),
        has_accepted_target: config.get(ACCEPT_KEY).is_some_and(|value| !value.trim().is_empty()),
        compares: !preset::is(&config, COMPARE_KEY, "false"),
        file_format: profile.as_ref().and_then(|profile| profile.file_format),
        subscription: subscription(host, name, config).await,
        connector: connector(host, source, name, profile.as_deref(), host.view().facts(name)),
        gaps: host.gaps(name),
        dismissals: host.view().dismissals(name),
        positions,
    }
}

async fn subscription(host: &RepairHost, sink: &str, config: Config) -> Subscription {
    let Some(consumer) = host.subscription(sink, config).await else { return Subscription::default() };

    Subscription::new(move |topic| {
        consumer.topics.iter().any(|own| own == topic)
            || consumer.topics_regex.as_ref().is_some_and(|regex| regex.matches(topic).unwrap_or(false))
    })
}

fn connector(
    host: &RepairHost,
    source: &str,
    name: &str,
    profile: Option<&Profile>,
    facts: ConnectorFacts,
) -> Connector {
    let halt = match facts.run {
        RunState::Paused => Some(Halt::Paused),
        RunState::Stopped => Some(Halt::Stopped),
        RunState::Failed => Some(Halt::Failed),
        RunState::Starting | RunState::Working | RunState::Stalled => None,
    };

    Connector {
        name: name.to_owned(),
        is_mirror: host.view().is_mirror(name),
        rows: profile.map(|profile| profile.declaration.rows).unwrap_or_default(),
        is_working: facts.is_working(),
        halt,
        may_omit_faults: !facts.is_complete,
        faults: facts.faults,
        topics: host.view().topics(name).into_iter().collect(),
        reviews: host.statuses().reviews.of(name, source),
    }
}
