//! Where and how to connect.

use levada_connector_jdbc::authentication::Authentication;
use std::{fmt, time::Duration};

/// `database.ssl.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TlsMode {
    Disabled,
    /// TLS if the server offers it, with any certificate.
    Preferred,
    /// TLS with any certificate.
    Required,
    /// TLS with a certificate of a trusted CA.
    VerifyCa,
    /// TLS with a certificate of a trusted CA for the host's name.
    VerifyIdentity,
}

impl TlsMode {
    /// Accepts the names of both Debezium's MySQL connector and its MariaDB connector.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        Some(match &*text.trim().to_ascii_lowercase().replace('-', "_") {
            "disabled" | "disable" => Self::Disabled,
            "preferred" => Self::Preferred,
            "required" | "trust" => Self::Required,
            "verify_ca" => Self::VerifyCa,
            "verify_identity" | "verify_full" => Self::VerifyIdentity,
            _ => return None,
        })
    }
}

/// A key store or trust store in JKS, PKCS#12 or PEM format.
#[derive(Clone)]
pub(crate) struct StoreFile {
    pub path: String,
    pub password: String,
}

/// The settings of a session.
#[derive(Clone)]
pub(crate) struct ConnectOptions {
    pub host: String,
    pub port: u16,
    pub user: String,
    pub password: String,
    pub authentication: Authentication,
    pub tls: TlsMode,
    /// Without one, the system's CAs are trusted.
    pub trust_store: Option<StoreFile>,
    pub key_store: Option<StoreFile>,
    /// The limit for connecting and authenticating together.
    pub connect_timeout: Duration,
    /// How long the server may be silent while a response is due.
    pub read_timeout: Option<Duration>,
    /// The largest row or event (invariant 9).
    pub max_packet_bytes: usize,
}

impl ConnectOptions {
    pub(crate) fn new(
        host: impl Into<String>,
        port: u16,
        user: impl Into<String>,
        password: impl Into<String>,
    ) -> Self {
        Self {
            host: host.into(),
            port,
            user: user.into(),
            password: password.into(),
            authentication: Authentication::default(),
            tls: TlsMode::Preferred,
            trust_store: None,
            key_store: None,
            connect_timeout: Duration::from_secs(30),
            read_timeout: None,
            // The upper limit of the servers' `max_allowed_packet`.
            max_packet_bytes: 1 << 30,
        }
    }

    pub(super) fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}

// Passwords are left out (invariant 12).
impl fmt::Debug for ConnectOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{} ({:?})", self.user, self.address(), self.tls)
    }
}
