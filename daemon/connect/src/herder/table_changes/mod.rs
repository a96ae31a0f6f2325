//! Follows the tables that CDC sources report as changed without row events (ADR 17). All of it runs on the source's owner.
//!
//! `levada_connector_mirror::reconciler` makes the decisions, and these modules do its I/O:
//!
//! - [`consumers`] finds the sinks of a table, and [`comparison`] runs a verification and records its result.
//! - [`reports`] has each table assessed and stores the results, and [`watch`] starts the steps that are due.
//! - [`evidence`] finds the time as of which each copy of a mirror, and each table of a change log, is current.
//! - [`resync`] has the source send a table's rows again, and on a user's request also repairs its copies.
//! - [`truncations`] adapts the remedies whose resynchronization would empty a copy.
//! - [`refills`] follows those rows into change logs, and [`log_watch`] collects what decides on their repairs.

mod comparison;
mod consumers;
mod evidence;
mod log_watch;
mod receipt;
mod refills;
mod reports;
mod resync;
mod truncations;
mod watch;

pub(super) use comparison::record_verification;
pub(super) use consumers::Consumers;
pub use log_watch::TopicReaders;
pub use resync::ResyncError;
