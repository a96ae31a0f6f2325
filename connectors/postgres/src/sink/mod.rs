//! The JDBC sink's driver for PostgreSQL.
//!
//! [`catalog`] reads and alters tables, [`encode`] converts values to text, [`steps`] and [`rows`] group and merge changes by
//! table, and [`write`] sends them within a [`transaction`]. If the server rejects one, [`search`] finds it.
//!
//! Every value is sent in the text format of its column's type, so the server's own input functions decide what is valid.

mod append;
mod catalog;
mod check;
mod config;
mod database;
mod declared;
mod deferred;
mod dependents;
mod encode;
mod failure;
mod fields;
mod first_load;
mod late_key;
mod mirror;
mod money;
mod nested_types;
mod offsets;
mod older_snapshots;
mod partitions;
mod preview;
mod rows;
mod safeguards;
mod schema;
mod search;
mod session;
mod source_type;
mod stages;
mod steps;
mod transaction;
mod verify;
mod write;

pub(crate) use check::rival_mirrors;
pub(crate) use database::entry_points;
pub(crate) use source_type::Available;
