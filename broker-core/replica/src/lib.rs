//! Partitions as replicas: leader epoch, in-sync replicas, high watermark, and the requests that wait for them.
//!
//! Handlers and coordinators reach a log only through a [`Partition`] of the [`ReplicaManager`]. Waiting produce and
//! fetch requests are woken by the log's observer calls, never by polling.

mod adopt;
mod append_gate;
mod cluster;
mod context;
mod copy;
mod divergence;
mod error;
mod fetch_session;
mod fetch_signal;
mod fetchers;
mod follow;
mod follower_reads;
mod growth;
mod holes;
mod isr;
mod joining;
mod local_start;
mod manager;
mod missed_deletes;
mod partition;
mod repair;
mod resume;
mod roles;
mod scrubber;
pub mod state;
#[cfg(test)]
mod tests;
pub mod tiering;
mod topics;
mod traffic;
mod waiters;
mod waits;

pub use append_gate::AppendGate;
pub use cluster::{ClusterLink, LinkError};
pub(crate) use context::ReplicaContext;
pub use error::ReplicaError;
pub use fetch_signal::{FetchSignal, GrowthMark, Watch};
pub use isr::FollowerId;
pub use local_start::{ANY_REPLICA, EARLIEST_LOCAL};
pub use manager::ReplicaManager;
pub use partition::{AppendRules, Partition, PendingAppend, PendingDeletion, ReadOptions, Reader};
pub use repair::{incomplete_replicas, log_positions};
pub use topics::TopicRef;
pub use traffic::{Counter, Traffic};
