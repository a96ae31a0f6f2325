//! The query source for MySQL, MariaDB and SQLite.
//!
//! For each poll, [`describe`] finds the columns of a table or query, [`mapping`] their schemas, and [`select`] writes the SQL and
//! decodes its rows, which [`reader`] streams to the task.

mod describe;
mod driver;
mod mapping;
mod reader;
mod select;
mod source;
