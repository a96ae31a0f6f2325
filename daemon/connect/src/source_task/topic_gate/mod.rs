//! Keeps the records of a CDC task out of the topics that other sources have; see [`crate::topic_claims`].

mod gate;
mod requests;
mod takeover;

pub(super) use gate::TopicGate;
