//! Keys of the connection.

use crate::{
    flavor::Flavor,
    net::{ConnectOptions, StoreFile, TlsMode},
};
use levada_connector_api::{ConnectorConfig, config::Secret};
use levada_connector_jdbc::authentication::Authentication;
use std::time::Duration;

/// Where the server is and how it is reached.
#[derive(Clone, Debug, ConnectorConfig)]
pub(crate) struct ConnectionConfig {
    /// Host name or address of the database server.
    #[config(key = "database.hostname", importance = "high", non_empty, required, group = "Connection")]
    #[config(display = "Host")]
    pub hostname: String,
    /// Port of the server.
    #[config(key = "database.port", default = "3306", min = 1, max = 65535, importance = "high", group = "Connection")]
    #[config(display = "Port")]
    pub port: i32,
    /// Name of the database user. It needs SELECT on the captured tables, REPLICATION SLAVE and REPLICATION CLIENT.
    #[config(key = "database.user", importance = "high", non_empty, required, group = "Connection", display = "User")]
    pub user: String,
    /// Password of the database user.
    #[config(key = "database.password", importance = "high", group = "Connection", display = "Password")]
    pub password: Option<Secret>,
    /// TLS mode: `disabled`, `preferred`, `required`, `verify_ca` or `verify_identity`, or MariaDB's `disable`, `trust`,
    /// `verify-ca` or `verify-full`. The default is `preferred` for the MySQL class and `disable` for the MariaDB class.
    #[config(key = "database.ssl.mode", check = check_tls_mode, group = "Connection", display = "TLS mode")]
    pub tls: Option<String>,
    /// JKS, PKCS#12 or PEM file with the certificates that the server's certificate is verified against.
    #[config(key = "database.ssl.truststore", group = "Connection", display = "Trust store")]
    pub trust_store: Option<String>,
    /// Password of the trust store.
    #[config(key = "database.ssl.truststore.password", group = "Connection")]
    pub trust_store_password: Option<Secret>,
    /// JKS, PKCS#12 or PEM file with the client's certificate and private key.
    #[config(key = "database.ssl.keystore", group = "Connection")]
    pub key_store: Option<String>,
    /// Password of the key store.
    #[config(key = "database.ssl.keystore.password", group = "Connection")]
    pub key_store_password: Option<Secret>,
    /// SQL statements to run on each new connection that reads tables, separated by `;`. Write `;;` for a literal
    /// semicolon.
    #[config(key = "database.initial.statements", importance = "low", group = "Connection")]
    pub initial_statements: Option<String>,
    /// Timeout for establishing a connection.
    #[config(key = "connect.timeout.ms", default = "30000", min = 1, importance = "low", group = "Connection")]
    pub connect_timeout: Duration,
    /// Timeout for a query, or for receiving the next row of a snapshot; 0 for no limit.
    #[config(key = "database.query.timeout.ms", default = "600000", importance = "low", group = "Connection")]
    pub query_timeout: Duration,
    /// The cloud identity.
    #[config(flatten)]
    pub authentication: Authentication,
}

impl ConnectionConfig {
    /// The options of a connector of the class for `class`.
    pub(crate) fn options(&self, class: Flavor) -> ConnectOptions {
        let exposed = |secret: &Option<Secret>| secret.as_ref().map_or("", Secret::reveal).to_owned();
        let store = |path: &Option<String>, password: &Option<Secret>| {
            path.clone().filter(|path| !path.is_empty()).map(|path| StoreFile { path, password: exposed(password) })
        };
        let default = if class == Flavor::MySql { TlsMode::Preferred } else { TlsMode::Disabled };
        let configured = self.tls.as_deref().and_then(TlsMode::parse).unwrap_or(default);

        ConnectOptions {
            tls: if self.authentication.has_token() { TlsMode::VerifyIdentity } else { configured },
            authentication: self.authentication.clone(),
            trust_store: store(&self.trust_store, &self.trust_store_password),
            key_store: store(&self.key_store, &self.key_store_password),
            connect_timeout: self.connect_timeout,
            read_timeout: Some(self.query_timeout).filter(|timeout| !timeout.is_zero()),
            ..ConnectOptions::new(&self.hostname, self.port as u16, &self.user, exposed(&self.password))
        }
    }

    /// The statements of `database.initial.statements`.
    pub(crate) fn statements(&self) -> Vec<String> {
        let text = self.initial_statements.as_deref().unwrap_or_default().replace(";;", "\0");
        text.split(';').map(str::trim).filter(|sql| !sql.is_empty()).map(|sql| sql.replace('\0', ";")).collect()
    }
}

fn check_tls_mode(mode: &str) -> Result<(), String> {
    let known = "it must be disabled, preferred, required, verify_ca, verify_identity, disable, trust, verify-ca or verify-full";
    TlsMode::parse(mode).map(drop).ok_or_else(|| known.to_owned())
}
