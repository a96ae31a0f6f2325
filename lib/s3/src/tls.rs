//! The TLS configuration: trusts the system's CAs, and the certificates of a trust store or else of `AWS_CA_BUNDLE`.

use levada_store::{Error, Result, TrustStoreFile};
use levada_tls::{ServerVerification, TrustStore, client_config};
use rustls::{
    ClientConfig,
    pki_types::{CertificateDer, pem::PemObject},
};
use std::{env, sync::OnceLock};

/// The configuration for a store and its token services.
pub(crate) fn config(file: Option<&TrustStoreFile>) -> Result<ClientConfig> {
    file.map_or_else(of_environment, TrustStoreFile::tls_config)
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
