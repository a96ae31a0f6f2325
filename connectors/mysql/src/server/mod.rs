//! The SQL and the requests that the shell needs for the machine's commands.

mod affected;
mod catalog;
mod commits;
mod engines;
mod facts;
mod hidden;
mod indexes;
mod jobs;
mod lock;
mod log;
mod prepared;
mod queries;
mod replication;
mod scan;
mod view;

pub(crate) use catalog::{describe, describe_all, list_all_names, list_names, list_tables};
pub(crate) use engines::indirect_tables;
pub(crate) use facts::{Server, facts, time_ms};
pub(crate) use hidden::find_vanished;
pub(crate) use indexes::index_parts;
pub(crate) use jobs::Jobs;
pub(crate) use log::{log_end, log_files};
pub(crate) use prepared::find_prepared;
pub(crate) use replication::{is_replica, upstream};
pub(crate) use scan::{scan, unlogged_references};
pub(crate) use view::Viewer;
