//! The I/O of the repairs of tables that changed without row events (ADR 17). It runs on the source's owner, apart
//! from the comparisons that [`delegation`] passes to a sink's owner.
//!
//! `levada_table_sync::reconciler` makes every decision. [`facts`] gathers its input, and [`executor`] executes its
//! commands. [`watch`] does both in a loop, and [`requests`] for a user. [`freshness`] finds the time as of which each
//! copy is current, and [`moment`] the commit that a change log's tables show together. [`publisher`] stores both for the
//! catalog, with its [`served_tables`] and [`served_times`]. They reach the monitor and the herder through the `RepairHost`.

mod applications;
mod audit;
mod comparison;
mod delegation;
mod driver;
mod error;
mod executor;
mod facts;
mod forecast;
mod freshness;
mod host;
mod model;
mod moment;
mod periods;
mod publisher;
mod renames;
mod requests;
mod served_names;
mod served_tables;
mod served_times;
mod standings;
mod watch;

pub use error::RepairError;
pub use executor::TopicReaders;
pub use levada_reconciler::{Rejection, ResyncRequest, ResyncSink, ResyncTable};
pub use model::Resync;
pub use requests::Repairs;
