//! Connections: hosts in order, TLS in every mode, one session for SQL and one for replication.

mod dial;
mod plaintext_warning;
mod replication;
mod session;
mod sql;
mod tls;

pub(crate) use crate::quoting::{identifier, literal};
pub(crate) use dial::{Dialer, Stream};
pub(crate) use replication::{Frame, PG_EPOCH_MICROS, Replication};
pub(crate) use session::Credentials;
pub(crate) use sql::Sql;
pub(crate) use sql::{connect, open};

/// What sessions are listed as on the server, but for those that read a slot.
pub(crate) const LEVADA: &str = "levada";

/// What a session that reads a slot is listed as: with the connector's name, as far as the server takes it.
pub(crate) fn application(connector: &str) -> String {
    let connector = connector.bytes().map(|byte| if (b' '..=b'~').contains(&byte) { char::from(byte) } else { '?' });
    // The server cuts it there.
    format!("{LEVADA}: ").chars().chain(connector).take(63).collect()
}

/// Settings that decide how the server writes values; the same for every session, so that a snapshot's values are those
/// of the stream.
pub(crate) const SESSION: [(&str, &str); 9] = [
    ("client_encoding", "UTF8"),
    ("datestyle", "ISO, MDY"),
    ("intervalstyle", "postgres"),
    ("timezone", "UTC"),
    ("extra_float_digits", "1"),
    ("bytea_output", "hex"),
    ("lc_monetary", "C"),
    // A snapshot is one long transaction, which a general limit must not end.
    ("statement_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
];
