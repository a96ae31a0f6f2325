//! Connections: hosts in order, TLS in every mode, one session for SQL and one for replication.

mod cancellation;
mod channel_binding;
mod dial;
mod plaintext_warning;
mod pooled;
mod primary;
mod read_ahead;
mod rejections;
mod replication;
mod session;
mod socket;
mod source_server;
mod sql;
mod tls;

pub(crate) use crate::quoting::{identifier, literal};
pub(crate) use cancellation::Cancellation;
pub(crate) use channel_binding::Negotiated;
pub(crate) use dial::{Dialer, Stream};
pub(crate) use pooled::Pooled;
pub(crate) use primary::{Role, connect_to_primary, connect_to_primary_except, find_primary};
pub(crate) use replication::{Frame, PG_EPOCH_MICROS, Replication};
pub(crate) use session::Credentials;
pub(crate) use source_server::SourceServer;
pub(crate) use sql::{Lock, Sql, open};

/// The default `application_name` of all sessions that do not read a slot.
pub(crate) const LEVADA: &str = "levada";

/// The `application_name` of a session that reads a slot. It includes as much of the connector's name as the server
/// allows.
pub(crate) fn application(connector: &str) -> String {
    let connector = connector.bytes().map(|byte| if (b' '..=b'~').contains(&byte) { char::from(byte) } else { '?' });
    // The server truncates it to this length.
    format!("{LEVADA}: ").chars().chain(connector).take(63).collect()
}

/// Has the server check during a statement that its client is still there. Otherwise the statement of a killed node would
/// keep its locks until it ends (invariant 14). Servers before version 14 lack the setting, and some operating systems
/// reject it. The check begins with the next statement, which no replication command counts as, so one follows here.
const CHECK_CONNECTION: &str = "SELECT set_config(name, '2s', false) FROM pg_settings \
     WHERE name = 'client_connection_check_interval' AND setting = '0'; SELECT";

/// The settings that determine how the server formats values. All sessions use them, so that snapshots and the stream
/// have the same values.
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
