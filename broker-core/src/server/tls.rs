//! TLS for a listener: performs handshakes, and reloads the certificates.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use levada_env::disk::run;
use levada_env::net::TcpStream;
use levada_env::time::timeout;
use levada_env::{Disk, IoClass};
use levada_tls::{ServerTls, subject_of};

use super::stream::{Stream, TlsStream};
use levada_broker_config::security::ListenerSecurity;
use levada_broker_security::{Principal, is_reserved};

/// The timeout of the handshake.
const HANDSHAKE: Duration = Duration::from_secs(30);

/// Why a client's TLS connection is not accepted.
#[derive(Debug, thiserror::Error)]
pub(super) enum HandshakeError {
    #[error("TLS: {0}")]
    Io(#[from] io::Error),
    #[error("TLS: the handshake timed out")]
    Timeout,
    #[error("the client's certificate has no readable name")]
    NoSubject,
    #[error("no rule of ssl.principal.mapping.rules matches {0:?}")]
    NoRule(String),
    #[error("the client's certificate has the name {0:?}, which is reserved for Levada")]
    Reserved(String),
}

/// The maximum size of a certificate file.
const LARGEST_FILE: u64 = 16 << 20;

/// The TLS configuration of one listener.
pub(super) struct TlsListener {
    security: ListenerSecurity,
    disk: Arc<dyn Disk>,
    tls: Arc<ServerTls>,
}

fn read(disk: &dyn Disk, path: &str) -> io::Result<Vec<u8>> {
    disk.read_file(Path::new(path), LARGEST_FILE)
}

impl TlsListener {
    /// Loads the certificates of a TLS listener. Returns `None` for other protocols. The error names the invalid key.
    pub(super) fn open(security: &ListenerSecurity, disk: &Arc<dyn Disk>) -> Result<Option<Self>, String> {
        let Some(config) = security.ssl.clone() else { return Ok(None) };
        let tls = Arc::new(ServerTls::open(config, &|path| read(&**disk, path))?);
        Ok(Some(Self { security: security.clone(), disk: disk.clone(), tls }))
    }

    /// Reloads the certificates if a file has changed. If the new ones are invalid, logs an error and keeps the old
    /// ones.
    pub(crate) async fn renew(&self, listener: &str) {
        let (disk, tls) = (self.disk.clone(), self.tls.clone());
        let renewed = run(&*self.disk, IoClass::Maintenance, move || tls.renew(&|path| read(&*disk, path))).await;
        match renewed {
            Ok(Ok(true)) => tracing::info!(listener, "certificates were reloaded"),
            Ok(Err(error)) => {
                tracing::error!(
                    listener,
                    error,
                    "the changed certificates cannot be used; the listener keeps the previous ones"
                );
            }
            _ => {}
        }
    }

    /// Performs the handshake. Without SASL, also derives the principal from the client's certificate.
    pub(super) async fn accept(&self, socket: TcpStream) -> Result<(Stream, Option<Principal>), HandshakeError> {
        let stream = match timeout(HANDSHAKE, TlsStream::accept(socket, self.tls.current())).await {
            Ok(stream) => stream?,
            Err(_) => return Err(HandshakeError::Timeout),
        };
        let principal = match stream.client_certificate() {
            Some(certificate) if !self.security.protocol.has_sasl() => {
                let subject = subject_of(&certificate).ok_or(HandshakeError::NoSubject)?;
                let user = self.security.principal_rules.apply(&subject);
                let user = user.ok_or(HandshakeError::NoRule(subject))?;
                if is_reserved(&user) {
                    return Err(HandshakeError::Reserved(user));
                }
                Some(Principal::user(&user))
            }
            _ => None,
        };
        Ok((Stream::Tls(Box::new(stream)), principal))
    }
}
