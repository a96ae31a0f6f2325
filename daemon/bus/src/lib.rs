//! The Connect runtime's interface to a log: producing with ordered acknowledgements, group consumption with commit
//! metadata, whole-topic reads for the stores, and basic administration.
//!
//! Called by the task runners and by the herder's stores. Implementations: [`native`] over
//! `levada-client`, and `rdkafka` over librdkafka for an external cluster. Each one passes [`conformance`].
//!
//! Every handle that can append or commit on a task's behalf checks an [`OwnerToken`] before each submission (invariant
//! 8). Once the token is revoked, the handle cannot write.

mod ack_tracker;
pub mod conformance;
mod error;
pub mod external;
mod metadata_tracker;
mod model;
pub mod native;
mod owner;
#[cfg(feature = "rdkafka")]
pub mod rdkafka;

pub(crate) use ack_tracker::AckTracker;
pub use error::BusError;
pub use levada_client::{BoxFuture, admin::NewTopic};
pub(crate) use metadata_tracker::MetadataTracker;
pub use model::{
    AckReport, AssignmentStrategy, ConsumedRecord, ConsumerEvent, ConsumerOptions, GroupDescription, GroupPosition,
    GroupPositions, LostRecords, OffsetReset, PartitionRecords, ProduceFailure, ProducerOptions, ProducerRecord,
    TopicAcl, TopicDescription, TopicRecord, WriteRecord,
};
pub use owner::OwnerToken;

use levada_connector_api::{Committed, Config, TopicPartition};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::sync::Notify;

/// Result of a bus call.
pub type Result<T, E = BusError> = std::result::Result<T, E>;

/// A log that tasks and stores can use. Cheap to share; every call has its own deadline.
pub trait Bus: BusAdmin + Send + Sync + 'static {
    /// A producer for one source task.
    fn producer(&self, options: ProducerOptions, owner: OwnerToken) -> BoxFuture<'_, Result<Box<dyn BusProducer>>>;

    /// Whether the cluster responds that the id has no coordinator, and that `__transaction_state` does not exist. Apache
    /// Kafka does so for as long as it has fewer brokers than that topic needs. Silence and errors prove nothing.
    /// If ACLs hide the topic, it counts as missing only on a cluster of one broker.
    fn lacks_transaction_log<'a>(&'a self, _transactional_id: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async { false })
    }

    /// A group member for one sink task. Joins on the first [`BusConsumer::poll`].
    fn consumer(&self, options: ConsumerOptions, owner: OwnerToken) -> BoxFuture<'_, Result<Box<dyn BusConsumer>>>;

    /// A reader over all partitions of `topic` from their starts, outside of any group.
    fn reader(&self, topic: &str) -> BoxFuture<'_, Result<Box<dyn TopicReader>>>;

    /// Appends a few records, in order per partition. A record without a partition goes to that of its key's hash.
    /// Returns when every in-sync replica has acknowledged all records (invariant 1). If `owner` is revoked, it fails
    /// before appending anything (invariant 8).
    fn write_as(&self, topic: &str, records: Vec<WriteRecord>, owner: Option<&OwnerToken>)
    -> BoxFuture<'_, Result<()>>;

    /// [`Bus::write_as`] on the worker's own behalf.
    fn write(&self, topic: &str, records: Vec<WriteRecord>) -> BoxFuture<'_, Result<()>> {
        self.write_as(topic, records, None)
    }

    /// Returns a bus to the same log with one connector's credentials and client settings. Their placeholders must
    /// already be resolved. Returns `None` if all connectors use this bus. Never blocks: an invalid setting fails the
    /// first call that needs it.
    fn for_connector(&self, _config: &Config) -> Option<Arc<dyn Bus>> {
        None
    }

    /// Whether [`Bus::for_connector`] gives effect to a key such as `producer.sasl.mechanism` or
    /// `consumer.override.client.rack`.
    fn uses_key(&self, _key: &str) -> bool {
        false
    }
}

/// Administration.
pub trait BusAdmin: Send + Sync {
    /// Creates topics with distinct names in one request, and returns the outcome of each in order: `Ok(false)` if it
    /// already exists. A rejected topic does not affect the others.
    fn create_topics(&self, topics: Vec<NewTopic>) -> BoxFuture<'_, Vec<Result<bool>>>;

    /// [`BusAdmin::create_topics`] for one topic.
    fn create_topic(&self, topic: NewTopic) -> BoxFuture<'_, Result<bool>> {
        let outcomes = self.create_topics(vec![topic]);
        Box::pin(async move { outcomes.await.pop().unwrap_or(Err(BusError::Closed)) })
    }

    /// Fails as the creation of a topic with this replication factor would, and creates nothing. The number of brokers
    /// in the metadata would not show that, because a cluster may place replicas on brokers that are offline.
    fn check_replication_factor(&self, _factor: i16) -> BoxFuture<'_, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    /// The partition count and the requested configs. `None` if the topic does not exist.
    fn describe_topic(&self, topic: &str, configs: &[&str]) -> BoxFuture<'_, Result<Option<TopicDescription>>>;

    /// Names of all topics.
    fn list_topics(&self) -> BoxFuture<'_, Result<Vec<String>>>;

    /// The names and ids of those `topics` that exist and have an id.
    fn topic_ids<'a>(&'a self, topics: &'a [String]) -> BoxFuture<'a, Result<Vec<(String, String)>>>;

    /// The ACLs that apply to a topic by its name, a prefix or the wildcard, whether or not it exists. A cluster without an
    /// authorizer has none. It needs the permission to describe the cluster.
    fn topic_acls<'a>(&'a self, topic: &'a str) -> BoxFuture<'a, Result<BTreeSet<TopicAcl>>>;

    /// End offset (exclusive) of each partition, in order.
    fn end_offsets(&self, partitions: &[TopicPartition]) -> BoxFuture<'_, Result<Vec<i64>>>;

    /// Everything a group has committed.
    fn group_offsets(&self, group: &str) -> BoxFuture<'_, Result<Vec<Committed>>>;

    /// The positions of this consumer's group in each partition of its topics, even if the group has no members.
    fn group_positions<'a>(&'a self, consumer: &'a ConsumerOptions) -> BoxFuture<'a, Result<GroupPositions>>;

    /// Fetches once from `offset` with the given consumer's credentials and isolation level, without joining its group.
    /// Creates no topic.
    fn peek<'a>(
        &'a self,
        consumer: &'a ConsumerOptions,
        partition: &'a TopicPartition,
        offset: i64,
    ) -> BoxFuture<'a, Result<PartitionRecords>>;

    /// Members of a group; `None` when there is no such group.
    fn describe_group(&self, group: &str) -> BoxFuture<'_, Result<Option<GroupDescription>>>;

    /// Sets (`Some`) or removes (`None`) committed offsets of a group without members.
    fn alter_group_offsets(
        &self,
        group: &str,
        offsets: Vec<(TopicPartition, Option<i64>)>,
    ) -> BoxFuture<'_, Result<()>>;

    /// Deletes an empty group and its offsets. Succeeds if the group does not exist.
    fn delete_group(&self, group: &str) -> BoxFuture<'_, Result<()>>;
}

/// Appends a source task's records.
///
/// Records are numbered from 0 in the order of [`BusProducer::append`], and collected into batches.
/// [`BusProducer::acks`] returns the length of the acknowledged prefix and the completed batches. Invariant 7 needs the
/// prefix for an offset that covers all earlier records. It needs the completed batches for an offset that covers only
/// one source partition.
pub trait BusProducer: Send {
    /// Loads a topic's metadata and returns its partition count, or `None` if it does not exist. With `create`, the
    /// broker may create it (`auto.create.topics.enable`).
    fn load_topic<'a>(&'a mut self, topic: &'a Arc<str>, create: bool) -> BoxFuture<'a, Result<Option<i32>>>;

    /// Checks at once whether a loaded topic has new partitions. That also happens by itself, every ten seconds.
    fn refresh_topic<'a>(&'a mut self, topic: &'a str) -> BoxFuture<'a, ()>;

    /// Copies a record into the open batch of its partition without blocking. Returns the batch's id, which is the
    /// number of its first record. Full batches are submitted. Fails with [`BusError::UnknownTopic`] until
    /// [`BusProducer::load_topic`] has found the topic.
    fn append(&mut self, record: ProducerRecord<'_>) -> Result<u64>;

    /// Whether the open and in-flight batches together are below the byte limit.
    fn has_capacity(&self) -> bool;

    /// Waits for [`BusProducer::has_capacity`].
    fn wait_for_capacity(&mut self) -> BoxFuture<'_, Result<()>>;

    /// Submits the open batches whose linger time has passed, if their partition has nothing in flight. The other
    /// batches keep filling until a response arrives. Called after each poll of the source.
    fn submit_idle(&mut self) -> Result<()>;

    /// Submits all open batches whose linger time has passed. Called when the source has no more records for now.
    fn submit_lingered(&mut self) -> Result<()>;

    /// Submits all open batches.
    fn flush(&mut self) -> Result<()>;

    /// The acknowledgements and rejections so far.
    fn acks(&mut self) -> AckReport;

    /// Fills [`AckReport::metadata`] for the records appended from now on, and forgets earlier ones. Call it while no batch is
    /// open. It costs time and memory for each record.
    fn track_metadata(&mut self);

    /// Waits for a new acknowledgement or rejection. Returns at once if nothing is in flight.
    fn progress(&mut self) -> BoxFuture<'_, ()>;

    /// Counts a rejected batch as done, so that the acknowledged prefix advances past it. Only for a task that
    /// tolerates the loss (`errors.tolerance=all`).
    fn accept_failure(&mut self, first: u64);

    /// Waits until all records are acknowledged and commits their transaction. May be called again after a retriable error, or after its
    /// future was dropped. Needs [`ProducerOptions::transactional_id`].
    fn commit_transaction(&mut self) -> BoxFuture<'_, Result<()>>;

    /// Aborts the open transaction, if there is one. Works for a revoked owner too.
    fn abort_transaction(&mut self) -> BoxFuture<'_, Result<()>>;

    /// Bytes open or in flight.
    fn bytes_in_flight(&self) -> usize;

    /// Frees the buffers that are kept for future batches.
    fn release_idle_memory(&mut self) {}
}

/// A sink task's membership and fetch positions.
///
/// Heartbeats continue in the background between polls, and the next poll reports a rebalance. The member leaves its
/// group when its owner token is revoked.
pub trait BusConsumer: Send {
    /// Returns the next event: a rebalance step to act on, records, or nothing within `max_wait`. The future is not
    /// cancel safe: use [`BusConsumer::waker`] to end a poll early.
    fn poll(&mut self, max_wait: Duration) -> BoxFuture<'_, Result<ConsumerEvent>>;

    /// Makes a running [`BusConsumer::poll`] return [`ConsumerEvent::Idle`] early.
    fn waker(&self) -> Arc<Notify>;

    /// Whether [`BusConsumer::poll`] never blocks its thread, so that it may run on the async runtime.
    fn is_nonblocking(&self) -> bool {
        false
    }

    /// Commits all entries by one request, each with its metadata.
    fn commit(&mut self, offsets: Vec<(TopicPartition, i64, String)>) -> BoxFuture<'_, Result<()>>;

    /// Moves the fetch position of an owned partition.
    fn seek(&mut self, partition: &TopicPartition, offset: i64) -> Result<()>;

    /// Pauses (`true`) or resumes (`false`) all fetching. The consumer stays in its group.
    fn set_paused(&mut self, paused: bool);

    /// Pauses or resumes one partition, independently of [`BusConsumer::set_paused`]. A rebalance resumes it. Has no effect on a
    /// partition that is not owned.
    fn set_partition_paused(&mut self, partition: &TopicPartition, paused: bool);

    /// The number of records between the positions and the known end offsets of the owned partitions.
    fn lag(&self) -> u64;

    /// The same for one partition; `None` if it is not owned, or its position is not known yet.
    fn lag_of(&self, partition: &TopicPartition) -> Option<u64>;

    /// The id of a subscribed topic. A recreated topic has a new id.
    fn topic_id(&self, _topic: &str) -> Option<String> {
        None
    }

    /// Whether no [`ConsumerEvent::Assigned`] is to come until a subscribed topic exists. A consumer that joins its group
    /// without topics gets an empty assignment instead.
    fn awaits_topics(&self) -> bool {
        false
    }

    /// The transient error that caused the last [`BusConsumer::poll`] to return nothing.
    fn transient_error(&self) -> Option<String> {
        None
    }

    /// Takes the records that were deleted before they were read, since the last call.
    fn take_lost(&mut self) -> Vec<LostRecords> {
        Vec::new()
    }

    /// Takes the records that polls have skipped since the last call, because the log has lost them.
    fn take_unrecoverable(&mut self) -> Vec<LostRecords> {
        Vec::new()
    }

    /// Leaves the group.
    fn close(&mut self) -> BoxFuture<'_, Result<()>>;
}

/// Reads the committed records of a whole topic, then follows it. For the config, offset and status stores.
pub trait TopicReader: Send {
    /// Records in order per partition; empty when none came within `max_wait`. The future may be dropped.
    fn next(&mut self, max_wait: Duration) -> BoxFuture<'_, Result<Vec<TopicRecord>>>;

    /// Position (next offset to read) of each partition.
    fn positions(&self) -> Vec<(i32, i64)>;

    /// Reads each partition up to the end offset that it had when this call began. Waits for the transactions that were
    /// open at that time.
    fn read_to_end<'a>(&'a mut self, each: &'a mut (dyn FnMut(TopicRecord) + Send)) -> BoxFuture<'a, Result<()>>;
}
