//! A thin client for MySQL and MariaDB: authentication, TLS, text queries and the binary log stream.
//!
//! Rows and events are slices of the receive buffer, so reading one allocates nothing.

mod authentication;
mod dump;
mod error;
mod handshake;
mod options;
mod packets;
mod quoting;
mod row;
mod session;
mod tls;

pub(crate) use dump::{BinlogStream, DumpRequest, DumpStart};
pub(crate) use error::NetError;
pub(crate) use options::{ConnectOptions, StoreFile, TlsMode};
pub(crate) use quoting::{quote_name, quote_text};
pub(crate) use row::Row;
pub(crate) use session::Session;
