//! Attributes a failed connection to a configuration key.

use super::{Finding, Severity};
use crate::error::{AUTHENTICATION_KEY, Error};
use levada_connector_api::{DiagnosticKind, ErrorKind};

/// The keys of the TLS files, which TLS errors name.
const TLS_KEYS: [&str; 3] = ["database.sslrootcert", "database.sslcert", "database.sslkey"];

/// The finding of a connection or query that failed.
pub(super) fn finding(error: &Error) -> Finding {
    let (key, fix) = match error {
        Error::Tls { address, .. } => {
            (TLS_KEYS.into_iter().find(|key| key == address).unwrap_or("database.sslmode"), "")
        }
        Error::UnresolvedPlaceholder(key) | Error::Server { key: Some(key), .. } => (*key, ""),
        Error::Token(_) => (AUTHENTICATION_KEY, ""),
        Error::NoPassword => ("database.password", ""),
        Error::Server { code, .. } => match code.as_str() {
            "28P01" => ("database.password", ""),
            "28000" => ("database.user", "; see pg_hba.conf for what it is allowed"),
            "08P01" => ("database.hostname", "; if this is a pooler, name the server itself"),
            "3D000" => ("database.dbname", ""),
            "53300" => (
                "database.user",
                "; see pg_stat_activity for who holds the connections, and max_connections and max_wal_senders",
            ),
            _ => ("database.user", ""),
        },
        _ => ("database.hostname", ""),
    };
    let severity = if error.kind() == ErrorKind::Retriable { Severity::Transient } else { Severity::Error };
    let mut finding = Finding::new(key, severity, format!("{error}{fix}"));
    if error.is_wrong_password() {
        finding.kind(DiagnosticKind::AUTHENTICATION);
    }
    finding
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_names_its_key() {
        let key = |error: Error| finding(&error).key;
        assert_eq!(key(Error::server("a", "28P01", "no")), "database.password");
        let statement = Error::server("a", "42601", "no").with_key("database.initial.statements");
        assert_eq!(key(statement), "database.initial.statements");
        assert_eq!(key(Error::UnresolvedPlaceholder("database.password")), "database.password");
        assert_eq!(key(Error::server("a", "3D000", "no")), "database.dbname");
        assert_eq!(key(Error::Tls { address: "h:1".to_owned(), reason: String::new() }), "database.sslmode");
        assert_eq!(key(Error::Tls { address: TLS_KEYS[0].to_owned(), reason: String::new() }), TLS_KEYS[0]);
        let down = finding(&Error::Connect { address: "h:1".to_owned(), cause: std::io::ErrorKind::TimedOut.into() });
        assert_eq!((down.key.as_str(), down.severity), ("database.hostname", Severity::Transient));
    }
}
