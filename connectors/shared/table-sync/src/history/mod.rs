//! The last identity and the recent changes of each table name, and their form as source offsets.
//!
//! A source passes each [`Scan`] of its catalog to its [`Histories`]. Those add a change to the [`History`] of each table that
//! differs from the last scan, and the source stores the changed histories as offsets.

mod announced;
pub mod announcement_rules;
mod between_scans;
mod events;
mod histories;
mod previous;
mod scan;
mod stored;

pub use announced::{Announced, Findings};
pub use histories::Histories;
pub use previous::{Previous, Unannounced};
pub use scan::{Continuity, Scan};
pub use stored::{History, MAX_CHANGES, TABLE_KEY};
