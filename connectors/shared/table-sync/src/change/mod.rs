//! Finds the changes of a table that no row event has carried, and says what each one means for a copy.

pub(crate) mod announcement_request;
pub(crate) mod diff;
pub(crate) mod doubts;
pub(crate) mod earlier_files;
pub(crate) mod forget_tables;
pub(crate) mod log_repair;
mod model;
pub(crate) mod repair_end;
pub(crate) mod restore_suspicion;
mod scope;
mod subject;

pub use model::{Certainty, Change, LogRepair, StreamEvent, Unlogged};
pub use scope::RowScope;
pub use subject::ChangeSubject;
