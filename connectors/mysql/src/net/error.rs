//! Errors of a session.

use crate::reader::{Malformed, Reader};
use levada_connector_jdbc::authentication::TokenError;
use std::{io, time::Duration};

/// An error response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message} (error {code})")]
pub(crate) struct ServerError {
    pub code: u16,
    /// The SQLSTATE; empty before the handshake.
    pub state: String,
    pub message: String,
}

/// Why a connection or a request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NetError {
    #[error("cannot connect to {address}: {source}; check database.hostname and database.port")]
    Connect { address: String, source: io::Error },
    #[error("the connection to {address} failed: {source}")]
    Io { address: String, source: io::Error },
    #[error("{address} did not respond within {} ms", after.as_millis())]
    Timeout { address: String, after: Duration },
    #[error("{address} closed the connection")]
    Closed { address: String },
    #[error("TLS with {address} failed: {reason}")]
    Tls { address: String, reason: String },
    #[error("{key}: {path} cannot be used: {reason}")]
    Store { key: &'static str, path: String, reason: String },
    #[error("cannot authenticate as {user}: {reason}")]
    Authentication { user: String, reason: String },
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error("{0}")]
    TokenRejected(String),
    #[error(transparent)]
    Server(#[from] ServerError),
    #[error("the server sent a row, an event or a result of more than {limit} bytes; raise binlog.event.max.bytes")]
    TooLarge { limit: usize },
    #[error("protocol error: {reason}")]
    Protocol { reason: &'static str },
}

impl From<Malformed> for NetError {
    fn from(_: Malformed) -> Self {
        Self::Protocol { reason: "the server sent a malformed packet" }
    }
}

impl ServerError {
    /// The error in a packet, if it is an error packet.
    #[inline]
    pub(super) fn check(packet: &[u8]) -> Result<(), NetError> {
        match packet {
            [0xff, body @ ..] => Err(Self::parse(body)?.into()),
            _ => Ok(()),
        }
    }

    fn parse(body: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(body);
        let code = reader.u16()?;
        let state = if reader.rest().starts_with(b"#") { &reader.take(6)?[1..] } else { &[] };
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        Ok(Self { code, state: text(state), message: text(reader.rest()) })
    }
}

impl NetError {
    /// The server's error number.
    pub(crate) fn code(&self) -> Option<u16> {
        match self {
            Self::Server(error) => Some(error.code),
            _ => None,
        }
    }

    /// Whether a new connection may succeed.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::Connect { .. } | Self::Io { .. } | Self::Timeout { .. } | Self::Closed { .. } => true,
            Self::Token(error) => error.is_transient,
            // Too many connections, a shutdown, network errors, lock conflicts, and a killed query or session.
            Self::Server(error) => matches!(
                error.code,
                1040 | 1053 | 1152 | 1154..=1161 | 1203 | 1205 | 1213 | 1226 | 1317 | 1927 | 3032 | 3169 | 4031
            ),
            _ => false,
        }
    }

    /// The configuration key that most likely needs a change.
    pub(crate) fn key(&self) -> Option<&'static str> {
        match self {
            Self::Connect { .. } => Some("database.hostname"),
            Self::Token(_) | Self::TokenRejected(_) => Some("database.authentication"),
            Self::Store { key, .. } => Some(key),
            Self::Tls { .. } | Self::Server(ServerError { code: 3159, .. }) => Some("database.ssl.mode"),
            Self::Authentication { .. } | Self::Server(ServerError { code: 1130 | 1698, .. }) => Some("database.user"),
            Self::Server(ServerError { code: 1045 | 1820 | 1862, .. }) => Some("database.password"),
            _ => None,
        }
    }
}
