//! The SQL and the requests that the shell needs for the machine's commands.

mod catalog;
mod facts;
mod log;
mod scan;
mod view;

pub(crate) use catalog::{describe, list_tables};
pub(crate) use facts::{Server, facts};
pub(crate) use log::{find_prepared, log_end, log_files};
pub(crate) use scan::{scan, unlogged_references};
pub(crate) use view::Viewer;
