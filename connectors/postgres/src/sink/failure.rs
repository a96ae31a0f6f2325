//! Classifies the sink's errors, mainly by SQLSTATE.

use crate::{
    error::{Error, LOCK_NOT_AVAILABLE},
    jdbc::messages,
};
use levada_connector_api::{ConnectorError, ErrorKind as Kind, Remedy};
use levada_connector_jdbc::sink::{
    KeyNames, columns::Mismatch, database::SinkError, mirror::TableError, naming::TableName, retry::ErrorClass,
};
use std::io::ErrorKind;

/// The remedy for a violated foreign key.
pub(super) const FOREIGN_KEY_FIX: &str = "; topics are not written in step, so a row can arrive before the row that it references. \
    If the source enforces this foreign key, turn it off for the sink as a superuser, and restart the task: for a mirror from PostgreSQL \
    15 on, with GRANT SET ON PARAMETER session_replication_role TO the sink's user; otherwise with ALTER ROLE ... SET \
    session_replication_role = replica, for a user that only the sink has. On a managed service, let a mirror connect \
    as the administrator";

/// The SQLSTATE classes that reject a row: data exceptions and violated constraints.
pub(super) const ROW_CLASSES: [&str; 2] = ["22", "23"];
/// The other codes that reject a row: an exception from a trigger, a row too large for its index, a view's check option, and
/// two keys in one statement that only the server considers equal. Those succeed in separate statements.
pub(super) const ROW_CODES: [&str; 4] = ["P0001", "54000", "44000", "21000"];

const LOCK_HOLDERS: &str = "SELECT pid, mode, relation::regclass FROM pg_locks WHERE granted AND relation >= 16384;";

/// Why the sink failed to plan or write.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// An error of the server or the connection.
    #[error(transparent)]
    Server(#[from] Error),
    /// A record does not fit its table.
    #[error(transparent)]
    Record(#[from] Mismatch),
    /// The runtime's response to an invalid record, a request to stop, or a conflict in the offset table.
    #[error(transparent)]
    Runtime(#[from] ConnectorError),
}

impl SinkError for Failure {
    fn setup(_key: &'static str, message: String) -> Self {
        Error::Setup(message).into()
    }

    fn table_vanished(table: &TableName) -> Self {
        Error::server(format!("table {table} can't be used"), "42P01", "it is not there").into()
    }

    fn classify(&self) -> ErrorClass {
        match self {
            Self::Server(error) => classify(error),
            Self::Record(_) => ErrorClass::Mismatch,
            Self::Runtime(_) => ErrorClass::Permanent,
        }
    }

    fn is_wrong_password(&self) -> bool {
        matches!(self, Self::Server(error) if error.is_wrong_password())
    }

    fn keeps_connection(&self) -> bool {
        !matches!(self, Self::Server(error) if ends_session(error))
    }

    fn into_connector_error(self, keys: KeyNames) -> ConnectorError {
        match self {
            Self::Server(error) if error.code() == Some(LOCK_NOT_AVAILABLE) => {
                let list = Remedy::sql("another session holds a lock. To find it, run in the target", LOCK_HOLDERS);
                ConnectorError::retriable(format!("{error}; {list}"))
            }
            Self::Server(error) if classify(&error).is_transient() => {
                ConnectorError::retriable(messages::text(&error, keys.user))
            }
            Self::Server(error) => fatal(error, keys.user),
            Self::Record(mismatch) => ConnectorError::data(mismatch.0),
            Self::Runtime(error) => error,
        }
    }
}

/// Adds a remedy to the error about a record. A mirror shows it with the table that this record has stopped.
pub(super) fn with_remedy(mut error: ConnectorError, remedy: Option<Remedy>) -> ConnectorError {
    let Some(remedy) = remedy.filter(|_| error.kind == Kind::Data) else { return error };
    let stop = TableError::record(&error.message).with_remedy(remedy);
    error.message = stop.to_string();
    error.caused_by(stop)
}

/// What an error means for the batch.
pub(super) fn classify(error: &Error) -> ErrorClass {
    match error {
        Error::Altered(_) => ErrorClass::Altered,
        // Usually an idle connection that was closed.
        Error::Broken(cause) if cause.kind() != ErrorKind::TimedOut => ErrorClass::Conflict,
        Error::Connect { .. } | Error::Broken(_) | Error::Protocol(_) | Error::NoPrimary(_) => ErrorClass::Transient,
        Error::Token(cause) if cause.is_transient => ErrorClass::Transient,
        Error::Data(_) => ErrorClass::Row,
        Error::Server { code, .. } => classify_code(code),
        _ => ErrorClass::Permanent,
    }
}

fn classify_code(code: &str) -> ErrorClass {
    match code {
        // A table, column, type, staging table or prepared statement was dropped or changed, or another client has left
        // one behind in a pooled session.
        "42P01" | "42703" | "42704" | "0A000" | "26000" | "42P05" | "3F000" => ErrorClass::Schema,
        code if ROW_CODES.contains(&code) => ErrorClass::Row,
        // A serialization failure, a deadlock, or a terminated session.
        "40001" | "40P01" | "57P01" | "57P05" => ErrorClass::Conflict,
        // After 25006 the server is a standby, and the next connection finds the new primary.
        "25006" | "40003" | "55P03" | "57014" | "57P02" | "57P03" | "25P03" => ErrorClass::Transient,
        code => match code.get(..2).unwrap_or_default() {
            class if ROW_CLASSES.contains(&class) => ErrorClass::Row,
            "08" | "53" | "58" => ErrorClass::Transient,
            _ => ErrorClass::Permanent,
        },
    }
}

/// Whether the session can't be used any more.
pub(crate) fn ends_session(error: &Error) -> bool {
    match error {
        Error::Server { code, .. } => {
            code.starts_with("57P") || code.starts_with("08") || code == "25006" || code == "25P03"
        }
        Error::Data(_) | Error::Altered(_) => false,
        _ => true,
    }
}

/// Converts an error that is not retried. `user` is the name of the user's key.
pub(super) fn fatal(error: Error, user: &str) -> ConnectorError {
    let kind = match &error {
        Error::Tls { .. } | Error::Setup(_) | Error::UnresolvedPlaceholder(_) => Kind::Config,
        Error::Server { code, .. } if ["28", "3D", "42"].contains(&code.get(..2).unwrap_or_default()) => Kind::Config,
        Error::Data(_) => Kind::Data,
        Error::Stopped => Kind::Cancelled,
        _ => Kind::Fatal,
    };
    let fix = match error.code() {
        Some("42P10") => "; create a primary key or unique index on the key columns",
        Some("42501") => {
            "; grant the connection's user INSERT, UPDATE, DELETE and SELECT on the table, and CREATE on its schema \
             to have tables created"
        }
        Some("428C9") => {
            "; leave the field out, the server computes its column, or alter the column to GENERATED BY DEFAULT"
        }
        Some("2BP01") => "; drop what depends on it, and create that again afterwards",
        Some("23503") => FOREIGN_KEY_FIX,
        _ => "",
    };
    ConnectorError::new(kind, messages::text(&error, user) + fix).with_rejection(error.rejection())
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_jdbc::authentication::TokenError;

    #[test]
    fn an_outage_of_the_token_service_is_retried() {
        for (is_transient, expected) in [(true, ErrorClass::Transient), (false, ErrorClass::Permanent)] {
            let error = Error::Token(TokenError { cause: "no token".into(), is_transient });
            assert_eq!(classify(&error), expected);
        }
    }

    #[test]
    fn classifies_sqlstates() {
        for (code, expected) in [
            ("22P02", ErrorClass::Row),
            ("22001", ErrorClass::Row),
            ("22021", ErrorClass::Row),
            ("23505", ErrorClass::Row),
            ("23503", ErrorClass::Row),
            ("P0001", ErrorClass::Row),
            ("21000", ErrorClass::Row),
            ("42P05", ErrorClass::Schema),
            ("40P01", ErrorClass::Conflict),
            ("40001", ErrorClass::Conflict),
            ("53100", ErrorClass::Transient),
            ("57P01", ErrorClass::Conflict),
            ("55P03", ErrorClass::Transient),
            ("08006", ErrorClass::Transient),
            ("42P01", ErrorClass::Schema),
            ("0A000", ErrorClass::Schema),
            ("42501", ErrorClass::Permanent),
            ("42804", ErrorClass::Permanent),
            ("28P01", ErrorClass::Permanent),
            ("XX000", ErrorClass::Permanent),
            ("", ErrorClass::Permanent),
        ] {
            assert_eq!(classify(&Error::server("x", code, "y")), expected, "{code}");
        }
    }
}
