//! Certificates that a route trusts besides the system's.

use crate::error::{Error, Result};
use levada_connector_api::config::Secret;
use levada_tls::{KeyStore, ServerVerification, TrustStore, client_config};
use rustls::ClientConfig;
use std::{fmt::Display, fs};

/// The limit of a trust store (invariant 9). Java's own has less than 200 KB.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// A file with further certificates to trust, as PEM, PKCS #12 or JKS.
#[derive(Clone, Debug)]
pub struct TrustStoreFile {
    /// The key that names the file, for messages.
    pub key: &'static str,
    /// Its path.
    pub path: String,
    /// Its password, for formats that need one.
    pub password: Secret,
}

impl TrustStoreFile {
    /// A TLS configuration that trusts the system's CAs and the file's certificates.
    pub fn tls_config(&self) -> Result<ClientConfig> {
        let mut trusted = TrustStore::system();
        self.add_to(&mut trusted)?;
        Ok(client_config(ServerVerification::Full(trusted), None))
    }

    fn add_to(&self, trusted: &mut TrustStore) -> Result<()> {
        let unusable =
            |cause: &dyn Display| Error::config(format!("{}: {} can't be used: {cause}", self.key, self.path));

        // Reading a pipe or a device might never end.
        let metadata = fs::metadata(&self.path).map_err(|cause| unusable(&cause))?;
        if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
            return Err(unusable(&"it is not a regular file of at most 16 MiB"));
        }

        let bytes = fs::read(&self.path).map_err(|cause| unusable(&cause))?;
        let store = KeyStore::parse(&bytes, self.password.reveal(), "").map_err(|cause| unusable(&cause))?;
        if store.certificates.is_empty() {
            return Err(unusable(&"it holds no certificate"));
        }
        store
            .certificates
            .into_iter()
            .try_for_each(|certificate| trusted.add(certificate))
            .map_err(|cause| unusable(&cause))
    }
}
