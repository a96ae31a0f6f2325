//! Partitions as replicas: leader epoch, in-sync replicas, high watermark, and who waits for them.
//!
//! Handlers and coordinators reach a log only through a [`Partition`] of the [`ReplicaManager`]. Waiting produce and
//! fetch requests are woken by the log's observer calls, never by polling.

mod adopt;
mod cluster;
mod copy;
mod divergence;
mod error;
mod fetch_session;
mod fetch_signal;
mod fetchers;
mod follow;
mod growth;
mod isr;
mod manager;
mod partition;
mod repair;
mod roles;
mod scrubber;
pub mod state;
#[cfg(test)]
mod state_examples;
#[cfg(test)]
mod state_tests;
#[cfg(test)]
mod tests;
mod throttle;
mod traffic;
mod waits;

pub use cluster::{ClusterLink, LinkError};
pub use error::ReplicaError;
pub use fetch_signal::Watch;
pub use fetch_signal::{FetchSignal, GrowthMark};
pub use isr::FollowerId;
pub use manager::{ReplicaManager, TopicRef};
pub use partition::{AppendRules, Partition, PendingAppend, PendingDeletion, ReadOptions, Reader};
pub use repair::{incomplete_replicas, log_positions};
pub(crate) use roles::ReplicaContext;
pub use traffic::Counter;
pub use traffic::Traffic;
