//! An Apache Iceberg sink with the keys of Apache's and Tabular's sinks.
//!
//! The path of a record:
//! 1. `event` determines the record's operation, and `route` which tables it goes to.
//! 2. `row` converts it to a table's types, and derives new and evolved schemas.
//! 3. `table` buffers the rows of one table and commits them. `index` finds the rows that they replace.
//! 4. `offsets` are stored in the same commit, which makes delivery exactly once without a coordinator.
//!
//! `round` commits several tables at a time, and `lane` keeps the failure of one table from stopping the others.
//! `config::Mode` names the four kinds of table, and a `table::Writer` has a type for each. With a preset, every change of
//! a table's schema is a `table::transition`, and rows that are sent again are out of the readers' sight until they are
//! whole (`staging`).
//! With `preset=mirror`, `mirror` decides how a table follows its source.
//! With `preset=changes`, `table::change_log` orders the changes, follows the announcements and stages the rows that its
//! source sends again. `row::replacement` follows the types, and `row::renaming` the names, by what the table has stored
//! (`described`). A renamed table of either preset is found by the `directory`.
//! If that preset upserts, `table::current` keeps only the last change of each row, and `moments` gives all
//! tables a time at which they show one commit of their source. `warehouse` shows the tables to the node's own catalog.

mod announced;
mod assignment;
mod compatibility;
mod config;
mod connector;
mod current;
mod datum;
mod deleted_rows;
mod described;
mod directory;
mod doctor;
mod erasure;
mod error;
mod event;
mod gone_tables;
mod home;
mod index;
mod inventory;
pub mod kinds;
mod lane;
mod mirror;
mod moments;
mod offsets;
mod pins;
mod preview;
mod provisional;
mod refill;
mod registration;
mod resend;
mod round;
mod route;
mod row;
mod schedule;
mod staging;
mod stored_offsets;
mod survey;
mod table;
mod task;
#[cfg(test)]
mod tests;
mod upkeep;
mod verify;
mod warehouse;
mod watch;
mod written_tables;

use connector::IcebergSink;
use levada_connector_api::SinkConnector;

pub use registration::MirrorTarget;
pub use warehouse::open_warehouse;

/// Version that the connector reports.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Creates a sink connector that is not started yet.
pub type NewSink = fn() -> Box<dyn SinkConnector>;

/// The sink connectors of this crate.
pub fn sinks() -> Vec<NewSink> {
    vec![|| Box::new(IcebergSink::default())]
}
