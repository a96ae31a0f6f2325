//! What the monitor remembers between two passes. Jobs write it, and anyone reads it without waiting for them.
//!
//! [`Monitor`] holds all of it. [`Profiles`] has the topology, in which the health, the checks and the repairs find a
//! connector's neighbours.

mod ages;
mod copies;
mod gone_tables;
mod holds;
mod memo;
mod monitor;
mod positions;
mod profiles;
mod runs;

pub(crate) use ages::Ages;
pub(super) use copies::{has_further_log_reports, log_reports};
pub(crate) use gone_tables::{GoneNames, gone_of, is_of};
pub use holds::{HeldLog, RecordHold};
pub(super) use memo::Memo;
pub(crate) use monitor::MAX_RUNS;
pub use monitor::Monitor;
pub(crate) use positions::SinkPositions;
pub(super) use positions::{Standstill, Standstills};
pub use profiles::Profiles;
pub(crate) use runs::Runs;
