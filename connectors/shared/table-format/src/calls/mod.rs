//! The extension calls between the worker and its sinks, and the values that they carry (ADR 31).
//!
//! A sink may run in a library or in another process, so the name and the members of a call must never change.

mod endpoint_fault;
mod failure;
mod marking;
mod renames;
mod skips;
mod stops;
mod stored_offsets;
mod target_check;
mod topics;

pub use endpoint_fault::EndpointFault;
pub use failure::{FailureClass, TableFailure, TableId};
pub use marking::{Marking, ReadMarking};
pub use renames::FollowsRenames;
pub use skips::{FindSkippedChange, HasOpenGap, ReadSettledTime};
pub use stops::{CheckTable, ReportStops, Retry, StopReporter, StoppedTable};
pub use stored_offsets::{AlterOffsetsStep, FindReplayStart};
pub use target_check::CheckTarget;
pub use topics::MayKeepTopic;
