//! The task of sinks that write files: records into files, exactly once, whatever holds the files.
//!
//! A connector brings a [`Target`], an object store or a directory, and [`Settings`] out of its own keys and the shared ones
//! ([`keys`]). Records of a topic partition wait in files ([`partition`]), one for each encoded partition, and in memory or on
//! disk ([`batch`], [`spill`]) until the files are closed together at an offset, the *boundary*. Then, in this order:
//!
//! 1. the boundary is committed as the metadata ([`boundary`]) of the offset that the partition has committed already;
//! 2. the files are written to the target ([`writers`]) and completed;
//! 3. the offset moves to the boundary.
//!
//! After a crash between 1 and 3 the same records come again and are cut at the same boundary, so that they give the same
//! files, whatever closed them: a count, the records' time or the clock. Before 1 no file is complete. A task that has lost
//! its partitions can't do 1, and so never completes what another task does not know of.
//!
//! Invariants: an offset is committed only after all files before it are complete (invariant 7); memory and disk are bounded
//! whatever the number of open files (invariant 9).

mod batch;
mod boundary;
mod compatibility;
mod confine;
mod content;
mod headers;
pub mod keys;
mod name_range;
mod naming;
mod partition;
mod pool;
mod record_keys;
mod settings;
mod spill;
mod target;
mod task;
mod writers;

pub use crate::native::NativeTypes;
pub use compatibility::Compatibility;
pub use content::{Content, Field};
pub use headers::restored_headers;
pub use name_range::NameRange;
pub(crate) use name_range::Piece;
pub use record_keys::restored_key;
pub use settings::{FileKind, Layout, Nulls, Rotation, SchemaAffix, Settings};
pub use target::{Origin, Output, Patience, Range, Target};
pub use task::{FilesTask, preview::preview};
