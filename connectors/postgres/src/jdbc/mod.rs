//! PostgreSQL as a database of the JDBC-compatible connector classes: its driver, and the connection that a URL means.

mod connection;
mod driver;
pub(crate) mod messages;

pub(crate) use connection::connection;
pub use driver::PostgresDriver;
