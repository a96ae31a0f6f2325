//! Watermarks: stream time downstream of a repartition topic is the minimum over the upstream tasks.
//!
//! Nothing is added to the topics for it. Each commit of an upstream task reports, in the metadata of its offsets, the largest timestamp that
//! the task has written. Every instance reads the group's offsets and then the end offsets of the topics ([`monitor`]). Whatever a commit
//! covers lies before those end offsets, so a downstream task may use the reported times once it has read that far ([`tracker`]).
//!
//! An upstream task is idle only if it has committed the end of its input. A task that was killed commits nothing, so it holds the watermark
//! back as soon as its input grows.

mod monitor;
mod plan;
mod snapshot;
mod tracker;

pub(super) use monitor::{Snapshots, start_monitor};
pub(super) use plan::WatermarkPlan;
pub(super) use tracker::Watermarks;
