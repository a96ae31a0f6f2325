//! A classic consumer group as a pure state machine: no I/O, no clock, no locks, no randomness.
//!
//! Each input is a step: a method takes the input and the time, changes the state, and returns [`Output`]s for the
//! coordinator to apply. The coordinator also calls [`Group::tick`] at [`Group::next_deadline`]. A waiting request is
//! identified only by its [`Ticket`].
//!
//! Invariants after every step, which the simulation in `tests` checks:
//! - a generation has exactly one leader, and it is a member;
//! - a SyncGroup returns an assignment only for the current generation, and only after the assignment was persisted;
//! - in Stable every member's assignment is set by the leader of that generation (possibly empty);
//! - a member is removed when its session timeout passes, unless it has a parked request;
//! - a member id that lost its `group.instance.id` to a newer one can neither heartbeat, sync nor commit;
//! - every ticket is completed at most once, and a member's tickets are completed when it is removed.

mod admission;
mod generation;
mod group;
mod member;
mod members;
mod outbox;
mod pending;
mod persistence;
mod rebalance;
mod requests;
mod step;
mod subscription;
#[cfg(test)]
mod tests;

pub(crate) use group::Group;
pub(crate) use member::Member;
pub use step::GroupError;
pub(crate) use step::*;
pub(crate) use subscription::CONSUMER_PROTOCOL_TYPE;
#[cfg(test)]
pub(crate) use subscription::subscription as test_subscription;
