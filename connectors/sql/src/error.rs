//! Errors, and the classification of each database's error codes.

use levada_connector_api::{ConnectorError, ErrorKind, Rejection};
use levada_connector_jdbc::authentication::TokenError;
use levada_connector_jdbc::sink::columns::Mismatch;
use sqlx::mysql::MySqlDatabaseError;
use std::path::PathBuf;

pub(crate) const URL_KEY: &str = "connection.url";
pub(crate) const AUTHENTICATION_KEY: &str = "connection.authentication";

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// What to do about an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// A row is invalid.
    Row,
    /// The same work may succeed later.
    Transient,
    /// A table or column is not what the statement expects.
    Schema,
    /// The user lacks a privilege.
    Denied,
    /// Only the user can fix it.
    Permanent,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The database rejected a statement.
    #[error("{action}: {message} (error {code})")]
    Database { action: String, message: String, code: u32, class: Class },
    /// There is no connection, or it broke.
    #[error("{action}: {source}")]
    Connection { action: String, source: sqlx::Error },
    #[error("{address} did not respond within {seconds} s")]
    Timeout { address: String, seconds: u64 },
    /// The value of a key does not work.
    #[error("{key}: {message}")]
    Setup { key: &'static str, message: String },
    /// The server does not admit the user of this key at present, whatever its password.
    #[error("{key}: {message}")]
    NotAdmitted { key: &'static str, message: String },
    #[error(transparent)]
    Token(#[from] TokenError),
    /// A record does not fit its table, or a value its schema.
    #[error("{0}")]
    Record(String),
    #[error("table {0} was altered while a batch was written")]
    Altered(String),
    #[error("{0} is read-only")]
    ReadOnly(String),
    /// The path of an open SQLite database names another file, or none.
    #[error("{} was deleted or replaced", .0.display())]
    Replaced(PathBuf),
    #[error(transparent)]
    Runtime(#[from] ConnectorError),
}

impl From<Mismatch> for Error {
    fn from(mismatch: Mismatch) -> Self {
        Self::Record(mismatch.0)
    }
}

impl Error {
    pub(crate) fn setup(key: &'static str, message: impl Into<String>) -> Self {
        Self::Setup { key, message: message.into() }
    }

    /// A validation timed out.
    pub(crate) fn no_response(seconds: u64) -> Self {
        Self::Timeout { address: "the database".to_owned(), seconds }
    }

    /// Classifies an error of `sqlx`. `action` says what failed.
    pub(crate) fn of(action: &str, source: sqlx::Error) -> Self {
        let action = action.to_owned();
        let Some(error) = source.as_database_error() else { return Self::Connection { action, source } };
        let state = error.code().unwrap_or_default();
        let (code, class) = match error.try_downcast_ref::<MySqlDatabaseError>() {
            Some(error) => (error.number().into(), mysql_class(error.number(), &state)),
            None => {
                let code = state.parse().unwrap_or(0);
                (code, sqlite_class(code))
            }
        };
        let fix = match (class, code) {
            (Class::Denied, _) => "; GRANT that privilege to the connection's user",
            (_, 1046) => "; name a database in connection.url",
            // SQLITE_CONSTRAINT_NOTNULL. MySQL uses the number for another error.
            (Class::Row, 1299) if error.try_downcast_ref::<MySqlDatabaseError>().is_none() => {
                "; give the field a value, for example with a transform, or allow NULL in the column"
            }
            _ => "",
        };
        Self::Database { action, message: format!("{}{fix}", error.message()), code, class }
    }

    pub(crate) fn class(&self) -> Class {
        match self {
            Self::Database { class, .. } => *class,
            Self::Connection { .. }
            | Self::Timeout { .. }
            | Self::Altered(_)
            | Self::ReadOnly(_)
            | Self::Replaced(_) => Class::Transient,
            Self::Record(_) => Class::Row,
            Self::Token(error) if error.is_transient => Class::Transient,
            Self::Token(_) | Self::Setup { .. } | Self::NotAdmitted { .. } | Self::Runtime(_) => Class::Permanent,
        }
    }

    /// The database's error code.
    pub(crate) fn code(&self) -> Option<u32> {
        if let Self::Database { code, .. } = self { Some(*code) } else { None }
    }

    /// Set if the server has rejected the user, or a statement for lack of a privilege.
    pub(crate) fn rejection(&self) -> Option<Rejection> {
        match self {
            Self::Setup { key: "connection.password", .. } => Some(Rejection::Password),
            Self::NotAdmitted { .. } | Self::Database { class: Class::Denied, .. } => Some(Rejection::Access),
            _ => None,
        }
    }

    /// Whether a row violates a unique index: MySQL's error, the overflow by which its upsert reports one, or SQLite's error.
    pub(crate) fn is_duplicate(&self) -> bool {
        self.class() == Class::Row && matches!(self.code(), Some(1062 | 1586 | 1690 | 2067))
    }

    /// The key to blame, which is `otherwise` unless the error names one, and the message.
    pub(crate) fn finding(self, otherwise: &'static str) -> (&'static str, String) {
        match self {
            Self::Setup { key, message } | Self::NotAdmitted { key, message } => (key, message),
            Self::Token(error) => (AUTHENTICATION_KEY, error.to_string()),
            other => (otherwise, other.to_string()),
        }
    }
}

impl From<Error> for ConnectorError {
    fn from(error: Error) -> Self {
        let kind = match error.class() {
            Class::Row => ErrorKind::Data,
            Class::Transient => ErrorKind::Retriable,
            Class::Schema | Class::Denied | Class::Permanent => ErrorKind::Config,
        };
        match error {
            Error::Runtime(error) => error,
            error => Self::new(kind, error.to_string()).with_rejection(error.rejection()),
        }
    }
}

fn mysql_class(number: u16, state: &str) -> Class {
    match number {
        // Truncation, no default, a bad string or geometry, no partition, a failed check, a row that is too large.
        1265 | 1364 | 1366 | 1369 | 1411 | 1416 | 1526 | 1644 | 3643 | 3819 | 1118 => Class::Row,
        // A key that the column's character set cannot represent.
        1267 | 3854 | 3988 => Class::Row,
        // A name that the database does not accept for a table or column.
        1059 | 1060 | 1103 | 1166 | 1300 => Class::Row,
        // Locks, limits, a full disk, a killed statement or connection, a server that is read-only during a failover.
        1205 | 1213 | 1203 | 1226 | 1021 | 1114 | 1317 | 1927 | 1969 | 3024 | 4031 | 1290 | 1792 | 1836 | 1180
        | 1412 => Class::Transient,
        1040 => Class::Transient,
        1146 | 1054 => Class::Schema,
        1044 | 1142 | 1143 | 1227 => Class::Denied,
        _ => match state.get(..2).unwrap_or_default() {
            "22" | "23" => Class::Row,
            "08" | "40" => Class::Transient,
            _ => Class::Permanent,
        },
    }
}

fn sqlite_class(extended: u32) -> Class {
    match extended & 0xff {
        // TOOBIG, CONSTRAINT, MISMATCH.
        18..=20 => Class::Row,
        // BUSY, LOCKED, IOERR, FULL, PROTOCOL, SCHEMA.
        5 | 6 | 10 | 13 | 15 | 17 => Class::Transient,
        // ERROR, which includes unknown tables and columns.
        1 => Class::Schema,
        _ => Class::Permanent,
    }
}
