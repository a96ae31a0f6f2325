//! Coordinators: they keep what clients agree on (groups, committed offsets, transactions) in internal topics.

pub mod group;
pub mod runtime;
pub mod transaction;
