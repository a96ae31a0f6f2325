//! Keys of the connection.

use levada_connector_api::{ConfigEnum, ConnectorConfig, config::Secret};
use levada_connector_jdbc::authentication::Authentication;
use std::time::Duration;

/// Whether and how a connection uses TLS, as in libpq.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum SslMode {
    /// Never TLS.
    Disable,
    /// Tries without TLS first.
    Allow,
    /// Tries TLS first.
    Prefer,
    /// TLS, without verifying the server.
    Require,
    /// TLS, verifying the server's certificate.
    VerifyCa,
    /// TLS, verifying the certificate and the host name.
    VerifyFull,
}

/// Whether authentication is bound to the server's TLS certificate, as in libpq.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum ChannelBinding {
    /// Never.
    Disable,
    /// If the server offers it.
    Prefer,
    /// Any other authentication fails before a password is sent.
    Require,
}

/// Where the server is and how it is reached.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "some keys are known and have no effect")]
pub(crate) struct ConnectionConfig {
    /// Host name of the database server, or a comma-separated list of hosts that are tried in order, each optionally as
    /// `host:port`. For a server on this machine, it may instead be the directory of its Unix socket, such as
    /// `/run/postgresql`; TLS is then not used.
    #[config(key = "database.hostname", importance = "high", non_empty, required, group = "Connection")]
    #[config(display = "Host")]
    pub hostname: String,
    /// Port of the server.
    #[config(key = "database.port", default = "5432", min = 0, max = 65535, importance = "high", group = "Connection")]
    #[config(display = "Port")]
    pub port: i32,
    /// Name of the database user. The user needs the REPLICATION attribute and the SELECT privilege on the captured
    /// tables.
    #[config(key = "database.user", importance = "high", non_empty, required, group = "Connection", display = "User")]
    pub user: String,
    /// Password of the database user.
    #[config(key = "database.password", importance = "high", group = "Connection", display = "Password")]
    pub password: Option<Secret>,
    /// Name of the database to capture changes from.
    #[config(key = "database.dbname", importance = "high", non_empty, required, group = "Connection")]
    #[config(display = "Database")]
    pub dbname: String,
    /// TLS mode of the connection: `disable`, `allow`, `prefer`, `require`, `verify-ca` or `verify-full`. `prefer` logs
    /// a warning when it falls back to an unencrypted connection.
    #[config(key = "database.sslmode", default = "prefer", group = "Connection", display = "TLS mode")]
    pub sslmode: SslMode,
    /// Path of the PEM file with the client certificate.
    #[config(key = "database.sslcert", group = "Connection")]
    pub sslcert: Option<String>,
    /// Path of the PEM file with the client's private key.
    #[config(key = "database.sslkey", group = "Connection")]
    pub sslkey: Option<String>,
    /// Password of the client's private key. Encrypted keys are not supported yet, so setting it is an error.
    #[config(key = "database.sslpassword", group = "Connection")]
    pub sslpassword: Option<Secret>,
    /// Path of the PEM file with the CA certificates that the server's certificate is verified against, or
    /// `system` for those of the operating system, which needs `verify-full`.
    #[config(key = "database.sslrootcert", group = "Connection", display = "CA certificate")]
    pub sslrootcert: Option<String>,
    /// Has no effect: Java socket factory classes are not loaded.
    #[config(key = "database.sslfactory", importance = "low", group = "Connection")]
    pub sslfactory: Option<String>,
    /// Whether SCRAM authentication is bound to the server's TLS certificate: `disable`, `prefer` or `require`.
    #[config(key = "database.channelBinding", default = "disable", importance = "low", group = "Connection")]
    pub channel_binding: ChannelBinding,
    /// Timeout in seconds for connecting to one host; 0 for the default.
    #[config(key = "database.connectTimeout", default = "10", min = 0, importance = "low", group = "Connection")]
    pub connect_timeout_seconds: i32,
    /// The `application_name` of the SQL sessions. The replication session is always named after the connector.
    #[config(key = "database.ApplicationName", default = "levada", importance = "low", group = "Connection")]
    pub application_name: String,
    /// Whether TCP keepalive probes are sent on idle connections.
    #[config(key = "database.tcpKeepAlive", default = "true", importance = "low", group = "Connection")]
    pub tcp_keep_alive: bool,
    /// SQL statements to run on each new connection that reads tables, separated by `;`. Validation runs only `SET` and
    /// `RESET`. Write `;;` for a literal semicolon.
    #[config(key = "database.initial.statements", importance = "low", group = "Connection")]
    pub initial_statements: Option<String>,
    /// Timeout for a query, or for receiving the next row of a snapshot; 0 for no limit.
    #[config(key = "database.query.timeout.ms", default = "600000", importance = "low", group = "Connection")]
    pub query_timeout: Duration,
    /// The cloud identity.
    #[config(flatten)]
    pub authentication: Authentication,
}

impl ConnectionConfig {
    /// The TLS mode in effect. A token replaces the key's default, and validation rejects a weaker value.
    pub(crate) fn tls_mode(&self) -> SslMode {
        if self.authentication.has_token() { SslMode::VerifyFull } else { self.sslmode }
    }
}
