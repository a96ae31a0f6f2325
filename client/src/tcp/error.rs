//! Why a connection failed. The transport reports these errors as the cause of a [`TransportError`].

use crate::TransportError;
use levada_kafka_wire::ApiKey;
use rustls::pki_types::InvalidDnsNameError;
use std::{io, time::Duration};

/// A failure that makes a connection unusable.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    ServerName(#[from] InvalidDnsNameError),
    #[error("TLS: {0}")]
    Tls(#[source] io::Error),
    /// A request of the handshake failed.
    #[error(transparent)]
    Handshake(#[from] TransportError),
    #[error("the broker does not support {0}")]
    Unsupported(ApiKey),
    #[error("the broker does not respond to ApiVersions")]
    NoApiVersions,
    #[error("{0} got a response of another type")]
    UnexpectedResponse(ApiKey),
    #[error("the connection was closed")]
    Closed,
    #[error("the connection was closed in the middle of a response")]
    TruncatedResponse,
    #[error("a request can't hold file data")]
    FileData,
    #[error("the peer accepts no more data")]
    WriteTimeout,
    #[error("no response in time")]
    ResponseTimeout,
    #[error("responses are out of order")]
    OutOfOrder,
    #[error("a response's length exceeds the limit")]
    ResponseTooLarge,
}

/// Why a request got no response.
pub(super) struct NoResponse {
    pub(super) error: TransportError,
    /// Whether the peer had closed or reset the connection, so that a new connection may work at once.
    pub(super) is_disconnect: bool,
}

impl From<TransportError> for NoResponse {
    fn from(error: TransportError) -> Self {
        Self { error, is_disconnect: false }
    }
}

/// Why a connection could not be opened or re-authenticated.
#[derive(Debug, thiserror::Error)]
pub(super) enum OpenError {
    /// The credentials were rejected, so a retry would fail too.
    #[error("{0}")]
    Authentication(String),
    #[error("no connection within {} ms", .0.as_millis())]
    Timeout(Duration),
    /// The source of OAuth tokens is unavailable.
    #[error("{0}")]
    TokenUnavailable(String),
    #[error(transparent)]
    Connection(#[from] ConnectionError),
}
