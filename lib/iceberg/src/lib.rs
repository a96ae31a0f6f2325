//! Apache Iceberg tables of format versions 2 and 3: metadata, manifests, data files, commits, catalogs and maintenance.
//!
//! A [`catalog::Catalog`] loads a table's [`TableMetadata`] and its [`storage::Storage`], which together make a [`Table`]. A
//! writer then
//! 1. writes data files with a [`DataWriter`], and deletes rows with [`Table::write_position_deletes`],
//! 2. prepares a snapshot with [`Table::stage`] and sends its [`Commit`] to the catalog, repeating both after a conflict,
//! 3. calls [`Table::maintain`].
//!
//! A reader streams the live rows of a snapshot with [`Table::scan`].
//!
//! Rows are slices of Connect values in the order of the schema's fields; [`Type`] gives the form of each. All calls block.

pub mod catalog;
mod catalog_error;
mod change;
mod clock;
mod data;
mod data_file;
mod defaults;
mod deletion_vector;
mod error;
mod evolution;
mod file_name;
mod json;
mod literal;
mod maintenance;
mod manifest;
mod metadata;
mod missing;
pub mod parallel;
mod partition;
mod properties;
mod rows;
mod scan;
mod schema;
mod snapshot;
pub mod storage;
mod summary;
mod table;
mod tiers;
mod transform;
mod update;

pub use change::{Change, new_snapshot_id};
pub use clock::now_ms;
pub use data::{Cell, DataWriter, RowReader, check_row};
pub use data_file::{Content, DataFile, Metrics};
pub use error::{Error, Result};
pub use literal::{fits_precision, unscaled};
pub use maintenance::{DeletedShare, Erasure, Maintained, Maintenance};
pub use metadata::{MAIN_BRANCH, MetadataLogEntry, RefKind, Snapshot, SnapshotLogEntry, SnapshotRef, TableMetadata};
pub use partition::{Partition, PartitionField, PartitionSpec, Partitioner};
pub use properties::{DEFAULT_MAX_SNAPSHOTS, DELETED_PERCENT, MAX_SNAPSHOTS, check_properties, default_properties};
pub use rows::LiveRows;
pub use scan::{LiveFile, LiveFiles};
pub use schema::{Field, Schema, Type};
pub use snapshot::Staged;
pub use table::Table;
pub use transform::Transform;
pub use update::{Commit, TableRequirement, TableUpdate};
