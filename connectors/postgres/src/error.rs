//! The errors of this crate, and how the runtime treats them.

use crate::violation::Violation;
use levada_connector_api::{ConnectorError, ErrorKind, Rejection};
use levada_connector_debezium::gap_wait::{FoundGap, Mismatch};
use levada_connector_jdbc::{
    Backend,
    authentication::{Login, TokenError},
};
use std::io;

/// The key that is blamed for a missing or rejected token.
pub(crate) const AUTHENTICATION_KEY: &str = "database.authentication";
const PASSWORD_FIX: &str = "; check database.user and database.password";

/// A failure of the source.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The connection could not be established.
    #[error("{address} does not respond: {cause}")]
    Connect {
        /// Host and port.
        address: String,
        /// The cause.
        cause: io::Error,
    },
    /// An established connection broke.
    #[error("the connection to the server broke: {0}")]
    Broken(#[from] io::Error),
    /// TLS could not be set up.
    #[error("{address}: {reason}")]
    Tls {
        /// Host and port, or the key.
        address: String,
        /// The cause.
        reason: String,
    },
    /// The server returned an error.
    #[error("{action}: {message} (SQLSTATE {code})")]
    Server {
        /// The action that failed.
        action: String,
        /// The SQLSTATE.
        code: String,
        /// The server's message.
        message: String,
        /// The configuration key that supplied the statement, if any.
        key: Option<&'static str>,
        /// The constraint that a row has violated, if any.
        violation: Option<Box<Violation>>,
    },
    /// The server violated the protocol.
    #[error("the server sent {0}")]
    Protocol(String),
    /// A value is invalid for its type, or a row does not fit its table.
    #[error("{0}")]
    Data(String),
    /// The user has to fix the configuration, privileges or slots.
    #[error("{0}")]
    Setup(String),
    /// The role lacks privileges.
    #[error("{0}")]
    Denied(String),
    /// The value of this key still is a config provider's placeholder.
    #[error(
        "{0} is a placeholder that no config provider has resolved; check that its file exists, \
         and that config.providers of the worker names its provider"
    )]
    UnresolvedPlaceholder(&'static str),
    /// A session has reached another server than the stream's, or a restarted one.
    #[error(
        "a new session has not reached the server of the stream, as after a restart or a failover. If this persists, \
         database.hostname leads to several servers; name the one that has the replication slot"
    )]
    OtherServer,
    /// No primary has accepted a session. It has the reason for each host.
    #[error("no host of database.hostname is a primary at present and accepts a session: {0}")]
    NoPrimary(String),
    /// The server requires a password, and none is configured.
    #[error("the session is rejected: password missing; check database.user and database.password")]
    NoPassword,
    /// The node's cloud identity has given no token.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// Changes are missing between what is stored and what the server still has.
    #[error("{0}")]
    Gap(String),
    /// A gap that nothing may show once the server's log has grown, so that the task has to store it.
    #[error("{0}")]
    Restored(String, Mismatch),
    /// Changes of a source with a preset are missing. The next reader finds out which, and how to continue.
    #[error(
        "changes are missing from the stream, because the slot or the publication has changed; the source starts again"
    )]
    NewGap,
    /// A change log needs the worker's or a user's consent to continue.
    #[error("{}", .0.reason)]
    AwaitsResumption(FoundGap),
    /// A table has changed, and the configuration says that this stops the task until somebody accepts it.
    #[error("{text}")]
    SchemaChange {
        /// The table, the changes and the fix.
        text: String,
        /// Whether the task waits for that instead of failing.
        pauses: bool,
    },
    /// A sink's table was altered after its description was read.
    #[error("table {0} was altered while a batch was written")]
    Altered(String),
    /// A table's row filter does not fit the columns that a read has found. The next attempt leaves it out if that lasts.
    #[error("table {0} is not read, because its row filter does not fit its columns")]
    Undecided(String),
    /// A table has another name, and the scan that decides about its topic has failed.
    #[error("table {0} was renamed or has taken another table's name, and the catalog can't be scanned for its topic")]
    Unscanned(String),
    /// The task was asked to stop.
    #[error("the task was asked to stop")]
    Stopped,
}

/// Result of this crate.
pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// An error response of the server.
    pub fn server(action: impl Into<String>, code: &str, message: &str) -> Self {
        let fix = if code == "28P01" { PASSWORD_FIX } else { "" };
        Self::Server {
            action: action.into(),
            code: code.to_owned(),
            message: format!("{message}{fix}"),
            key: None,
            violation: None,
        }
    }

    /// Attributes a server error to the configuration key that supplied the statement.
    pub(crate) fn with_key(mut self, config_key: &'static str) -> Self {
        if let Self::Server { key, .. } = &mut self {
            *key = Some(config_key);
        }
        self
    }

    /// Adds the violated constraint to a server error.
    pub(crate) fn with_violation(mut self, found: Option<Violation>) -> Self {
        if let Self::Server { violation, .. } = &mut self {
            *violation = found.map(Box::new);
        }
        self
    }

    /// Turns a session's rejection into that of its token.
    pub(crate) fn of_token(mut self, login: &Login) -> Self {
        if let Self::Server { message, .. } = &mut self {
            *message = login.explain(Backend::Postgres, message.trim_end_matches(PASSWORD_FIX));
        }
        self.with_key(AUTHENTICATION_KEY)
    }

    /// The publication was dropped or recreated.
    pub(crate) fn publication_gone(name: &str) -> Self {
        Self::Gap(format!(
            "publication {name} was dropped: changes that were made without it can't be read any more. If it had a row \
             filter, a column list or EXCEPT, or if publication.autocreate.mode=disabled, first create it again as it was. \
             Then drop the replication slot and reset the connector's offsets for a new snapshot"
        ))
    }

    /// Converts an error of the SQL client. `action` is what failed.
    pub fn sql(action: impl Into<String>, error: &tokio_postgres::Error) -> Self {
        let action = action.into();
        if let Some(rejected) = error.as_db_error() {
            let code = rejected.code().code();
            return Self::server(action, code, rejected.message()).with_violation(Violation::of(code, rejected.into()));
        }
        let mut text = error.to_string();
        let mut cause = std::error::Error::source(error);
        while let Some(inner) = cause {
            text = format!("{text}: {inner}");
            cause = inner.source();
        }
        Self::Broken(io::Error::other(format!("{action}: {text}")))
    }

    /// The SQLSTATE, if the server returned the error.
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Server { code, .. } => Some(code),
            _ => None,
        }
    }

    /// Whether the server has rejected the password, or requires one.
    pub(crate) fn is_wrong_password(&self) -> bool {
        match self {
            Self::NoPassword => true,
            // A token locks no account, and no config provider brings another.
            Self::Server { key: Some(AUTHENTICATION_KEY), .. } => false,
            Self::Server { code, message, .. } => code == "28P01" || (code == "28000" && names_directory(message)),
            _ => false,
        }
    }

    /// Set if the server has rejected the role, or a statement for lack of a privilege.
    pub(crate) fn rejection(&self) -> Option<Rejection> {
        if self.is_wrong_password() {
            return Some(Rejection::Password);
        }

        let is_denied = matches!(self, Self::Denied(_)) || matches!(self.code(), Some("28000" | "28P01" | "42501"));
        is_denied.then_some(Rejection::Access)
    }

    /// The constraint that a row has violated.
    pub(crate) fn violation(&self) -> Option<&Violation> {
        if let Self::Server { violation, .. } = self { violation.as_deref() } else { None }
    }

    /// How the runtime reacts.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Connect { .. }
            | Self::Broken(_)
            | Self::Protocol(_)
            | Self::Altered(_)
            | Self::Undecided(_)
            | Self::Unscanned(_)
            | Self::NewGap
            | Self::AwaitsResumption(_)
            | Self::NoPrimary(_)
            | Self::OtherServer => ErrorKind::Retriable,
            Self::Token(error) if error.is_transient => ErrorKind::Retriable,
            Self::Token(_)
            | Self::Tls { .. }
            | Self::Setup(_)
            | Self::Denied(_)
            | Self::UnresolvedPlaceholder(_)
            | Self::NoPassword => ErrorKind::Config,
            // It is retried indefinitely, and appears as a stall with its cause.
            Self::SchemaChange { pauses: true, .. } => ErrorKind::Retriable,
            Self::SchemaChange { pauses: false, .. } => ErrorKind::Config,
            Self::Server { code, .. } => kind_of(code),
            Self::Data(_) => ErrorKind::Data,
            Self::Gap(_) | Self::Restored(..) => ErrorKind::Fatal,
            Self::Stopped => ErrorKind::Cancelled,
        }
    }
}

/// Whether a rejection comes from an external check of the password. Those share their SQLSTATE with the rules of
/// `pg_hba.conf`, so this is the one place that decodes the message. The methods' names are not translated.
fn names_directory(message: &str) -> bool {
    let mut unquoted = message.split('"').step_by(2);
    unquoted.any(|text| ["LDAP", "PAM", "RADIUS", "BSD"].iter().any(|method| text.contains(method)))
}

/// The SQLSTATE after `lock_timeout`.
pub(crate) const LOCK_NOT_AVAILABLE: &str = "55P03";

/// Classifies an SQLSTATE as retriable, as a configuration error, or as fatal.
fn kind_of(code: &str) -> ErrorKind {
    match code {
        // Connection errors, insufficient resources, operator intervention, system errors, serialization failures, and
        // slots or locks in use.
        code if ["08", "53", "57", "58", "40", "55"].contains(&code.get(..2).unwrap_or_default()) => {
            ErrorKind::Retriable
        }
        // Authorization, unknown databases, access rules and undefined objects, unsupported features, and invalid data.
        code if ["28", "3D", "42", "0A", "22"].contains(&code.get(..2).unwrap_or_default()) => ErrorKind::Config,
        _ => ErrorKind::Fatal,
    }
}

impl From<Error> for ConnectorError {
    fn from(error: Error) -> Self {
        Self::new(error.kind(), error.to_string()).with_rejection(error.rejection())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failed_check_of_the_password_is_a_rejected_password() {
        for (code, message, expected) in [
            ("28P01", r#"password authentication failed for user "app""#, Some(Rejection::Password)),
            ("28000", r#"LDAP authentication failed for user "app""#, Some(Rejection::Password)),
            ("28000", r#"pg_hba.conf rejects connection for host "::1", user "PAM""#, Some(Rejection::Access)),
            ("28000", r#"role "app" is not permitted to log in"#, Some(Rejection::Access)),
            ("42501", r#"permission denied for database "shop""#, Some(Rejection::Access)),
            ("42601", "syntax error", None),
        ] {
            assert_eq!(ConnectorError::from(Error::server("a", code, message)).rejection(), expected, "{message}");
        }
    }
}
