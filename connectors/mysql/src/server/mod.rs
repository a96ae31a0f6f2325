//! The SQL and the requests that the shell needs for the machine's commands.

mod catalog;
mod facts;
mod log;
mod view;

pub(crate) use catalog::{describe, list_tables};
pub(crate) use facts::{Server, facts};
pub(crate) use log::{find_prepared, log_files};
pub(crate) use view::Viewer;
