//! The errors of the source, and how the runtime treats them.

use crate::{binlog::BinlogError, net::NetError};
use levada_connector_api::{ConnectorError, ErrorKind, Rejection};
use levada_connector_debezium::gap_wait::{FoundGap, Mismatch};

/// A lock timeout, a deadlock, and a table that is newer than the view.
const RETRIED_CODES: [u16; 3] = [LOCK_WAIT_TIMEOUT, 1213, 1412];
const LOCK_WAIT_TIMEOUT: u16 = 1205;
/// A missing privilege, and a server that forbids the statement.
const DENIED_CODES: [u16; 6] = [1044, 1045, 1142, 1143, 1227, 1290];
/// A host that is not allowed, and an account that an administrator has locked.
const NOT_ADMITTED_CODES: [u16; 3] = [1130, 3118, 4151];

/// A failure of the source.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A request to the server has failed.
    #[error("{action}: {source}")]
    Net { action: String, source: Box<NetError> },
    /// The binlog cannot be decoded.
    #[error("the binlog at {position} cannot be read: {source}")]
    Binlog { position: String, source: Box<BinlogError> },
    /// A change cannot become an event.
    #[error("{0}")]
    Data(String),
    /// The user has to fix the configuration, the privileges or the server's settings.
    #[error("{0}")]
    Setup(String),
    /// Changes are missing between the stored offset and what the server has.
    #[error("{0}")]
    Gap(String),
    /// A gap that nothing may show once the server's binlog has grown, so that the task has to store it.
    #[error("{0}")]
    Restored(String, Mismatch),
    /// A change log needs the worker's or a user's consent to continue.
    #[error("{}", .0.reason)]
    AwaitsResumption(FoundGap),
    /// A table cannot be read right now. The read is tried again, and the stream continues.
    #[error("{0}")]
    Busy(String),
    /// A condition of the server that may end by itself.
    #[error("{0}")]
    Transient(String),
}

/// Result of the source.
pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// The server's error number.
    pub(crate) fn code(&self) -> Option<u16> {
        match self {
            Self::Net { source, .. } => source.code(),
            _ => None,
        }
    }

    /// Whether the user may not run the statement.
    pub(crate) fn is_denied(&self) -> bool {
        self.code().is_some_and(|code| DENIED_CODES.contains(&code))
    }

    /// Set if the server has rejected the user, or a statement for lack of a privilege.
    fn rejection(&self) -> Option<Rejection> {
        if matches!(self, Self::Net { source, .. } if matches!(**source, NetError::TokenRejected(_))) {
            return Some(Rejection::Access);
        }

        match self.code()? {
            1045 | 1698 => Some(Rejection::Password),
            code if DENIED_CODES.contains(&code) || NOT_ADMITTED_CODES.contains(&code) => Some(Rejection::Access),
            _ => None,
        }
    }

    /// Whether another session has held a lock for too long.
    pub(crate) fn is_locked(&self) -> bool {
        self.code() == Some(LOCK_WAIT_TIMEOUT)
    }

    /// Whether a read that has failed with it may succeed later, in the same stream.
    pub(crate) fn is_busy(&self) -> bool {
        matches!(self, Self::Busy(_)) || self.code().is_some_and(|code| RETRIED_CODES.contains(&code))
    }

    /// How the runtime reacts.
    pub(crate) fn kind(&self) -> ErrorKind {
        match self {
            Self::Net { source, .. } if source.is_transient() => ErrorKind::Retriable,
            Self::Busy(_) | Self::Transient(_) | Self::AwaitsResumption(_) => ErrorKind::Retriable,
            Self::Net { .. } | Self::Setup(_) => ErrorKind::Config,
            Self::Binlog { .. } | Self::Data(_) => ErrorKind::Data,
            Self::Gap(_) | Self::Restored(..) => ErrorKind::Fatal,
        }
    }
}

/// Names the action that a request belongs to.
pub(crate) trait During<T> {
    /// `action` reads like "listing the tables".
    fn during(self, action: &str) -> Result<T>;
}

impl<T> During<T> for Result<T, NetError> {
    fn during(self, action: &str) -> Result<T> {
        self.map_err(|source| Error::Net { action: action.to_owned(), source: Box::new(source) })
    }
}

impl From<Error> for ConnectorError {
    fn from(error: Error) -> Self {
        Self::new(error.kind(), error.to_string()).with_rejection(error.rejection())
    }
}
