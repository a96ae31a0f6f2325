//! The indexes by which nodes and stores refer to each other.

/// The index of a node in its topology.
pub(crate) type NodeId = usize;

/// The index of a store in its topology.
pub(crate) type StoreId = usize;
