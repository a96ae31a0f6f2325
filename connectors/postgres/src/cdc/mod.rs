//! The reader of the CDC source: a thread of its own between the server and a bounded queue.
//!
//! - [`machine`] decides. It has no socket, file, clock or `async`.
//! - [`shell`] reads the stream and the clocks, feeds them to the machine, and executes the machine's commands.
//! - [`server`] has the SQL that the shell needs for that, and [`files`] the signal and spill files.
//! - [`monitor`] watches the slot and the publication in a session of its own.
//! - [`holdback`] keeps the slot at a position that the cluster's last checkpoint has, across readers.
//! - [`restore_wait`] leaves a dropped publication to a restore, across readers.
//! - [`table_changes`] detects the changes of tables that send no row events.
//! - [`reader`] is the thread that runs the shell and the monitor.

mod barrier_names;
mod files;
mod holdback;
mod machine;
mod monitor;
pub(crate) mod preview;
mod reader;
mod restore_wait;
mod restriction;
mod server;
mod settings;
mod shared;
mod shell;
mod stored_bound;
mod table_changes;
mod verify;

pub(crate) use holdback::Holdback;
pub(crate) use machine::{Handover, Restart};
pub(crate) use reader::Reader;
pub(crate) use restriction::{RestrictionMemory, is_restriction};
pub(crate) use settings::Settings;
pub(crate) use stored_bound::{StoredBound, is_bound};
pub(crate) use table_changes::TableChanges;
pub(crate) use verify::Verifier;
