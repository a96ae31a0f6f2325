//! The controller's decisions in a cluster: pure functions from the metadata image to the records that change it.
//!
//! They say who leads a partition and who is in sync when brokers come, go, fall behind or are to be replaced. The node that
//! leads the metadata quorum calls them; nothing here waits, reads a clock or touches a disk, so that a simulation can drive
//! thousands of schedules. The rules are Kafka's, with KIP-966's eligible leaders.

mod balance;
mod brokers;
mod draining;
mod elections;
mod growth;
mod isr;
mod log_election;
#[cfg(test)]
mod log_election_tests;
mod reassignment;
mod takeover;
#[cfg(test)]
mod tests;

use super::image::{MetadataImage, TopicImage};

pub use balance::balance;
pub use brokers::{AdmissionError, Registration, admit, change_states, register, remove_broker, withdraw};
pub use draining::{drain, drain_broker};
pub use elections::settle;
pub use elections::{ElectionError, elect_preferred, prefer_first_replicas};
pub use growth::{Replication, SAFE_FACTOR, grow_replication};
pub use isr::{InSyncReplica, IsrChange, IsrError, alter_isr, resign};
pub use log_election::{ElectionMode, LogPosition, ReplicaReport, Reports, elect_by_logs, may_be_electable, reclaim};
pub use reassignment::{ReassignmentError, reassign};
pub use takeover::{take_over_all, transfer_leadership};

/// What topics want of the controller.
pub trait TopicRules {
    /// `min.insync.replicas` of a topic, at least 1.
    fn min_insync_replicas(&self, image: &MetadataImage, topic: &TopicImage) -> usize;

    /// Whether somebody chose `min.insync.replicas`, for the topic or for all.
    fn has_chosen_min_insync(&self, image: &MetadataImage, topic: &TopicImage) -> bool;

    /// `unclean.leader.election.enable` of a topic.
    fn unclean_leader_election(&self, image: &MetadataImage, topic: &TopicImage) -> bool;

    /// Whether a topic keeps its replicas and its preferred leader while nothing forces another one on it.
    fn stays_in_place(&self, _topic: &TopicImage) -> bool {
        false
    }
}

/// What a broker is good for at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It may lead and be in sync.
    Full,
    /// It is about to stop: it still leads what nobody else can.
    Leaving,
    /// It is silent, or not there.
    Gone,
}

/// Where a broker of the image stands.
pub(crate) fn standing(image: &MetadataImage, broker: i32) -> Standing {
    use super::image::BrokerState;
    match image.brokers.get(&broker).map(|broker| broker.state) {
        Some(BrokerState::Active) => Standing::Full,
        Some(BrokerState::Stopping) => Standing::Leaving,
        Some(BrokerState::Fenced) | None => Standing::Gone,
    }
}
