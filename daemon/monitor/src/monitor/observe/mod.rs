//! The jobs that ask brokers, databases, plugins and disks. Any of these may hang. The responses go into the monitor's state,
//! or into notes if only one worker may ask.

pub(super) mod advice;
pub(super) mod deleted_topics;
pub(super) mod foreign_tables;
pub(super) mod local_paths;
pub(crate) mod pipeline_checks;
pub(super) mod profiling;
mod retention;
pub(super) mod sink_positions;
pub(super) mod slot_watch;
pub(super) mod unerased_copies;
