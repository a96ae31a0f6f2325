//! The sink's side of `levada verify`, for the files of `preset=changes`. Iceberg's histories share its rules.
//!
//! It turns records and the rows of files into the same text. The verification itself reduces a table's changes to its
//! current rows, so nothing here grows with its rows (invariant 9).

mod cells;
mod changes;
mod check;
mod files;
mod links;
mod periods;
mod rows;
mod scan;
mod shape;

pub use cells::{push as push_cell, write_bytes};
pub use changes::{Image, RecordedChange, RecordedChanges, StoredChanges};
pub use check::{can_verify, verifier};
pub use files::{StoredFile, StoredFiles};
pub use shape::{AddedColumns, MissingColumn};
