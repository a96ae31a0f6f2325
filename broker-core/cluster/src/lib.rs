//! Several nodes as one cluster: founding it, joining it, and what its nodes say to each other.
//!
//! A node alone has a metadata log of its own. When another asks to join, the running node founds the consensus ([`founding`]) and lets the
//! other in ([`admission`]). From then on each node keeps itself registered ([`registration`]), and the one that leads the consensus is the
//! controller ([`controller`]): it watches over the others, elects leaders and gives topics their replicas. What it decides is in
//! [`levada_broker_quorum::cluster`]; this module does the waiting and asking. Each node also notices by itself when another one dies
//! ([`failure_detector`]), and elects leaders for its partitions that have none ([`elections`]). If the majority is lost for good,
//! [`recovery`] starts a new [`generation`] of the cluster from one node. Empty nodes with identical settings choose their founder in
//! [`bootstrap`].

mod admission;
mod bootstrap;
mod calls;
mod controller;
mod discovery;
mod disk_health;
mod elections;
mod failure_detector;
mod fork_check;
mod founding;
mod generation;
mod identity;
mod isr_changes;
mod join;
mod lag;
mod lease;
mod links;
mod liveness;
mod metrics;
mod node;
mod recovery;
mod registration;
mod rules;
mod secret;
mod seeds;
mod startup_guard;
mod status;
mod voters;

pub use bootstrap::{EmptyNode, Markers};
pub use calls::{NodeAnswer, NodeCall, NodeRequest};
pub use elections::Survey;
pub use fork_check::resolve_fork;
pub use generation::Generation;
pub use generation::{fence_of, record_fence};
pub use identity::Identity;
pub use identity::IdentityError;
pub use join::JoinError;
pub use join::{advertise_founder, join, refresh_host};
pub use links::Links;
pub use metrics::ClusterMetrics;
pub use node::Cluster;
pub use node::ClusterOptions;
pub use recovery::{PartitionAtRisk, Recovery, RecoveryError, RecoveryReport, Risk};
pub use rules::ConfiguredRules;
pub use secret::{JoinSecret, SecretError};
pub use seeds::malformed_seed;
pub use status::{ClusterStatus, NodeStatus};
pub use status::{QuorumMember, QuorumView};
