//! What the Debezium-compatible CDC sources share. Nothing here knows a database.
//!
//! A table is named `namespace.table`, where the namespace is a schema in PostgreSQL and a database in MySQL. What sinks and
//! the worker also need, such as table histories and the mirror format, is in `levada-table-sync`.

mod absent_key;
pub mod announcements;
pub mod config;
pub mod declaration;
pub mod envelope;
pub mod filter;
pub mod fingerprint;
pub mod gap_wait;
pub mod incremental;
pub mod ineffective;
pub mod kinds;
pub mod left_out;
pub mod load;
pub mod logical;
pub mod mask;
pub mod naming;
pub mod offset;
pub mod pattern;
pub mod progress;
pub mod queue;
pub mod record_limit;
pub mod redaction;
pub mod refills;
pub mod repair;
mod resync;
pub mod row_event;
pub mod signal;
mod source_partition;
pub mod stored_mismatch;
pub mod topics;
pub mod transaction;
pub mod unmatched;
