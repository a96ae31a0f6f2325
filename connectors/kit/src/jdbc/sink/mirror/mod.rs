//! `preset=mirror`: each topic feeds one table, which follows the descriptions in its records (ADR 17).
//!
//! `follower` splits a topic's records into runs with one row schema. Before each run, `change` brings the table to that
//! schema by the steps that the pure planner `ddl` decides, and stores the result in `state`. `refill` has the SQL that
//! ends a reload, and `stops` tracks the tables that have a problem.
//!
//! Invariants: the stored description is true of the table whenever rows are written, also after a crash between two DDL
//! statements; a stopped table's offset never passes its first unwritten record.

mod change;
mod ddl;
mod driver;
mod follower;
mod refill;
mod state;
mod stops;

pub use ddl::{Actual, ActualColumn, Alteration, Definition};
pub use driver::{Blame, Mirroring};
pub(super) use follower::Follower;
pub(super) use state::alter_offsets;
pub(super) use stops::Stops;
