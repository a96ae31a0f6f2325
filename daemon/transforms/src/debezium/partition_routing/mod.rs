//! `PartitionRouting`: chooses a change event's partition from the hash of some of its fields.

mod hash;
mod transform;

pub(super) use transform::PartitionRouting;
