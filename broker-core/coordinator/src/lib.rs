//! The group and transaction coordinators. They store groups, committed offsets and transactions in internal topics.

pub mod group;
pub mod runtime;
pub mod transaction;
