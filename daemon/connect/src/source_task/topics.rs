//! Creates a source task's missing topics when their first record arrives, and checks the existing ones for its preset.

use super::{SourceTaskOptions, SourceTaskSpec, claims, options::TopicCreation, upcoming::Upcoming};
use crate::preset::spellings::{RELOAD_KEY, TOPIC_DELIMITER, TOPIC_PREFIX};
use crate::task::{SharedTaskState, TaskFailure};
use levada_bus::{Bus, BusError, BusProducer};
use levada_connector_api::{Config, Preset};
use levada_table_sync::{ClusterTopics, source::mark_as_successor};
use std::{sync::Arc, time::Duration};

/// The delay before checking again for a topic that is not created automatically, or whose creation failed.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The most topics that are created together with the one that a record needs.
const MAX_FURTHER_TOPICS: usize = 500;

/// The name of the retried call in the task's health.
const LOOKUP: &str = "lookup of a topic";

/// How long a step may continue after a stop request, if the task writes its last poll.
const LAST_POLL_GRACE: std::time::Duration = std::time::Duration::from_secs(1);

/// Waits for `step`; `None` if the task must stop first.
fn wait<T: Send>(
    shared: &SharedTaskState,
    options: &SourceTaskOptions,
    step: impl Future<Output = T> + Send,
) -> Option<T> {
    let mut step = std::pin::pin!(step);
    let done = shared.wait_or_stop(&mut step);
    if done.is_some() || !options.writes_last_poll || shared.owner.is_revoked() || shared.check_raised().is_err() {
        return done;
    }
    shared.block_on(async { levada_env::time::timeout(LAST_POLL_GRACE, step).await.ok() })
}

/// Loads `topic` into the producer, and creates it by the rules of `topic.creation.*` if necessary. Waits without
/// limit, and returns `false` if the task is asked to stop first.
pub(super) fn ensure(
    shared: &SharedTaskState,
    spec: &SourceTaskSpec,
    producer: &mut dyn BusProducer,
    topic: &Arc<str>,
    mut upcoming: Upcoming<'_>,
) -> Result<bool, TaskFailure> {
    let options = &spec.options;
    // Without rules, the broker's automatic topic creation applies.
    let is_automatic = options.topic_creation.is_none();
    let retry = |doing: &str, error: &BusError| {
        tracing::warn!(connector = %shared.id.connector, task = shared.id.task, %topic, %error, "could not {doing} yet");
        shared.call_failed(LOOKUP, &format!("could not {doing}: {error}"));
    };
    loop {
        match wait(shared, options, producer.load_topic(topic, is_automatic)) {
            None => return Ok(false),
            Some(Ok(Some(_))) => {
                shared.call_succeeded(LOOKUP);
                if let Some(preset) = options.preset {
                    check_policy(shared, preset, topic)?;
                }
                return claims::claim(shared, options, topic);
            }
            Some(Ok(None)) => {
                if let Some(creation) = &options.topic_creation {
                    let created = create(shared, spec, creation, topic, upcoming);
                    // A retry is for this topic alone, so that no other one can hold it up.
                    upcoming.records = &[];

                    match created {
                        None => return Ok(false),
                        Some(Ok(())) => continue,
                        Some(Err(error)) if error.is_retriable() => {
                            retry("create the topic", &error);
                        }
                        Some(Err(error)) => {
                            let doing = format!("could not create topic {topic}");
                            let rule = creation.rule(topic).filter(|rule| rule.replication_factor.is_some());
                            let key = rule.map(|rule| rule.replication_key.as_str());
                            return Err(TaskFailure::topic_creation(&doing, &error, key));
                        }
                    }
                } else {
                    shared.call_failed(
                        LOOKUP,
                        &format!(
                            "topic {topic} does not exist and is not created automatically; create it, or set \
                             topic.creation.default.partitions and topic.creation.default.replication.factor"
                        ),
                    );
                }
            }
            Some(Err(error)) if error.is_retriable() => {
                retry("look the topic up", &error);
            }
            Some(Err(error)) => return Err(TaskFailure::bus(&format!("could not look topic {topic} up"), &error)),
        }
        if shared.wait_stop(RETRY_DELAY) {
            return Ok(false);
        }
    }
}

/// Creates `topic`, and returns its outcome; `None` if the task must stop first.
///
/// The missing topics of the upcoming records are created in the same request, and their schemas are registered together.
/// One that fails is tried again for its own first record, so the task sends all records before that one.
fn create(
    shared: &SharedTaskState,
    spec: &SourceTaskSpec,
    creation: &TopicCreation,
    topic: &str,
    upcoming: Upcoming<'_>,
) -> Option<Result<(), BusError>> {
    let further = wait(shared, &spec.options, further_topics(shared, &spec.options, topic, upcoming))?;
    let names = || std::iter::once(topic).chain(further.iter().map(String::as_str));

    let requested = names().map(|name| creation.topic(name)).collect();
    let outcomes = wait(shared, &spec.options, shared.runtime.bus.create_topics(requested))?;
    for (topic, outcome) in names().zip(&outcomes) {
        if let Ok(made) = *outcome {
            tracing::info!(connector = %shared.id.connector, task = shared.id.task, %topic, made, "topic for source records");
        }
    }

    let mut outcomes = outcomes.into_iter();
    let own = outcomes.next().unwrap_or(Err(BusError::Closed));
    let created: Vec<_> =
        further.into_iter().zip(outcomes).filter_map(|(name, made)| made.ok().map(|_| name)).collect();
    if !created.is_empty() {
        let _call = shared.calling("converter");
        spec.key_converter.prepare_topics(&upcoming.key_schemas(&created));
        spec.value_converter.prepare_topics(&upcoming.value_schemas(&created));
    }
    Some(own.map(drop))
}

/// The missing topics of the upcoming records, apart from `topic`. Empty if the lookup fails.
async fn further_topics(
    shared: &SharedTaskState,
    options: &SourceTaskOptions,
    topic: &str,
    upcoming: Upcoming<'_>,
) -> Vec<String> {
    let is_reserved = |name: &str| options.reserved_topics.iter().any(|reserved| **reserved == *name);
    let others = upcoming.topics().filter(|name| *name != topic && !is_reserved(name));
    let mut names: Vec<_> = others.take(MAX_FURTHER_TOPICS).map(str::to_owned).collect();
    if names.is_empty() {
        return names;
    }

    let Ok(existing) = shared.runtime.bus.topic_ids(&names).await else { return Vec::new() };
    names.retain(|name| existing.iter().all(|(other, _)| other != name));
    names
}

/// Passes the cluster's topics to a CDC source, so that no table gets one that cannot be created beside them. They say
/// nothing about a source whose transforms may rename its topics.
pub(super) fn note_cluster_topics(shared: &SharedTaskState, options: &SourceTaskOptions, config: &mut Config) {
    let Some(tables) = options.table_topics.as_ref().filter(|_| !options.may_route) else { return };

    if let Some(Ok(topics)) = shared.wait_or_stop(shared.runtime.bus.list_topics()) {
        ClusterTopics::pass(config, &tables.prefix, &topics);
    }
}

/// With `preset=changes`, sets `snapshot.reload` if the source's topics or targets may have rows, so that a new snapshot
/// begins with truncations. After a reset of its offsets or a removal, the source itself cannot know that. With
/// `preset=mirror`, that key would lift the limit on deletes, so the source is only told of its predecessor.
pub(super) fn note_earlier_rows(shared: &SharedTaskState, options: &SourceTaskOptions, config: &mut Config) {
    let Some(prefix) = config.get(TOPIC_PREFIX) else { return };
    let prefix = [prefix.trim(), config.get(TOPIC_DELIMITER).map_or(".", |delimiter| delimiter.trim())].concat();
    let had_tables = shared.runtime.knowledge.had_tables(&shared.id, &prefix);
    if had_tables && options.preset == Some(Preset::Mirror) {
        mark_as_successor(config);
    }
    if options.preset != Some(Preset::Changes) {
        return;
    }

    // A renamed table continues in the topic that it has kept.
    shared.runtime.knowledge.former_tables(&shared.id, &prefix).pass(config);

    let topics = shared.wait_or_stop(shared.runtime.bus.list_topics()).and_then(Result::ok);
    let has_topics = topics.is_none_or(|topics| topics.iter().any(|topic| topic.starts_with(&prefix)));
    if has_topics || had_tables {
        config.entry(RELOAD_KEY.to_owned()).or_insert_with(|| "true".to_owned());
    }
}

/// Rejects a topic that cannot carry the records of a preset.
fn check_policy(shared: &SharedTaskState, preset: Preset, topic: &str) -> Result<(), TaskFailure> {
    if shared.wait_or_stop(is_compacted(&*shared.runtime.bus, topic)) == Some(true) {
        return Err(TaskFailure::connect(format!(
            "topic {topic} is compacted, and preset={preset} sends records without a key; set its cleanup.policy to delete"
        )));
    }
    Ok(())
}

/// False without the permission to read the policy. The broker then still rejects the first record that has no key.
pub(super) async fn is_compacted(bus: &dyn Bus, topic: &str) -> bool {
    let described = bus.describe_topic(topic, &["cleanup.policy"]).await.ok().flatten();
    described.is_some_and(|found| found.configs.iter().any(|(_, policy)| policy.contains("compact")))
}
