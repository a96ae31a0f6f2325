//! A group of the consumer protocol (KIP-848) as a pure state machine: no I/O, no clock, no locks, no randomness.
//!
//! A change of members, subscriptions or topics raises the *group epoch*. An assignor then computes a *target* for each member. Each member
//! moves to its target in its own heartbeats: it gives up partitions first, and gets a partition once no other member holds it.
//!
//! A step notes the records that it changed. The coordinator writes them before it responds (see `journal`).

mod assignor;
mod classic;
mod epochs;
mod group;
mod heartbeat;
mod member;
mod members;
mod migration;
mod partition;
mod reconcile;
mod record_key;
mod records;
mod restore;
mod target;

pub(super) use assignor::Assignor;

pub(super) use group::{ConsumerGroup, ConsumerGroupState};
pub(super) use heartbeat::{Heartbeat, HeartbeatOutcome, JOIN_EPOCH, STATIC_LEAVE_EPOCH};
pub(super) use member::Member;
pub(super) use partition::{Partition, by_topic, partitions_of};
pub(super) use record_key::RecordKey;
pub(super) use restore::StoredGroup;
pub(super) use target::compile_regex;
