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
//! | [`reads`] | schedules the initial and the blocking [`snapshot`]s, which pause the stream |
//! | [`parts`] | runs what the `ReadScheduler` chooses among the [`read_requests`]: a [`table_read`] of [`job`]s |
//! | [`identities`], [`scans`], [`cascades`], [`lookback`] | find the changes of tables that have no row events |
//! | [`mirror`] | with `preset=mirror`, routes rows to the tables' copies |
//! | [`loads`] | with `preset=changes`, takes the tables with a key from a snapshot, to read them beside the stream |
//! | [`announcements`] | with `preset=changes`, announces what scans have found |
//! | [`topics`], [`renames`] | with `preset=changes`, carry a table's topic and its reads through renames |
//! | [`signals`] | applies the effects of the shared `SignalExecutor` |
//!
//! These invariants hold at every step:
//! - An offset covers exactly the events that were delivered before it (invariant 7).
//! - After any number of restarts, the last event of each row is the row's last state.

mod announcements;
mod approvals;
mod capture;
mod cascades;
mod changes;
mod command;
mod ddl;
mod history;
mod identities;
mod incremental;
mod job;
mod key_columns;
mod loads;
mod lookback;
mod mirror;
mod parts;
mod prepared;
mod read_requests;
mod reads;
mod renames;
mod scans;
mod signals;
mod snapshot;
mod start;
mod stream;
mod table_change;
mod table_read;
#[cfg(test)]
mod tests;
mod timers;
mod topics;
mod transactions;

pub(crate) use capture::{Delivery, Notice};
pub(crate) use command::{CatalogScan, Channel, Command, Listed, ReadCommand, ReadResponse, ScanRequest, View};
pub(crate) use history::{UNSETTLED, covered_position, unread_tables};
pub(crate) use job::{Bounds, Job, JobId, Outcome, Page};
pub(crate) use prepared::PreparedSearch;
pub(crate) use start::{Resume, ServerFacts};
pub(crate) use stream::{Machine, Restart};
pub(crate) use timers::Now;
