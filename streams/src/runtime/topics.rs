//! Resolves the source topics of a topology, and creates its internal topics.

use super::{
    PlanError, StreamsConfig, StreamsError,
    plan::{Counts, Plan, changelog_configs, plan, repartition_configs},
    watermark::WatermarkPlan,
};
use crate::topology::{Body, StoreId, Topics, Topology};
use levada_client::{Admin, ClientError};
use levada_env::Instant;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// Replaces patterns by the topics that match them now. Topics created later are found at the next start.
pub(super) async fn resolve_patterns(topology: &mut Topology, admin: &Admin) -> Result<(), StreamsError> {
    let has_pattern =
        |node: &crate::topology::NodeSpec| matches!(node.body, Body::Source { topics: Topics::Pattern(_), .. });
    if !topology.nodes.iter().any(has_pattern) {
        return Ok(());
    }
    let all = admin.topics().await?;
    for node in &mut topology.nodes {
        let Body::Source { topics, .. } = &mut node.body else { continue };
        let Topics::Pattern(pattern) = topics else { continue };
        let Ok(expression) = regex::Regex::new(&format!("^(?:{pattern})$")) else {
            return Err(PlanError::MissingTopic(pattern.to_string()).into());
        };
        let names = all.iter().filter(|topic| !topic.internal).map(|topic| topic.name.clone());
        let found: Vec<Arc<str>> = names.filter(|name| expression.is_match(name)).collect();
        if found.is_empty() {
            return Err(PlanError::MissingTopic(pattern.to_string()).into());
        }
        *topics = Topics::List(found);
    }
    Ok(())
}

/// Ids of the changelog topics, by store.
pub(super) type ChangelogIds = BTreeMap<StoreId, [u8; 16]>;

/// Looks up the source topics, and creates the missing internal ones.
pub(super) async fn prepare(
    topology: &Topology,
    config: &StreamsConfig,
    admin: &Admin,
) -> Result<(Plan, WatermarkPlan, ChangelogIds), StreamsError> {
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
    let mut ids = ChangelogIds::new();
    for (group, tasks) in topology.sub_topologies.iter().zip(&plan.tasks) {
        for id in &group.stores {
            let store = &topology.stores[*id];
            if store.logged && store.active {
                let name = format!("{}-changelog", store.name);
                let configs = changelog_configs(store.kind, &config.topic_configs, &store.topic_configs);
                ids.insert(*id, make(config, admin, &name, *tasks, &configs).await?);
            }
        }
    }
    let mut watermarks = WatermarkPlan::default();
    if config.has_watermarks {
        watermarks = WatermarkPlan::new(topology, &plan, &external, &|name| config.internal_topic(name));
    }
    Ok((plan, watermarks, ids))
}

/// Creates a topic unless it exists, and returns its id.
async fn make(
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
