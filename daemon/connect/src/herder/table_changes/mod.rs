//! Follows the tables that CDC sources report as changed without row events (ADR 17). All of it runs on the source's owner.
//!
//! - [`consumers`] finds the sinks of a table, and [`comparison`] runs a verification and records its result.
//! - [`watch`] keeps the reports current, and starts the comparisons that they need.
//! - [`resync`] corrects a table on request.

mod comparison;
mod consumers;
mod resync;
mod watch;

pub(super) use comparison::record_verification;
pub use resync::ResyncError;
