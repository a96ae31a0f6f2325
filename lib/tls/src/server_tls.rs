//! A listener's certificates, read again when their files have changed.

use std::sync::{Arc, PoisonError, RwLock};

use rustls::ServerConfig;

use crate::ssl_config::{ReadFile, SslConfig};

/// A listener's TLS configuration, whose certificates can be renewed.
pub struct ServerTls {
    config: SslConfig,
    current: RwLock<Loaded>,
}

#[derive(Clone)]
struct Loaded {
    server: Arc<ServerConfig>,
    /// The contents of the files when they were last read.
    files: Vec<Vec<u8>>,
}

impl ServerTls {
    /// Reads the files. The error names the key that is wrong.
    pub fn open(config: SslConfig, read: ReadFile<'_>) -> Result<Self, String> {
        let files = config.contents(read);
        let server = Arc::new(config.server(read)?);
        Ok(Self { config, current: RwLock::new(Loaded { server, files }) })
    }

    /// The configuration for new connections.
    pub fn current(&self) -> Arc<ServerConfig> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).server.clone()
    }

    /// Reloads the files if one has changed, and returns whether it did. If the new ones are invalid, it fails and
    /// keeps the old ones.
    pub fn renew(&self, read: ReadFile<'_>) -> Result<bool, String> {
        let files = self.config.contents(read);
        if files == self.current.read().unwrap_or_else(PoisonError::into_inner).files {
            return Ok(false);
        }
        let server = Arc::new(self.config.server(read)?);
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Loaded { server, files };
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn a_changed_file_is_read_again_and_a_broken_one_changes_nothing() {
        let pem = || {
            let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
            (made.signing_key.serialize_pem() + &made.cert.pem()).into_bytes()
        };
        let file = Mutex::new(pem());
        let read = |_: &str| Ok(file.lock().unwrap().clone());
        let config = SslConfig::from_keys(&|key| (key == "ssl.keystore.location").then(|| "f".to_owned())).unwrap();
        let tls = ServerTls::open(config, &read).unwrap();
        let first = tls.current();
        assert!(!tls.renew(&read).unwrap());
        *file.lock().unwrap() = b"half a f".to_vec();
        assert!(tls.renew(&read).unwrap_err().contains("ssl.keystore.location"));
        assert!(Arc::ptr_eq(&tls.current(), &first));
        *file.lock().unwrap() = pem();
        assert!(tls.renew(&read).unwrap() && !Arc::ptr_eq(&tls.current(), &first));
    }
}
