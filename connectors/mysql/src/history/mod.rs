//! Follows tables through migrations, without I/O (ADR 17).
//!
//! `lineage` gives tables and columns identities, and carries them through the binlog's statements. `tracker` passes these
//! identities to the histories or the copies of `levada-table-sync`, which decide what has changed without row events.
//! `shape` proves a new definition of a column harmless. `topics` moves the histories of a change log at each rename.
//! `cascade` finds the tables that foreign keys change, and `affected` their rows.

mod affected;
mod cascade;
mod lineage;
mod outline;
mod shape;
mod topics;
mod tracker;

pub(crate) use affected::{AffectedKeys, ForeignKey, Search, Tuple};
pub(crate) use cascade::{Action, Reference, note as cascade_note, triggers};
pub(crate) use topics::Moves;
pub(crate) use tracker::{Observed, Tracker, is_unused};
