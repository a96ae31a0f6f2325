//! Groups of the classic and of the consumer protocol, and their committed offsets.
//!
//! [`GroupCoordinator`] answers the group requests. A group is a pure state machine ([`machine`] or `consumer`) in an entry with its offsets;
//! requests step the machine under the entry's lock, and what must last goes through a partition's write queue into
//! `__consumer_offsets` ([`super::runtime`], which also loads partitions and lets go of them). Rules that hold here:
//! - nothing is answered before the record it rests on is durable (invariants 1 and 7);
//! - offsets in memory change only after their record is durable, in log order: memory is a replay of the log;
//! - no lock is held across a wait.

mod any_group;
mod committed;
mod consumer;
mod coordinator;
mod entry;
mod error_map;
mod groups;
mod handlers;
mod inner;
mod journal;
mod loader;
pub mod machine;
#[cfg(test)]
pub(super) mod memory_log;
mod offsets;
mod options;
mod partitioner;
mod pending_offsets;
mod records;
mod retention;
#[cfg(test)]
mod tests;
mod transactional_writes;
mod writes;

pub use committed::CommittedOffsets;
pub(crate) use consumer::ConsumerGroupOptions;
pub use coordinator::{GroupCoordinator, WeakGroupCoordinator};
pub use options::{Caller, GroupCoordinatorOptions, ProtectedGroups, TopicLookup};
pub use partitioner::partition_for;

/// The topic that holds groups and committed offsets. Compacted.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
