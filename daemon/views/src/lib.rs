//! Generates the DuckDB queries that return a table's rows from a sink's files (ADR 26). Pure.
//!
//! A [`LogFolder`] says where a topic's records are, and a [`LogQuery`] what its table has looked like. Together they yield a
//! [`Query`] for the table's current rows, or for its [`Past`].

mod beginning;
mod conversion;
mod eras;
mod folder;
mod iceberg;
mod layouts;
mod links;
mod outdated;
mod past;
mod query;
mod refill;
mod returning_names;
mod scope;
mod selection;
mod sql;
mod table;
#[cfg(test)]
mod testing;
mod versions;

pub use query::Query;
pub use scope::{Extent, FolderFormat, LogFolder, Past};
pub use table::{LogQuery, rekeyed_at};
