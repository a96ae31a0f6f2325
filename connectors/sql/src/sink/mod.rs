//! The JDBC sink's driver for MySQL, MariaDB and SQLite.
//!
//! [`schema`] reads and alters tables with the statements of [`ddl`]; [`encode`] writes values as literals; [`script`] joins rows
//! into multi-row statements in the order of their records; and [`writer`] runs them in one transaction.
//! [`numeric`] and [`textual`] reject what a column would change, and [`replay`] resolves the collisions of replayed records.
//! [`isolate`] finds the rows that the database rejects.
//!
//! Invariant: a write changes only the row with the record's exact key.

mod check;
mod ddl;
mod declared;
mod encode;
mod isolate;
mod mirror;
mod numeric;
mod offsets;
mod pipeline;
mod preview;
mod rebuild;
mod replay;
mod schema;
mod script;
mod source_type;
mod statement;
mod survey;
mod table_text;
mod target;
mod textual;
mod transaction;
mod verify;
mod widen;
mod writer;

pub use survey::survey_target;
pub(crate) use target::entry_points;
