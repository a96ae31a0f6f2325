//! Gathers the facts of a source for the reconciler.

use super::{applications, host::RepairHost};
use crate::{
    facts::{Configuration, ConnectorFacts, RunState},
    monitor::INTERVAL_KEY,
    pipeline::{Chain, Profile},
};
use levada_connect::{guesses, herder::HerderError, preset, sink_task::SinkTaskOptions};
use levada_connector_api::{Config, cluster::ACCEPT_KEY};
use levada_env::{Clock, RealClock};
use levada_reconciler::{Connector, Halt, Pipeline, Role, Router, Sink, Source, Subscription};
use levada_status::{audit::Budget, keys::AUTOMATIC_RESYNC_KEY, repairs::Positions};
use levada_table_sync::{ServerRun, StreamGap, TableRecord};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The sink's key that allows automatic comparisons.
const COMPARE_KEY: &str = "verify.table.changes";

/// The facts of all sinks, as far as they are the same for every source. Several sources can share them, while nothing
/// but their own steps has an effect.
pub(super) struct Sinks {
    /// The sinks of which only the configuration and the positions are read yet.
    listed: Vec<(String, Config, Option<Positions>)>,
    described: Vec<(Sink, Option<Arc<Profile>>)>,
}

impl Sinks {
    /// Reads the positions, because the evidence needs everything else to be newer.
    pub(super) fn list(host: &RepairHost) -> Self {
        Self::among(host, host.view().names())
    }

    fn among(host: &RepairHost, names: impl IntoIterator<Item = String>) -> Self {
        let view = host.view();
        let mut listed = Vec::new();

        for name in names {
            if view.describe(&name).is_some_and(|connector| connector.kind == "sink")
                && let Some(config) = view.effective_config(&name)
            {
                let positions = host.positions(&name);
                listed.push((name, config, positions));
            }
        }
        Self { listed, described: Vec::new() }
    }

    /// The facts of a source, with the tables whose offsets this worker writes. Only the source's owner has those.
    pub(super) async fn pipeline(&mut self, host: &RepairHost, name: &str) -> Pipeline {
        // The gaps have to be newer than the refills.
        let repairs = host.log_repairs(name);

        let profile = host.profile(name).await;
        let source = source(host, name, profile.as_ref());

        for (sink, config, positions) in std::mem::take(&mut self.listed) {
            self.described.push(describe_sink(host, &sink, config, positions).await);
        }
        let of_source = |(sink, own): &(Sink, Option<Arc<Profile>>)| {
            let mut sink = Sink { role: role(own.as_deref(), profile.as_deref()), ..sink.clone() };
            sink.connector.reviews = host.view().status_records.reviews.of(&sink.connector.name, name);
            sink
        };
        let sinks = self.described.iter().map(of_source).collect();

        let records = host.offsets().tables.all(name);
        let applications = applications::facts(host, name);
        let audits = host.view().status_records.audits.get(name).unwrap_or_default();
        Pipeline { source, records, sinks, applications, repairs, audits, wall_ms: RealClock.wall_ms() }
    }
}

/// [`Sinks::pipeline`] with the newest facts of the sinks.
pub(super) async fn gather(host: &RepairHost, name: &str) -> Pipeline {
    Sinks::list(host).pipeline(host, name).await
}

/// The same with only the sinks that may read the source's tables. That suffices for their freshness, whereas a repair
/// has to recognize the consumer groups of all sinks. The topology does not show what the `unprofiled` connectors read.
pub(super) async fn gather_readers(host: &RepairHost, name: &str, unprofiled: &[String]) -> Pipeline {
    let mut names: BTreeSet<_> = unprofiled.iter().cloned().collect();
    names.extend(readers(host, name).iter().cloned());
    Sinks::among(host, names).pipeline(host, name).await
}

/// At least the profiled sinks that read the tables of a source.
fn readers(host: &RepairHost, source: &str) -> Arc<BTreeSet<String>> {
    let tables = &host.offsets().tables;
    let topology = host.monitor.profiles.topology();
    let versions = [topology.generation(), host.view().topics_version(), tables.version(source)];

    host.monitor.readers.get(source, versions, || {
        let mut topics = host.view().topics(source);
        topics.extend(tables.all(source).iter().map(|record| record.topic.clone()));
        topics.sort_unstable();
        topics.dedup();

        topology.candidate_readers(&topics, &[]).iter().map(|end| end.profile.name.clone()).collect()
    })
}

/// The facts with the tables of the stored offsets, which any worker can read.
pub(super) async fn gather_stored(host: &RepairHost, name: &str) -> Result<Pipeline, HerderError> {
    let stored = host.offsets().all(name).await?;
    let pipeline = gather(host, name).await;

    Ok(Pipeline { records: Arc::new(TableRecord::all(&stored).collect()), ..pipeline })
}

/// The facts of a sink of `source` that does not exist yet.
pub(super) async fn joining(host: &RepairHost, source: &str, profile: &Profile) -> Sink {
    let Profile { name, stored, .. } = profile;
    let source = host.profile(source).await;

    Sink {
        subscription: subscription(host, name, stored.clone()).await,
        connector: Connector { name: name.clone(), ..Connector::default() },
        role: role(Some(profile), source.as_deref()),
        group: SinkTaskOptions::group(name, stored),
        follows_renames: profile.follows_renames,
        allows_resync: profile.allows_resync,
        compares: !preset::is(stored, COMPARE_KEY, "false"),
        ..Sink::default()
    }
}

fn source(host: &RepairHost, name: &str, profile: Option<&Arc<Profile>>) -> Source {
    let routed = profile.cloned();
    let profile = profile.map(Arc::as_ref);

    let config = host.view().effective_config(name).unwrap_or_default();
    let prefix = host.monitor.profiles.cdc_prefix(name).filter(|prefix| !host.has_placeholder(prefix));
    let delimiter = profile.and_then(|profile| profile.declaration.topic_delimiter.clone());
    let facts = host.monitor.facts(name);
    let progress = host.progress(name).map(|(_, progress)| progress);
    let has_needs = profile.is_some_and(|profile| !profile.declaration.change_log_needs.is_empty());

    let status_records = &host.view().status_records;
    let remains = status_records.remains.matching(|remains| remains.group.is_some());

    Source {
        prefix,
        router: Router::new(move |topic| routed.as_ref().and_then(|profile| Chain::of(profile).route(topic))),
        stopped_copies: status_records.stopped_copies.get(name).unwrap_or_default(),
        starved_consumers: status_records.starved_consumers.get(name).unwrap_or_default(),
        former_groups: remains.into_values().filter_map(|remains| remains.group).collect(),
        has_changes_preset: profile.is_some_and(|profile| profile.has_preset(preset::PresetKind::Changes)),
        topic_delimiter: delimiter.filter(|delimiter| !host.has_placeholder(delimiter)),
        has_transforms: !levada_transforms::aliases(&config, "transforms").is_empty(),
        is_loaded: host.offsets().tables.is_loaded(name),
        current_as_of: host.current_as_of(name),
        is_taking_snapshot: facts.is_taking_snapshot(),
        has_current_config: facts.has_current_config(),
        is_reconfiguring: facts.configuration == Configuration::Changing,
        gap: progress.as_ref().and_then(StreamGap::of),
        server_since_ms: progress.as_ref().and_then(ServerRun::since_ms),
        omits_changes: has_needs && !host.view().is_mirror(name),
        dismissals: host.view().dismissals(name),
        connector: Connector {
            reviews: host.view().status_records.reviews.of(name, name),
            ..connector(host, name, profile, facts)
        },
    }
}

fn role(sink: Option<&Profile>, source: Option<&Profile>) -> Role {
    match sink {
        None => Role::Unknown,
        Some(profile) if profile.keeps_by_key(source) => Role::Keyed,
        Some(profile) if profile.is_change_log(source) => Role::ChangeLog,
        Some(_) => Role::Other,
    }
}

/// A sink without its role and its reviews, which depend on the source, and its declared profile.
async fn describe_sink(
    host: &RepairHost,
    name: &str,
    config: Config,
    positions: Option<Positions>,
) -> (Sink, Option<Arc<Profile>>) {
    let profile = host.profile(name).await.filter(|profile| profile.is_declared);
    let subscription = subscription(host, name, config.clone()).await;

    // The gaps have to be newer than the end of the check.
    let facts = host.monitor.facts(name);

    let sink = Sink {
        checked_run: facts.task_runs.checked_id(),
        role: Role::Unknown,
        group: SinkTaskOptions::group(name, &config),
        follows_renames: profile.as_ref().is_some_and(|profile| profile.follows_renames),
        allows_resync: profile.as_ref().is_some_and(|profile| profile.allows_resync),
        has_accepted_target: config.get(ACCEPT_KEY).is_some_and(|value| !value.trim().is_empty()),
        compares: !preset::is(&config, COMPARE_KEY, "false"),
        audit: if facts.is_retired() { None } else { audit_budget(&config) },
        forbids_repairs: preset::is(&config, AUTOMATIC_RESYNC_KEY, "false"),
        file_format: profile.as_ref().and_then(|profile| profile.file_format),
        rekeyed_at: host.view().status_records.find_in_descriptions(name, levada_views::rekeyed_at),
        name_format: guesses::table_name_format(&config),
        subscription,
        connector: connector(host, name, profile.as_deref(), facts),
        gaps: host.gaps(name),
        unequal_tables: host.monitor.last_verification(name).map(|last| last.unequal_tables()).unwrap_or_default(),
        dismissals: host.view().dismissals(name),
        positions,
    };
    (sink, profile)
}

/// A user who schedules or forbids comparisons expects no others, and no repair.
fn audit_budget(config: &Config) -> Option<Budget> {
    let setting = |key: &str| config.get(key).map(|value| value.trim()).filter(|value| !value.is_empty());
    if setting(INTERVAL_KEY).is_some() || preset::is(config, COMPARE_KEY, "false") {
        return None;
    }

    Budget::new(setting(Budget::SCALE_KEY).and_then(|scale| scale.parse().ok()).unwrap_or(1.0))
}

async fn subscription(host: &RepairHost, sink: &str, config: Config) -> Subscription {
    let Some(consumer) = host.subscription(sink, config).await else { return Subscription::default() };

    Subscription::new(move |topic| consumer.selects(topic))
}

fn connector(host: &RepairHost, name: &str, profile: Option<&Profile>, facts: ConnectorFacts) -> Connector {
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
        ignores_truncations: profile.is_some_and(|profile| guesses::ignores_truncations(&profile.stored)),
        is_working: facts.is_working(),
        halt,
        hindrance: facts.run.hindrance(),
        may_omit_faults: !facts.is_complete,
        faults: facts.faults,
        offsets_changed_ms: host.view().status_records.offset_changes.get(name),
        topics: host.monitor.used_topics(name),
        reviews: BTreeMap::new(),
    }
}
