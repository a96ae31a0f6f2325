//! The sink for MySQL, MariaDB and SQLite.
//!
//! [`plan`] matches a record's fields with columns, creating them by [`ddl`]; [`encode`] writes values as literals; [`script`] joins
//! rows into multi-row statements in the order of their records; and [`writer`] runs them in one transaction with the offsets of
//! [`ledger`].
//!
//! Invariants: what `put` has accepted is committed (invariant 7); an invalid record costs only itself; no transaction commits,
//! and no record is rejected, on an outdated description of its table; a write changes only the row with the record's exact key.

mod check;
mod ddl;
mod driver;
mod encode;
mod ledger;
mod plan;
mod preview;
mod script;
mod statement;
mod target;
mod task;
mod writer;
