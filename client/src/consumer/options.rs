//! How a consumer behaves, and what it says.

use super::assignor::{Assignor, TopicPartition, default_assignors};
use std::{sync::Arc, time::Duration};

/// Where to start without a committed offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the log start.
    #[default]
    Earliest,
    /// At the end.
    Latest,
    /// Nowhere: an error.
    None,
}

/// Which topics.
#[derive(Clone)]
pub enum Subscription {
    /// These.
    Topics(Vec<String>),
    /// All whose name fits, the broker's own excepted.
    Matching(Arc<dyn Fn(&str) -> bool + Send + Sync>),
}

/// How a consumer behaves.
#[derive(Clone)]
pub struct ConsumerOptions {
    /// `group.id`.
    pub group: String,
    /// `group.instance.id` (KIP-345): a member that comes back under it takes its old place at once, and
    /// whoever held that place is fenced. `None` for a dynamic member.
    pub instance_id: Option<String>,
    /// Topics.
    pub subscription: Subscription,
    /// `auto.offset.reset`.
    pub offset_reset: OffsetReset,
    /// `isolation.level`.
    pub read_committed: bool,
    /// `fetch.max.bytes`.
    pub fetch_bytes: usize,
    /// `session.timeout.ms`.
    pub session_timeout: Duration,
    /// `heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// `max.poll.interval.ms`.
    pub rebalance_timeout: Duration,
    /// How often partition counts are looked up again; every second while a topic is missing.
    pub metadata_max_age: Duration,
    /// Deadline of a request that has none of its own.
    pub request_timeout: Duration,
    /// `partition.assignment.strategy`: in the order in which this member prefers them.
    pub assignors: Vec<Arc<dyn Assignor>>,
}

impl ConsumerOptions {
    /// Kafka's defaults, except that a group without commits starts at the beginning.
    pub fn new(group: impl Into<String>, topics: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            group: group.into(),
            instance_id: None,
            subscription: Subscription::Topics(topics.into_iter().map(Into::into).collect()),
            offset_reset: OffsetReset::default(),
            read_committed: false,
            fetch_bytes: 1024 * 1024,
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(3),
            rebalance_timeout: Duration::from_secs(300),
            metadata_max_age: Duration::from_secs(30),
            request_timeout: Duration::from_secs(30),
            assignors: default_assignors(),
        }
    }
}

/// A consumer's place in its group. The group rejects a transaction's offsets when the consumer has lost that place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMetadata {
    /// `group.id`.
    pub group: String,
    /// Member id; empty outside of a membership.
    pub member: String,
    /// Generation; -1 outside of a membership.
    pub generation: i32,
    /// `group.instance.id`.
    pub instance_id: Option<String>,
}

/// A partition that came, with its last commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Added {
    /// Topic.
    pub topic: Arc<str>,
    /// Partition.
    pub partition: i32,
    /// Committed offset.
    pub committed: Option<i64>,
    /// Its metadata.
    pub metadata: String,
}

/// What a poll found.
#[derive(Debug)]
pub enum Event {
    /// Nothing within the wait.
    Idle,
    /// These partitions go away with the next poll, or, with `lost`, are gone.
    Revoked {
        /// Partitions.
        partitions: Vec<TopicPartition>,
        /// Whether another member may have them already.
        lost: bool,
    },
    /// These partitions are now owned (all of them, since rebalancing is eager).
    Assigned(Vec<Added>),
    /// There are records: [`Consumer::take`] them.
    Records,
}

/// Records that were deleted, by retention or by request, before they were read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lost {
    /// Topic.
    pub topic: Arc<str>,
    /// Partition.
    pub partition: i32,
    /// Offset of the first one.
    pub from: i64,
    /// Offset behind the last one, where reading continues.
    pub to: i64,
}

/// Records taken of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Taken {
    /// Topic.
    pub topic: Arc<str>,
    /// Partition.
    pub partition: i32,
    /// Position after them.
    pub next_offset: i64,
}
