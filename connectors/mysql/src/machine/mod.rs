//! The decisions of the source, without sockets, files, clocks or `async`. `cargo xtask tidy` enforces that.
//!
//! The shell asks the [`Machine`] for a [`Command`], executes it, and gives the machine the result.
//!
//! | Module | Its job |
//! |---|---|
//! | [`start`] | whether the server still has the stored position, and what `snapshot.mode` requires |
//! | [`capture`] | the state that the other parts share, which includes the offset |
//! | [`transactions`] | groups the binlog's events, and passes on only committed ones |
//! | [`changes`] | turns the rows of a transaction into events |
//! | [`ddl`] | turns its statements into events; the one place that learns of changed tables |
//! | [`reads`] | schedules every read of a table: a [`snapshot`] of whole tables, or a [`chunk`] of rows or keys |
//! | [`identities`], [`scans`], [`cascades`] | find the changes of tables that have no row events |
//! | [`mirror`], [`reloads`] | with `preset=mirror`, route rows to the tables' copies, and read those tables |
//! | [`signals`] | turns signals into requests for such reads |
//!
//! These invariants hold at every step:
//! - An offset covers exactly the events that were delivered before it (invariant 7).
//! - After any number of restarts, the last event of each row is the row's last state.

mod capture;
mod cascades;
mod changes;
mod chunk;
mod command;
mod ddl;
mod history;
mod identities;
mod mirror;
mod prepared;
mod reads;
mod reloads;
mod scans;
mod signals;
mod snapshot;
mod start;
mod stream;
mod table_change;
mod timers;
mod transactions;

pub(crate) use capture::{Delivery, Notice};
pub(crate) use command::{
    CatalogScan, Channel, Command, Listed, Purpose, ReadCommand, ReadResponse, ScanRequest, View,
};
pub(crate) use history::UNSETTLED;
pub(crate) use prepared::PreparedSearch;
pub(crate) use start::ServerFacts;
pub(crate) use stream::{Machine, Restart};
pub(crate) use timers::Now;
