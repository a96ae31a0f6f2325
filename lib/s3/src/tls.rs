//! The TLS configuration: trusts the system's CAs, and the certificates of a trust store or else of `AWS_CA_BUNDLE`.

use levada_connector_api::config::Secret;
use levada_store::{Error, Result};
use levada_tls::{KeyStore, ServerVerification, TrustStore, client_config};
use rustls::{
    ClientConfig,
    pki_types::{CertificateDer, pem::PemObject},
};
use std::{env, fmt::Display, fs, sync::OnceLock};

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

/// The configuration for a store and its token services.
pub(crate) fn config(file: Option<&TrustStoreFile>) -> Result<ClientConfig> {
    let Some(file) = file else { return of_environment() };

    let mut trusted = TrustStore::system();
    file.add_to(&mut trusted)?;
    Ok(client_config(ServerVerification::Full(trusted), None))
}

/// The process's one configuration without a trust store; certificates are read once.
fn of_environment() -> Result<ClientConfig> {
    static KNOWN: OnceLock<ClientConfig> = OnceLock::new();
    if let Some(known) = KNOWN.get() {
        return Ok(known.clone());
    }
    let mut trusted = TrustStore::system();
    if let Some(file) = env::var_os("AWS_CA_BUNDLE") {
        let read = CertificateDer::pem_file_iter(&file).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let certificates = read.map_err(|cause| {
            let file = file.to_string_lossy();
            Error::config(format!("{file}, which AWS_CA_BUNDLE names, can't be read: {cause}"))
        })?;
        for certificate in certificates {
            // A certificate that cannot be parsed is skipped. If the endpoint needs it, the first request fails.
            let _ = trusted.add(certificate);
        }
    }
    Ok(KNOWN.get_or_init(|| client_config(ServerVerification::Full(trusted), None)).clone())
}
