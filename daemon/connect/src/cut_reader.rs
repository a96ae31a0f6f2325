//! Reads the cuts of a change log outside of any group, so that they never become a sink's records or offsets (ADR 24).

use levada_bus::{Bus, BusError, ConsumerOptions, Result};
use levada_connector_api::TopicPartition;
use levada_kafka_wire::ErrorCode;
use levada_table_sync::consistency::{Chain, Cut, Step};

/// A search begins this many offsets before the topic's end. Each further attempt begins several times as early.
const FIRST_DISTANCE: i64 = 64;
const DISTANCE_FACTOR: i64 = 4;

/// Whether ACLs have denied a request for the topic of the cuts.
pub(crate) fn is_denied(error: &BusError) -> bool {
    matches!(error, BusError::Rejected { code, .. } if *code == ErrorCode::TopicAuthorizationFailed.name())
}

/// Follows one source's cuts. It holds one fetch of them, and the rest stays in the log (invariant 9).
#[derive(Debug)]
pub struct CutReader {
    /// A sink's credentials, with a subscription to only the cuts.
    consumer: ConsumerOptions,
    partition: TopicPartition,
    next_offset: i64,
    chain: Chain,
}

impl CutReader {
    /// A reader of `topic` with the credentials of a sink's consumer.
    pub fn new(topic: &str, sink: &ConsumerOptions) -> Self {
        let topics = vec![topic.to_owned()];
        Self {
            consumer: ConsumerOptions { topics, topics_regex: None, read_committed: true, ..sink.clone() },
            partition: TopicPartition { topic: topic.into(), partition: 0 },
            next_offset: 0,
            chain: Chain::default(),
        }
    }

    /// The topic of the cuts.
    pub fn topic(&self) -> &str {
        &self.partition.topic
    }

    /// The newest cut that `accepts` reaches, with all topics and tables. The first call searches from the topic's end for a
    /// full cut that is accepted, and later calls continue from the last result. The future may be dropped.
    pub async fn newest(&mut self, bus: &dyn Bus, accepts: impl Fn(Step<'_>) -> bool + Sync) -> Result<Option<&Cut>> {
        let resumed_at = self.next_offset;
        let has_resumed =
            self.chain.reached().is_some() && matches!(self.read_until(bus, i64::MAX, &accepts).await, Ok(true));
        if has_resumed && self.next_offset > resumed_at {
            return Ok(self.chain.reached());
        }

        let positions = bus.group_positions(&self.consumer).await?.partitions;
        let Some(log) = positions.iter().find(|log| log.partition == self.partition) else {
            self.chain = Chain::default();

            // A listing also lacks a topic that ACLs hide.
            return match bus.peek(&self.consumer, &self.partition, 0).await {
                Err(error) if is_denied(&error) => Err(error),
                _ => Ok(None),
            };
        };

        // A fetch is also empty if retention has overtaken the reader, or if the topic was recreated.
        if has_resumed && (log.start..=log.end).contains(&self.next_offset) {
            return Ok(self.chain.reached());
        }

        let mut distance = FIRST_DISTANCE;
        loop {
            let first = log.end.saturating_sub(distance).max(log.start);
            self.chain = Chain::default();
            self.next_offset = first;
            self.read_until(bus, log.end, &accepts).await?;

            if self.chain.reached().is_some() || first == log.start {
                return Ok(self.chain.reached());
            }
            distance = distance.saturating_mul(DISTANCE_FACTOR);
        }
    }

    /// Returns false if the topic has gone back.
    async fn read_until(
        &mut self,
        bus: &dyn Bus,
        end: i64,
        accepts: &(impl Fn(Step<'_>) -> bool + Sync),
    ) -> Result<bool> {
        while self.chain.advance(accepts) && self.next_offset < end {
            let fetched = bus.peek(&self.consumer, &self.partition, self.next_offset).await?;
            if fetched.next_offset <= self.next_offset {
                return Ok(fetched.next_offset == self.next_offset);
            }

            for record in &fetched.records {
                self.chain.push(record.offset, record.timestamp, record.value.as_deref().unwrap_or_default());
            }
            self.next_offset = fetched.next_offset;
        }
        Ok(true)
    }
}
