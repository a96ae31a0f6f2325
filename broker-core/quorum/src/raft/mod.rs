//! Cluster metadata on several nodes: Raft decides the order of changes, every node applies them to its own image.
//!
//! The consensus is `openraft`'s. This module gives it a log and snapshots on the node's disk ([`log_store`], [`state_machine`]),
//! a way to the other nodes ([`Peers`]) and the seeded randomness that simulations need. [`RaftQuorum`] offers the result as
//! [`super::MetadataQuorum`], like the quorum of a single node.
//!
//! A change names the image offset it was decided on. Whether that is still the newest is looked at when the change is applied, so
//! that every node comes to the same answer.

mod entries;
mod frames;
mod history;
mod log_store;
mod peers;
mod quorum;
mod runtime;
mod snapshot;
mod state_machine;
mod survivor;
#[cfg(test)]
mod tests;

pub use entries::Member;
pub use entries::NodeId;
pub use history::History;
pub use history::StoredLog;
pub use peers::Peers;
pub use peers::{PeerAnswer, PeerError, PeerRequest};
pub use quorum::{MemberState, RaftError, RaftOptions, RaftQuorum};
#[cfg(test)]
pub(crate) use runtime::SeedGuard;
pub use state_machine::Start;
pub use survivor::Survivor;
