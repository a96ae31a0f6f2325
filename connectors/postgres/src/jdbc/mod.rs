//! Connection settings and messages that PostgreSQL's sink and query source share.

mod connection;
pub(crate) mod messages;

pub(crate) use connection::{connection, session_options};
