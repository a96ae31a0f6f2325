//! Resolves the source topics of a topology, and creates its internal topics.

use super::{
    PlanError, StreamsConfig, StreamsError,
    plan::{Counts, Plan, changelog_configs, plan, repartition_configs},
    watermark::WatermarkPlan,
};
use crate::topology::{Body, StoreId, Topics, Topology};
use levada_client::{Admin, ClientError};
use levada_env::Instant;
pub(super) use levada_streams_protocol::METADATA_TOPIC;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// How often a missing input topic is looked up.
const WAIT_INTERVAL: Duration = Duration::from_millis(250);

/// Waits up to `input.topics.wait.ms` for the input topics. The plan rejects those that are still missing.
pub(super) async fn await_inputs(
    topology: &Topology,
    config: &StreamsConfig,
    admin: &Admin,
) -> Result<(), ClientError> {
    let started = Instant::now();
    for topic in topology.source_topics() {
        let mut next_warning = Duration::ZERO;
        while started.elapsed() < config.topics_wait && admin.topic(topic).await?.is_none() {
            if started.elapsed() >= next_warning {
                tracing::warn!(topic, "waiting for an input topic; a CDC source creates it with its table's first row");
                next_warning = started.elapsed() + config.metadata_max_age;
            }
            levada_env::time::sleep(WAIT_INTERVAL).await;
        }
    }
    Ok(())
}

/// Replaces patterns by the topics that match them now, and returns the patterns.
pub(super) async fn resolve_patterns(
    topology: &mut Topology,
    admin: &Admin,
) -> Result<Vec<regex::Regex>, StreamsError> {
    let mut patterns = Vec::new();
    let has_pattern =
        |node: &crate::topology::NodeSpec| matches!(node.body, Body::Source { topics: Topics::Pattern(_), .. });
    if !topology.nodes.iter().any(has_pattern) {
        return Ok(patterns);
    }
    let all = admin.topics().await?;
    for node in &mut topology.nodes {
        let Body::Source { topics, .. } = &mut node.body else { continue };
        let Topics::Pattern(pattern) = topics else { continue };
        let Ok(expression) = regex::Regex::new(&format!("^(?:{pattern})$")) else {
            return Err(PlanError::MissingTopic(pattern.to_string()).into());
        };
        let names = all.iter().filter(|topic| !topic.internal).map(|topic| topic.name.clone());
        let found: Vec<Arc<str>> =
            names.filter(|name| expression.is_match(name) && !name.ends_with(METADATA_TOPIC)).collect();
        if found.is_empty() {
            return Err(PlanError::MissingTopic(pattern.to_string()).into());
        }
        *topics = Topics::List(found);
        patterns.push(expression);
    }
    Ok(patterns)
}

/// What is known of a changelog topic.
#[derive(Clone, Copy, Debug)]
pub(super) struct ChangelogTopic {
    pub id: [u8; 16],
    pub tombstone_retention_ms: i64,
}

/// The changelog topics, by store.
pub(super) type ChangelogTopics = BTreeMap<StoreId, ChangelogTopic>;

/// Looks up the source topics, and creates the missing internal ones.
pub(super) async fn prepare(
    topology: &Topology,
    config: &StreamsConfig,
    admin: &Admin,
) -> Result<(Plan, WatermarkPlan, ChangelogTopics), StreamsError> {
    let mut external = Counts::new();
    for topic in topology.source_topics() {
        if let Some(found) = admin.topic(topic).await? {
            external.insert(topic.to_owned(), found.partitions);
        }
    }
    let plan = plan(topology, &external)?;
    for (topic, partitions) in &plan.repartition {
        make(config, admin, topic, *partitions, &repartition_configs(&config.topic_configs)).await?;
    }
    for topic in topology.change_topics.keys() {
        // File sinks order changes by their offsets, so the topic has one partition, whatever the broker's default.
        if admin.topic(topic).await?.is_none() {
            let configs = [("cleanup.policy".to_owned(), "delete".to_owned())];
            admin.create_topic(topic, Some(1), config.replication, &configs).await?;
        }
    }
    let mut changelogs = ChangelogTopics::new();
    for (group, tasks) in topology.sub_topologies.iter().zip(&plan.tasks) {
        for id in &group.stores {
            let store = &topology.stores[*id];
            if store.logged && store.active {
                let name = format!("{}-changelog", store.name);
                let configs = changelog_configs(store.kind, &config.topic_configs, &store.topic_configs);
                let topic = ChangelogTopic {
                    id: make(config, admin, &name, *tasks, &configs).await?,
                    tombstone_retention_ms: tombstone_retention(admin, &config.internal_topic(&name), &configs).await,
                };
                changelogs.insert(*id, topic);
            }
        }
    }
    let mut watermarks = WatermarkPlan::default();
    if config.has_watermarks {
        watermarks = WatermarkPlan::new(topology, &plan, &external, &|name| config.internal_topic(name));
    }
    Ok((plan, watermarks, changelogs))
}

/// The `delete.retention.ms` of a store's topic. Without the permission to describe the topic, it is the value with
/// which the application would create the topic.
pub(super) async fn tombstone_retention(admin: &Admin, topic: &str, configs: &[(String, String)]) -> i64 {
    const KEY: &str = "delete.retention.ms";
    const BROKER_DEFAULT_MS: i64 = 24 * 60 * 60 * 1000;
    let described = admin.topic_configs(topic, &[KEY]).await.unwrap_or_default();
    let found = described.iter().chain(configs).find(|(key, _)| key == KEY);
    found.and_then(|(_, value)| value.parse().ok()).unwrap_or(BROKER_DEFAULT_MS)
}

/// Creates a topic unless it exists, and returns its id.
pub(super) async fn make(
    config: &StreamsConfig,
    admin: &Admin,
    name: &str,
    partitions: i32,
    configs: &[(String, String)],
) -> Result<[u8; 16], StreamsError> {
    let topic = config.internal_topic(name);
    let started = Instant::now();
    let found = loop {
        if let Some(found) = admin.topic(&topic).await? {
            break found;
        }
        // `false` means that another instance created it first. In both cases some brokers may not know the topic yet.
        if admin.create_topic(&topic, Some(partitions), config.replication, configs).await? {
            tracing::info!(%topic, partitions, "created an internal topic");
        } else if started.elapsed() > config.request_timeout {
            return Err(ClientError::UnknownTopic { topic }.into());
        } else {
            levada_env::time::sleep(Duration::from_millis(20)).await;
        }
    };
    if found.partitions == partitions {
        return Ok(found.id.into_bytes());
    }
    Err(PlanError::ChangedPartitions { topic, found: found.partitions, needed: partitions }.into())
}
