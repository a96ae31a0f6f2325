//! The values that both metadata records and the image contain.

use std::sync::Arc;

/// What a dynamic configuration belongs to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConfigResource {
    /// A topic.
    Topic(Arc<str>),
    /// One broker, or all of them.
    Broker(Option<i32>),
}

impl ConfigResource {
    /// Type and name as in the configuration APIs.
    pub(crate) fn wire(&self) -> (i8, String) {
        match self {
            Self::Topic(name) => (2, name.to_string()),
            Self::Broker(id) => (4, id.map(|id| id.to_string()).unwrap_or_default()),
        }
    }

    /// The reverse of [`Self::wire`].
    pub fn from_wire(kind: i8, name: &str) -> Option<Self> {
        match (kind, name) {
            (2, name) => Some(Self::Topic(name.into())),
            (4, "") => Some(Self::Broker(None)),
            (4, id) => id.parse().ok().map(|id| Self::Broker(Some(id))),
            _ => None,
        }
    }
}

/// The state of a registered broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum BrokerState {
    /// It may lead partitions and be in their ISRs.
    Active,
    /// It is shutting down: its leaderships move to other brokers, and it gets no new ones.
    Stopping,
    /// It is unresponsive or has not caught up with the metadata yet. It leads nothing and is in no ISR.
    Fenced,
}

impl BrokerState {
    /// Its number in the metadata log.
    pub(super) fn code(self) -> i8 {
        match self {
            Self::Active => 0,
            Self::Stopping => 1,
            Self::Fenced => 2,
        }
    }

    /// The reverse of [`Self::code`].
    pub(super) fn from_code(code: i8) -> Option<Self> {
        [Self::Active, Self::Stopping, Self::Fenced].into_iter().find(|state| state.code() == code)
    }
}

/// A partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionImage {
    /// The brokers that hold it, the preferred leader first. During a reassignment the target comes first, then the
    /// replicas being removed.
    pub replicas: Vec<i32>,
    /// The in-sync replicas. If none of them is active, the last set is kept, because only its members have all
    /// committed records.
    pub isr: Vec<i32>,
    /// The leader, or -1 if no replica is eligible.
    pub leader: i32,
    /// Incremented when the leader changes or restarts, and when a replica is removed.
    pub leader_epoch: i32,
    /// Raised with each change of this partition.
    pub partition_epoch: i32,
    /// Replicas that a reassignment adds.
    pub adding: Vec<i32>,
    /// Replicas that are removed once the added ones are in sync.
    pub removing: Vec<i32>,
    /// The eligible leader replicas (KIP-966). They left the ISR, but nothing was committed without them, so they may
    /// lead when no ISR member can. The leader asks the controller to drop them before it commits again.
    pub eligible: Vec<i32>,
    /// An unclean election lost records, and the leader has not yet reported that it has recovered.
    pub recovering: bool,
}

impl PartitionImage {
    /// Whether the broker should have every committed record, and so may be elected.
    #[inline]
    pub fn is_candidate(&self, broker: i32) -> bool {
        self.isr.contains(&broker) || self.eligible.contains(&broker)
    }

    /// How many replicas must be in sync to commit a record when the topic's `min.insync.replicas` is `wanted`. It
    /// never exceeds the number of replicas before a reassignment, so that a growing topic stays writable.
    #[inline]
    pub fn min_insync(&self, wanted: usize) -> usize {
        wanted.min(self.replicas.len().saturating_sub(self.adding.len())).max(1)
    }
}
