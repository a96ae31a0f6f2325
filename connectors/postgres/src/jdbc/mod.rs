//! PostgreSQL as a database of the JDBC-compatible connector classes: the connection that a URL means, and shared messages.

mod connection;
pub(crate) mod messages;

pub(crate) use connection::connection;
