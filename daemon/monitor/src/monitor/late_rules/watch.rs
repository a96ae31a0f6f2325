//! Adds the end offsets to the status records, and removes those of deleted topics and of topics without rows.

use super::change::{examine_history, examine_relatives};
use crate::{
    facts::Configuration,
    monitor::{job::Job, observation::WorkerObservation, state::Monitor},
};
use levada_bus::ConsumerOptions;
use levada_connect::old_values::OldValues;
use levada_connector_api::TopicPartition;
use levada_env::{Instant, time::Duration};
use levada_table_format::records::is_announcement;
use std::collections::{BTreeMap, BTreeSet};

const TICK: Duration = Duration::from_secs(1);
/// The time between two searches for deleted topics, while no configuration changes.
const PRUNE_INTERVAL: Duration = Duration::from_secs(60);
/// A longer topic is taken to have rows, without being read.
const MAX_ANNOUNCED_OFFSETS: i64 = 64;

/// Keeps the status records of this worker's sources current.
#[derive(Default)]
pub(crate) struct LateRuleRecords {
    /// The time of the last search for deleted topics, and [`WorkerObservation::changes`] then.
    pruned: Option<(Instant, u64)>,
}

impl Job for LateRuleRecords {
    async fn run(&mut self, seen: &WorkerObservation) {
        let monitor = &*seen.monitor;
        for source in &seen.names {
            examine_history(monitor, source).await;
        }

        // A new source may be about to recreate a deleted topic.
        let prunes = self.pruned.is_none_or(|(at, changes)| changes != seen.changes || at.elapsed() >= PRUNE_INTERVAL);
        if prunes {
            self.pruned = Some((Instant::now(), seen.changes));

            for source in &seen.names {
                examine_relatives(monitor, source).await;
            }
        }

        if let Err(error) = update(monitor, prunes).await {
            tracing::debug!(%error, "the notes on values from before a rule were not updated, will retry");
        }
    }

    fn pause(&self, _: Duration) -> Duration {
        TICK
    }
}

/// Adds the end offsets to this worker's status records whose rules are in force. If it `prunes`, it also checks that the topics of
/// the others still exist.
async fn update(monitor: &Monitor, prunes: bool) -> levada_bus::Result<()> {
    let view = monitor.view();
    let bus = &monitor.herder.bus;
    let status_records = &view.status_records.old_values;

    let mut due = status_records.matching(|old| prunes || old.end_offsets.is_none());
    due.retain(|_, old| {
        if !view.contains(&old.source) {
            return view.workload().is_first();
        }

        let is_applied = || matches!(monitor.configuration(&old.source), Configuration::Applied(_));
        view.workload().share(&old.source).has_instance() && (old.end_offsets.is_some() || is_applied())
    });
    if due.is_empty() {
        return Ok(());
    }

    let existing = BTreeSet::from_iter(bus.list_topics().await?);
    let topics: Vec<_> = due.keys().cloned().collect();
    let ids = BTreeMap::from_iter(bus.topic_ids(&topics).await?);

    for (topic, old) in due {
        let topic_id = ids.get(&topic).cloned();
        let updated = if !existing.contains(&topic) || !old.is_about(topic_id.as_deref()) {
            None
        } else if old.end_offsets.is_none() {
            let end_offsets = end_offsets(monitor, &topic).await?;
            if has_only_announced(monitor, &topic, &end_offsets).await {
                None
            } else {
                Some(OldValues { end_offsets: Some(end_offsets), topic_id, ..old.clone() })
            }
        } else {
            continue;
        };

        // A save may have added a rule meanwhile.
        if status_records.get(&topic) == Some(old) {
            view.status_records.store(status_records, &topic, updated).await?;
        }
    }
    Ok(())
}

/// Whether a topic is known to have never had a value, like that of a table which has always been empty.
async fn has_only_announced(monitor: &Monitor, topic: &str, end_offsets: &[i64]) -> bool {
    let &[end_offset @ 1..=MAX_ANNOUNCED_OFFSETS] = end_offsets else { return false };
    let partition = TopicPartition { topic: topic.into(), partition: 0 };

    // Other consumers can read the values of an aborted transaction.
    let consumer = ConsumerOptions { read_committed: false, ..ConsumerOptions::default() };

    let mut offset = 0;
    while offset < end_offset {
        let Ok(fetched) = monitor.herder.bus.peek(&consumer, &partition, offset).await else { return false };

        // Sinks may have the values of deleted records.
        let is_trimmed = offset == 0 && fetched.records.first().is_none_or(|first| first.offset > 0);
        let mut records = fetched.records.iter().filter(|record| record.offset < end_offset);
        if is_trimmed || fetched.next_offset <= offset || records.any(|record| !is_announcement(&record.headers)) {
            return false;
        }
        offset = fetched.next_offset;
    }
    true
}

async fn end_offsets(monitor: &Monitor, topic: &str) -> levada_bus::Result<Vec<i64>> {
    let bus = &monitor.herder.bus;
    let count = bus.describe_topic(topic, &[]).await?.map_or(0, |found| found.partitions);

    let partitions: Vec<_> = (0..count).map(|partition| TopicPartition { topic: topic.into(), partition }).collect();
    bus.end_offsets(&partitions).await
}
