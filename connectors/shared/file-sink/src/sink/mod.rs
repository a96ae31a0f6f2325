//! The task of sinks that write records to files exactly once, for any kind of storage.
//!
//! A connector provides a [`Target`], such as an object store or a directory, and [`Settings`] from its own keys and
//! the shared [`keys`]. A topic partition has one open file for each encoded partition ([`partition`]). Their records
//! are buffered in memory or on disk ([`batch`], [`spill`]) until all these files are closed at one offset, the
//! *boundary*. Then, in this order:
//!
//! 1. the boundary is committed as metadata ([`boundary`]) of the partition's current committed offset;
//! 2. the files are written to the target ([`writers`]) and completed;
//! 3. the offset moves to the boundary.
//!
//! After a crash between steps 1 and 3, the records are delivered again and cut at the same boundary. They therefore
//! produce the same files, whether a count, the records' time or the clock closed them. No file is completed before
//! step 1. A task that has lost its partitions cannot do step 1, so it never completes a file that the new owner does
//! not know about.
//!
//! With `preset=changes`, a partition's files appear in the order of their first records ([`sequence`]). Each names
//! the one before it ([`chain`]), and says whether it belongs to an unfinished [`refill`]. The table's
//! [`announcements`] are in no file, but the target stores their [`descriptions`].
//!
//! The offsets alone cannot show that the target is ahead after a restore, or is another one. The [`ledger`] finds that
//! out before a partition is written, and [`existing`] decides about a name that is taken all the same.
//!
//! A Parquet file is buffered as columns instead ([`columnar`]), and a large one is streamed to its writer thread. A file
//! of schemaless records is never streamed, because its columns are known only at its end ([`inference`]).
//!
//! If memory is short, a Parquet file that cannot be streamed may end a row group instead of being spilled ([`early_groups`]).
//!
//! Invariants: an offset is committed only after all files before it are complete (invariant 7); memory and disk are bounded
//! whatever the number of open files (invariant 9).

mod announcements;
mod batch;
mod boundary;
mod chain;
mod change_columns;
mod closed_files;
mod column_log;
mod columnar;
mod compatibility;
mod completions;
mod confine;
mod connector_calls;
mod consumed;
mod content;
mod descriptions;
mod early_groups;
mod end_file;
mod existing;
mod headers;
mod inference;
mod inventory;
pub mod keys;
mod ledger;
mod missing_bucket;
mod naming;
mod nested_nulls;
mod open_files;
mod partition;
mod partitions;
mod pool;
mod probe;
mod published;
mod record_keys;
mod refill;
mod sequence;
mod settings;
mod spill;
mod stamp;
mod target;
mod task;
mod turns;
mod typing;
mod verify;
mod writers;
mod written;

pub use crate::{name_range::NameRange, native::NativeTypes};
pub use chain::Link;
pub use column_log::{ColumnStore, MAX_COLUMNS_BYTES};
pub use compatibility::Compatibility;
pub use connector_calls::connector_extension;
pub use content::{Content, Field};
pub use existing::{Author, Conflict, Existing, Origin, Overlap, Range};
pub use headers::restored_headers;
pub use inventory::{example_file, folders, inventory, pins};
pub use ledger::{Folders, occupied_target};
pub use missing_bucket::MissingBucket;
pub use record_keys::restored_key;
pub use settings::{FileKind, Layout, Nulls, Rotation, SchemaAffix, Settings};
pub use target::{Catalog, CatalogError, Output, RetryPolicy, StoredRecord, Target};
pub use task::{FilesTask, preview::preview};
pub use verify::{
    AddedColumns, Image, MissingColumn, RecordedChange, RecordedChanges, StoredChanges, StoredFile, StoredFiles,
    can_verify, push_cell, verifier, write_bytes,
};
pub use written::WrittenFiles;

/// A restore skips at least this many offsets.
const RESTORE_GAP: i64 = 1_000_000_000;
