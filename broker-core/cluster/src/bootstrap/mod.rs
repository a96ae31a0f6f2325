//! Nodes with identical settings form exactly one cluster, in whatever order they start.
//!
//! An [`EmptyNode`] polls the addresses in `node.join` before it opens a log. It joins a cluster that it finds. Otherwise [`decision`]
//! chooses one founder, and [`Markers`] carry that choice across crashes.

mod decision;
mod empty_node;
mod markers;

pub use empty_node::EmptyNode;
pub use markers::Markers;
