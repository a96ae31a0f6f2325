//! The last identity and the recent changes of each table name, and their form as source offsets.
//!
//! A source passes each [`Scan`] of its catalog to its [`Histories`]. Those add a change to the [`History`] of each table that
//! differs from the last scan, and the source stores the changed histories as offsets.
//!
//! In a change log, a history belongs to its topic. It moves to the name of the table that has this topic, and [`Routes`] finds it.

mod announced;
pub mod announcement_rules;
mod between_scans;
mod events;
mod histories;
mod moves;
mod names;
mod previous;
mod renamed_columns;
mod routes;
mod scan;
mod stored;
mod unannounced;

pub use announced::{Announced, Findings, Numbering};
pub use between_scans::Entry;
pub use histories::Histories;
pub use moves::KeptTopic;
pub use names::Names;
pub use routes::{Route, Routes};
pub use scan::{Continuity, Scan};
pub use stored::{History, MAX_CHANGES, TABLE_KEY};
pub use unannounced::{Previous, Unannounced};
