//! Tells a change log which of its new topics have already lost their first records.
//!
//! The sink cannot see that from its first offset, because aborted transactions and transforms also leave holes.

use super::SinkTaskOptions;
use crate::task::SharedTaskState;
use levada_bus::{BusConsumer, ConsumerOptions, GroupPosition, OffsetReset};
use levada_connector_api::{
    Committed, Diagnostic, DiagnosticKind, Preset, TopicPartition,
    cluster::{TRIMMED, with_empty_start},
};
use levada_env::time::{self, Duration};
use std::collections::{BTreeSet, HashMap};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The positions of the sink's group in the topics of some partitions; `None` if the brokers do not respond in time.
pub(super) fn positions<'a>(
    shared: &SharedTaskState,
    options: &SinkTaskOptions,
    partitions: impl Iterator<Item = &'a TopicPartition>,
) -> Option<Vec<GroupPosition>> {
    let topics: BTreeSet<_> = partitions.map(|partition| partition.topic.to_string()).collect();
    let consumer = ConsumerOptions { topics: Vec::from_iter(topics), topics_regex: None, ..options.consumer.clone() };

    let lookup = async { time::timeout(LOOKUP_TIMEOUT, shared.runtime.bus.group_positions(&consumer)).await };
    Some(shared.block_on(lookup).ok()?.ok()?.partitions)
}

/// The topics of those partitions that are known to have had only announcements.
pub(super) fn unwritten_topics<'a>(
    shared: &SharedTaskState,
    partitions: impl Iterator<Item = &'a TopicPartition>,
) -> BTreeSet<String> {
    let topics: BTreeSet<_> = partitions.map(|partition| partition.topic.to_string()).collect();
    if topics.is_empty() {
        return topics;
    }

    shared.block_on(shared.runtime.knowledge.unwritten_topics(&shared.id, topics))
}

/// Gives [`TRIMMED`] to each partition without an offset, unless the sink is known to get all its events.
pub(super) fn mark(
    shared: &SharedTaskState,
    options: &SinkTaskOptions,
    consumer: &dyn BusConsumer,
    added: &mut [Committed],
) {
    if options.preset != Some(Preset::Changes) || added.iter().all(|one| one.offset.is_some()) {
        return;
    }

    let unread = added.iter().filter(|one| one.offset.is_none()).map(|one| &one.partition);
    let mut starts = HashMap::new();
    if options.consumer.offset_reset == OffsetReset::Earliest
        && let Some(found) = positions(shared, options, unread)
    {
        starts.extend(found.into_iter().map(|position| (position.partition, position.start)));
    }

    // After a recovery, a new topic begins at the offset that its id states.
    let is_trimmed = |partition: &TopicPartition, start: i64| {
        let id = consumer.topic_id(&partition.topic).and_then(|id| id.parse().ok());
        start > id.map_or(0, levada_topic_id::first_offset)
    };
    let trimmed = starts.iter().filter(|(partition, start)| is_trimmed(partition, **start));
    let unwritten = unwritten_topics(shared, trimmed.map(|(partition, _)| partition));

    for new in added.iter_mut().filter(|one| one.offset.is_none() && !unwritten.contains(&*one.partition.topic)) {
        if starts.get(&new.partition).is_none_or(|start| is_trimmed(&new.partition, *start)) {
            TRIMMED.clone_into(&mut new.metadata);
        }
    }
}

/// Stores the gap of a sink that begins at `offset` without a record, as when retention has left only a transaction's
/// marker. The sink would notice it only with the table's next change, and look complete until then (invariant 11).
pub(super) fn report_without_record(shared: &SharedTaskState, topic: &str, offset: i64) {
    let text = format!("it may lack rows, because topic {topic} had lost its first records when the sink began");
    let gap = Diagnostic::degraded(text).with_kind(DiagnosticKind::INCOMPLETE_FILES).with_topic(topic).observed("");

    // If the target has earlier rows after all, the sink reports a gap of its own with the first record.
    shared.runtime.knowledge.gap_found(&shared.id, &with_empty_start(gap, offset));
}
