//! Watermarks: stream time downstream of a repartition topic is the minimum over the upstream tasks.
//!
//! Watermarks add no records to the topics. Each commit of an upstream task reports, in its offset metadata, the
//! largest timestamp that the task has written. Every instance reads the group's offsets and then the topics' end
//! offsets ([`monitor`]). All records that a commit covers lie before those end offsets. So a downstream task may use
//! the reported times once it has read up to the end offsets ([`tracker`]).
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
