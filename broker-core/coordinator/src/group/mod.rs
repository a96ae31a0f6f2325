//! Groups of the classic and of the consumer protocol, and their committed offsets.
//!
//! [`GroupCoordinator`] handles the group requests. A group is a pure state machine (`machine` or `consumer`), stored
//! in an entry with its offsets. Requests step the machine under the entry's lock. Persistent changes go through a
//! partition's write queue into `__consumer_offsets`; [`super::runtime`] owns that queue, and loads and unloads
//! partitions. Invariants:
//! - no response is sent before the record that it depends on is durable (invariants 1 and 7);
//! - offsets in memory change only after their record is durable, in log order: memory is a replay of the log;
//! - no lock is held across an await.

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
mod machine;
#[cfg(test)]
pub(super) mod memory_log;
mod offsets;
mod options;
mod partitioner;

mod records;
mod retention;
mod retention_policy;
#[cfg(test)]
mod tests;
mod transactional_writes;
mod writes;

pub use committed::CommittedOffsets;
pub use coordinator::{GroupCoordinator, WeakGroupCoordinator};
pub use machine::GroupError;
pub use options::{Caller, GroupCoordinatorOptions, ProtectedGroups, TopicLookup};
pub use partitioner::partition_for;

/// The topic that holds groups and committed offsets. Compacted.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
