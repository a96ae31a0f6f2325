//! Records, options and results of the [`crate::Bus`].

use super::BusError;
use bytes::Bytes;
use levada_connector_api::{Committed, RawHeader, RecordMetadata, TimestampType, TopicPartition};
use levada_java_compat::regex::JavaRegex;
use std::{sync::Arc, time::Duration};

/// The batching options and limits of a producer.
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// `client.id`.
    pub client_id: String,
    /// `compression.type`: `none`, `gzip`, `snappy`, `lz4` or `zstd`.
    pub compression: String,
    /// `compression.zstd.level`, if it is set.
    pub zstd_level: Option<i32>,
    /// Whether a node's own broker gets the batches with transparent compression, instead of with `compression`.
    pub transparent_compression: bool,
    /// The topics that `transparent_compression` does not apply to.
    pub uncompressed_topics: Vec<String>,
    /// Bytes at which an open batch is submitted.
    pub batch_bytes: usize,
    /// Bytes that may be open or in flight together.
    pub max_in_flight_bytes: usize,
    /// `linger.ms`: how long an open batch that is not full waits for more records.
    pub linger: Duration,
    /// `transactional.id`. With one, every record belongs to a transaction, and earlier producers with the same id are fenced.
    pub transactional_id: Option<String>,
    /// `transaction.timeout.ms`: the log aborts a transaction that is open for longer.
    pub transaction_timeout: Duration,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            client_id: "connector-producer".to_owned(),
            compression: "none".to_owned(),
            zstd_level: None,
            transparent_compression: false,
            uncompressed_topics: Vec::new(),
            batch_bytes: 512 * 1024,
            max_in_flight_bytes: 8 * 1024 * 1024,
            linger: Duration::ZERO,
            transactional_id: None,
            transaction_timeout: Duration::from_secs(60),
        }
    }
}

/// A record to append; only borrowed, the producer copies what it needs.
#[derive(Clone, Copy, Debug)]
pub struct ProducerRecord<'a> {
    /// The topic's name.
    pub topic: &'a Arc<str>,
    /// Partition, or `None`: murmur2 of the key, or sticky without a key.
    pub partition: Option<i32>,
    /// Key.
    pub key: Option<&'a [u8]>,
    /// Value.
    pub value: Option<&'a [u8]>,
    /// Milliseconds since the epoch; `None` for now.
    pub timestamp: Option<i64>,
    /// Headers.
    pub headers: &'a [RawHeader],
}

/// The outcomes of appended records.
#[derive(Debug, Default)]
pub struct AckReport {
    /// Every record with a number below this is acknowledged (or accepted as lost).
    pub acknowledged: u64,
    /// The batches that were acknowledged or accepted as lost since the last report, including those beyond the prefix,
    /// by the ids that [`super::BusProducer::append`] returned.
    pub done: Vec<u64>,
    /// How many records were acknowledged since the last report.
    pub written: u64,
    /// The topics of those records, each with the offset after some of them. A broker may return none for a resent batch.
    pub end_offsets: Vec<(Arc<str>, Option<i64>)>,
    /// Batches rejected since the last report.
    pub failures: Vec<ProduceFailure>,
    /// Where the next records in append order were written; `None` for one that was accepted as lost. Empty without
    /// [`super::BusProducer::track_metadata`].
    pub metadata: Vec<Option<RecordMetadata>>,
}

/// A batch that the log rejected permanently.
#[derive(Clone, Debug)]
pub struct ProduceFailure {
    /// The number of the batch's first record, which is the batch's id.
    pub first: u64,
    /// How many records it held.
    pub records: usize,
    /// Topic partition.
    pub partition: TopicPartition,
    /// The reason for the rejection.
    pub error: BusError,
}

/// Where a group member without a committed offset starts (`auto.offset.reset`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the start.
    #[default]
    Earliest,
    /// At the end.
    Latest,
    /// Fail with an error.
    None,
}

/// How a group divides its partitions (`partition.assignment.strategy`). Every member also offers `Range`, so that it can
/// share a group with a member that has another strategy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AssignmentStrategy {
    /// Divides each topic by itself, as Kafka Connect does. So one member gets all topics that have one partition.
    #[default]
    Range,
    /// Deals the partitions of all topics in turn.
    RoundRobin,
    /// Divides the partitions of all topics evenly, and moves as few as it can.
    Sticky,
}

/// The options of a consumer group member.
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// `client.id`.
    pub client_id: String,
    /// `group.id`.
    pub group: String,
    /// `group.instance.id`: a task that rejoins with it need not wait for its old session to expire.
    pub instance_id: Option<String>,
    /// Topics by name.
    pub topics: Vec<String>,
    /// Topics by regular expression, instead of names; matched in full.
    pub topics_regex: Option<JavaRegex>,
    /// Topics that `topics_regex` never matches.
    pub excluded_topics: Vec<String>,
    /// What begins further such topics.
    pub excluded_prefix: Option<String>,
    /// `auto.offset.reset`.
    pub offset_reset: OffsetReset,
    /// `isolation.level=read_committed`.
    pub read_committed: bool,
    /// The maximum bytes of one fetch.
    pub fetch_bytes: usize,
    /// The maximum records of one poll.
    pub max_poll_records: usize,
    /// `session.timeout.ms`.
    pub session_timeout: Duration,
    /// `heartbeat.interval.ms`. A rebalance lasts until every member has sent a heartbeat, so this interval delays the
    /// partitions of a task that moves.
    pub heartbeat_interval: Duration,
    /// `max.poll.interval.ms`: how long the group waits for this member in a rebalance.
    pub rebalance_timeout: Duration,
    /// `metadata.max.age.ms`: how soon new topics and partitions are found.
    pub metadata_max_age: Duration,
    /// The strategy that this member prefers.
    pub assignment: AssignmentStrategy,
    /// Whether the group's only member, or any with a sticky assignment, keeps its partitions when it gets further ones.
    /// It then gets a revocation without partitions, at which it should commit. librdkafka always revokes all of them.
    pub keeps_partitions: bool,
}

impl ConsumerOptions {
    /// Whether the subscription has `topic`, or would have it if it existed.
    pub fn selects(&self, topic: &str) -> bool {
        self.topics.iter().any(|named| named == topic) || self.pattern_selects(topic)
    }

    /// Whether `topics_regex` selects `topic`. Returns false if the match exceeds the step limit.
    pub(crate) fn pattern_selects(&self, topic: &str) -> bool {
        !self.excluded_topics.iter().any(|excluded| excluded == topic)
            && self.excluded_prefix.as_ref().is_none_or(|prefix| !topic.starts_with(prefix))
            && self.topics_regex.as_ref().is_some_and(|regex| regex.matches(topic).unwrap_or(false))
    }
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            client_id: "connector-consumer".to_owned(),
            group: String::new(),
            instance_id: None,
            topics: Vec::new(),
            topics_regex: None,
            excluded_topics: Vec::new(),
            excluded_prefix: None,
            offset_reset: OffsetReset::default(),
            read_committed: true,
            fetch_bytes: 1024 * 1024,
            max_poll_records: 10_000,
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_millis(500),
            rebalance_timeout: Duration::from_secs(300),
            metadata_max_age: Duration::from_secs(30),
            assignment: AssignmentStrategy::default(),
            keeps_partitions: false,
        }
    }
}

/// The result of a poll.
#[derive(Debug)]
pub enum ConsumerEvent {
    /// No event arrived before the timeout.
    Idle,
    /// These partitions are being revoked: finish their work, commit, and poll again. With `lost`, another member
    /// already owns them and nothing may be committed for them.
    Revoked {
        /// The partitions.
        partitions: Vec<TopicPartition>,
        /// Whether the member has already lost them.
        lost: bool,
    },
    /// These partitions were assigned, with their committed offsets. Fetching starts at the committed offset, or
    /// according to `offset_reset`, unless [`super::BusConsumer::seek`] moves it.
    Assigned {
        /// The newly assigned partitions.
        added: Vec<Committed>,
        /// All partitions that the member now owns.
        owned: Vec<TopicPartition>,
    },
    /// Records, grouped by partition.
    Records(Vec<PartitionRecords>),
}

/// Records that were gone before a group read them: deleted by retention or by request, or lost by the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostRecords {
    /// Topic partition.
    pub partition: TopicPartition,
    /// Offset of the first one.
    pub from: i64,
    /// The offset after the last one.
    pub to: i64,
}

/// A group's positions in the topics of its consumer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupPositions {
    /// All partitions of the topics that exist.
    pub partitions: Vec<GroupPosition>,
    /// The topics that do not exist.
    pub missing: Vec<String>,
}

/// A group's position in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupPosition {
    /// Topic partition.
    pub partition: TopicPartition,
    /// The offset that is committed.
    pub committed: Option<i64>,
    /// The offset at which the partition has begun. It is 0, unless the topic was created after a recovery.
    pub first: i64,
    /// The log start offset. If it is beyond `first`, records have been deleted.
    pub start: i64,
    /// The offset after the last record that the consumer may read.
    pub end: i64,
    /// The offset after the last record. It is beyond `end` while a transaction is open.
    pub high_watermark: i64,
}

/// Consecutive records of one partition.
#[derive(Debug)]
pub struct PartitionRecords {
    /// Topic partition.
    pub partition: TopicPartition,
    /// Records in order.
    pub records: Vec<ConsumedRecord>,
    /// The offset after these records, including any control batches and compaction gaps.
    pub next_offset: i64,
}

/// A fetched record; its bytes are slices of the fetched batch.
#[derive(Clone, Debug)]
pub struct ConsumedRecord {
    /// Offset.
    pub offset: i64,
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    /// What the timestamp means.
    pub timestamp_type: TimestampType,
    /// Key.
    pub key: Option<Bytes>,
    /// Value.
    pub value: Option<Bytes>,
    /// Headers. Consecutive records with equal headers may share them.
    pub headers: Arc<[RawHeader]>,
}

/// A record for [`super::Bus::write`].
#[derive(Clone, Debug)]
pub struct WriteRecord {
    /// Partition, or `None` for murmur2 of the key.
    pub partition: Option<i32>,
    /// Key.
    pub key: Bytes,
    /// Value; `None` is a tombstone.
    pub value: Option<Bytes>,
}

/// A record from a [`super::TopicReader`].
#[derive(Clone, Debug)]
pub struct TopicRecord {
    /// Partition.
    pub partition: i32,
    /// Offset.
    pub offset: i64,
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    /// Key.
    pub key: Option<Bytes>,
    /// Value; `None` is a tombstone.
    pub value: Option<Bytes>,
}

/// The description of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDescription {
    /// Name.
    pub name: String,
    /// Partition count.
    pub partitions: i32,
    /// The requested configs that the topic has.
    pub configs: Vec<(String, String)>,
}

/// The description of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// Kafka's state name (`Stable`, `Empty`, ...).
    pub state: String,
    /// How many members it has.
    pub members: usize,
}

/// What an ACL says about a topic, whichever pattern has matched that.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicAcl {
    /// For example `User:alice`.
    pub principal: String,
    /// The client's address, or `*`.
    pub host: String,
    /// Kafka's code of the operation.
    pub operation: i8,
    /// Kafka's code for allowing or denying it.
    pub permission: i8,
}
