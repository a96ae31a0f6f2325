//! The daemon's side: implements this crate's traits over a library's tables.
//!
//! [`Library::from_entry`] validates as much as possible before anything is called. [`load`] (feature `host`) finds the
//! entry in a file.

mod call;
mod connector;
mod context;
mod library;
#[cfg(feature = "host")]
mod load;
mod sink_task;
mod source_task;
mod transform;

pub use library::{Library, LibraryConnector, LibraryError};
#[cfg(feature = "host")]
pub use load::{load, load_transforms};
pub use transform::TransformLibrary;
