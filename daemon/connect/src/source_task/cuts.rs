//! Writes a source's cuts, each in the transaction of the last records that it covers (ADR 24).

use super::{SourceTaskOptions, SourceTaskSpec, topic_ends::last_record, topics, upcoming::Upcoming};
use crate::task::{BUS_RETRY, SharedTaskState, TaskFailure};
use levada_bus::{BusProducer, ProducerRecord};
use levada_connector_api::{Preset, TopicPartition};
use levada_env::{Instant, time::timeout};
use levada_table_sync::consistency::{
    Cutter,
    config::{cut_topic, topic_namespace},
};
use std::{sync::Arc, time::Duration};

/// How long records wait for the end of their source transaction. They are then committed without a cut, so that a
/// large one meets no timeout.
const MAX_BOUNDARY_WAIT: Duration = Duration::from_secs(1);
/// A periodic full cut is postponed if its end offsets take longer.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The name of the call in the task's health.
const LOOKUP: &str = "lookup of end offsets";

pub(super) struct Cuts {
    pub cutter: Cutter,
    topic: Arc<str>,
    /// Whether the current producer has loaded that topic.
    pub has_topic: bool,
    started: Instant,
}

impl Cuts {
    /// Call it after the task's earlier instances are fenced. Returns `None` if the task must stop first.
    pub(super) fn open(
        shared: &SharedTaskState,
        spec: &SourceTaskSpec,
        prefix: &str,
    ) -> Result<Option<Self>, TaskFailure> {
        let stored = shared.open_bus("offset store", || spec.offsets.list(&shared.id.connector))?;
        let topic: Arc<str> = cut_topic(prefix).into();
        let bus = &*shared.runtime.bus;
        let last = shared.wait_for_bus("last cut", || Box::pin(last_record(bus, &topic))).unwrap_or_else(|error| {
            tracing::info!(connector = %shared.id.connector, %error, "the last cut cannot be read; the clock numbers the next");
            Some(None)
        });
        let Some((stored, last)) = stored.zip(last.map(|record| record?.value)) else { return Ok(None) };

        let mut cutter = Cutter::new(prefix.to_owned(), &stored, shared.runtime.clock.wall_ms(), last.as_deref());
        if spec.options.preset == Some(Preset::Changes) {
            cutter = cutter.of_change_log(topic_namespace(&spec.config).unwrap_or_default());
        }
        Ok(Some(Self { cutter, topic, has_topic: false, started: Instant::now() }))
    }

    pub(super) fn acknowledged(&mut self, options: &SourceTaskOptions, end_offsets: Vec<(Arc<str>, Option<i64>)>) {
        for (topic, end_offset) in end_offsets {
            if topic == self.topic {
                if let Some(end_offset) = end_offset {
                    self.cutter.cuts_acknowledged(end_offset);
                }
            } else if !options.reserved_topics.iter().any(|reserved| **reserved == *topic) {
                self.cutter.acknowledged(&topic, end_offset);
            }
        }
    }

    /// Updates which tables are in step.
    pub(super) fn review(&mut self, shared: &SharedTaskState) {
        self.cutter.review(self.started.elapsed(), |record| {
            shared.runtime.notes.review(&shared.id, &record.review_name(true))
        });
    }

    /// Whether the task should commit. `opened` is when its transaction got the first record.
    pub(super) fn wants_commit(&self, has_offsets: bool, opened: Option<Instant>) -> bool {
        let may_end = self.cutter.is_between() || opened.is_none_or(|opened| opened.elapsed() >= MAX_BOUNDARY_WAIT);
        (has_offsets && may_end) || self.cutter.is_due(self.started.elapsed())
    }

    /// Appends the cut that is due. All records must be acknowledged. A cut that cannot be written now stays due.
    pub(super) fn append(
        &mut self,
        shared: &SharedTaskState,
        spec: &SourceTaskSpec,
        producer: &mut dyn BusProducer,
    ) -> Result<(), TaskFailure> {
        self.review(shared);
        let now = self.started.elapsed();
        self.has_topic = self.has_topic || topics::ensure(shared, spec, producer, &self.topic, Upcoming::default())?;
        if !self.has_topic || !self.cutter.is_due(now) {
            return Ok(());
        }
        let ends = match self.cutter.needs_ends().then(|| shared.wait_or_stop(self.end_offsets(shared))) {
            // One unavailable topic must not hold up the others.
            None if self.cutter.wants_ends(now) => {
                shared.block_on(async { timeout(LOOKUP_TIMEOUT, self.end_offsets(shared)).await.ok()?.ok() })
            }
            None => None,
            Some(None) => return Ok(()),
            Some(Some(Ok(ends))) => {
                shared.call_succeeded(LOOKUP);
                Some(ends)
            }
            Some(Some(Err(error))) if error.is_retriable() => {
                shared.call_failed(LOOKUP, &error.to_string());
                shared.wait_stop(BUS_RETRY);
                return Ok(());
            }
            Some(Some(Err(error))) => return Err(TaskFailure::bus("could not read the topics' end offsets", &error)),
        };
        let topics = self.cutter.new_topics();
        if ends.is_none() && !topics.is_empty() {
            // After a failure, the next full cut has their ids.
            let lookup = async { timeout(LOOKUP_TIMEOUT, shared.runtime.bus.topic_ids(&topics)).await.ok()?.ok() };
            self.cutter.identify(shared.block_on(lookup).unwrap_or_default());
        }
        for value in self.cutter.cut(ends, now).into_values() {
            let record = ProducerRecord {
                topic: &self.topic,
                partition: Some(0),
                key: None,
                value: Some(&value),
                timestamp: None,
                headers: &[],
            };
            producer.append(record).map_err(|error| TaskFailure::bus("could not write a cut", &error))?;
        }
        Ok(())
    }

    /// Also gives the cutter the topics' ids.
    async fn end_offsets(&mut self, shared: &SharedTaskState) -> levada_bus::Result<Vec<(String, i64)>> {
        let bus = &shared.runtime.bus;
        let topics = self.cutter.topics(bus.list_topics().await?);
        let partitions: Vec<_> =
            topics.iter().map(|topic| TopicPartition { topic: topic.as_str().into(), partition: 0 }).collect();
        let ids = bus.topic_ids(&topics).await?;
        let ends = if partitions.is_empty() { Vec::new() } else { bus.end_offsets(&partitions).await? };
        self.cutter.identify(ids);
        Ok(topics.into_iter().zip(ends).collect())
    }
}
