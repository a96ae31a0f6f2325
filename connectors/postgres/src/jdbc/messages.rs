//! Shared error messages name the keys of the CDC source. This module rewrites them to the JDBC connectors' keys.

use crate::error::{AUTHENTICATION_KEY, Error};
use levada_connector_api::ConnectorError;

/// An error's message with the JDBC key names. `user` is the name of the user's key.
pub(crate) fn text(error: &Error, user: &str) -> String {
    in_words(&error.to_string(), user)
}

/// Converts an error for the runtime, with the JDBC key names.
pub(crate) fn error(error: Error, user: &str) -> ConnectorError {
    let text = text(&error, user);
    ConnectorError { message: text, ..ConnectorError::from(error) }
}

/// Replaces the CDC source's key names in a message.
pub(crate) fn in_words(text: &str, user: &str) -> String {
    text.replace("database.user", user)
        .replace("database.hostname", "connection.url")
        .replace("database.dbname", "connection.url")
        .replace("database.ssl", "connection.url: ssl")
        .replace("database.password", "connection.password")
}

/// The key to blame for a connection error. `user` is the name of the user's key.
pub(crate) fn access_key(error: &Error, user: &'static str) -> &'static str {
    match error {
        Error::Token(_) | Error::Server { key: Some(AUTHENTICATION_KEY), .. } => "connection.authentication",
        Error::NoPassword | Error::UnresolvedPlaceholder("database.password") => "connection.password",
        Error::UnresolvedPlaceholder(_) => user,
        Error::Server { code, .. } if code == "28P01" => "connection.password",
        Error::Server { code, .. } if code.starts_with("28") => user,
        _ => "connection.url",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_name_the_jdbc_keys() {
        let rejected = Error::server("the session is refused", "28P01", "no");
        assert!(
            text(&rejected, "connection.user")
                .ends_with("; check connection.user and connection.password (SQLSTATE 28P01)")
        );
        assert!(text(&rejected, "connection.username").contains("connection.username and"));
        let tls = Error::Tls { address: "database.sslrootcert".to_owned(), reason: "no file".to_owned() };
        assert_eq!(text(&tls, "connection.user"), "connection.url: sslrootcert: no file");
    }
}
