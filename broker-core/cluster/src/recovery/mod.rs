//! Disaster recovery: makes a stopped node the only voter of a new [generation](super::generation) of its cluster. Its data is that
//! of a survivor, of a file backup, or of a checkpoint, and the same rules apply to all three.
//!
//! Invariants 1 and 4 do not hold for records that the node lacks. So recovery has two steps: [`Recovery::prepare`] or
//! [`Recovery::restore`] reports the possible loss, and [`Recovery::commit`] performs the recovery.

mod copied;
mod error;
mod gaps;
mod last_run;
mod latest;
mod logs;
mod other_nodes;
mod report;
mod restored;
mod steps;

pub use error::RecoveryError;
pub use last_run::LastRun;
pub use report::{PartitionAtRisk, RecoveryReport, RestoreReport, Risk, UndecidedTransaction};
pub use restored::{RestoreOptions, staging_dir};
pub use steps::{Recovery, WorkerState};
