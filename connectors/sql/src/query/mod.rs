//! The query source for MySQL, MariaDB and SQLite.
//!
//! For each poll, [`describe`] finds the columns of a table or query, [`mapping`] their schemas, and [`select`] writes the SQL and
//! decodes its rows, which [`reader`] streams to the task. [`clock`] bounds the timestamp modes, and [`fence`]
//! ends a poll before uncommitted rows. [`counter`] and [`probe`] notice a recreated table, and [`rowid`] finds the rows that reuse an id in SQLite.
//! [`idle`] skips all that while the table is unchanged.

mod clock;
mod counter;
mod describe;
mod driver;
mod fence;
mod idle;
mod mapping;
mod probe;
mod reader;
mod rowid;
mod select;
mod source;
