//! Maps `sslmode` and the certificate files to a TLS configuration. [`levada_tls`] verifies the certificates.

use crate::{
    config::{ConnectionConfig, SslMode},
    error::{Error, Result},
};
use levada_tls::{ClientCertificate, ServerVerification, TrustStore, client_config};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use std::sync::Arc;
use tokio_rustls::TlsConnector;

/// Reads the files that the configuration names. The error names the key.
pub(super) fn connector(config: &ConnectionConfig) -> Result<TlsConnector> {
    let verification = match config.tls_mode() {
        SslMode::VerifyFull => ServerVerification::Full(trust_store(config)?),
        SslMode::VerifyCa => ServerVerification::Certificate(trust_store(config)?),
        SslMode::Disable | SslMode::Allow | SslMode::Prefer | SslMode::Require => ServerVerification::None,
    };
    Ok(TlsConnector::from(Arc::new(client_config(verification, client_certificate(config)?))))
}

fn trust_store(config: &ConnectionConfig) -> Result<TrustStore> {
    let (key, file) = ("database.sslrootcert", config.sslrootcert.as_deref().unwrap_or_default());
    if file == "system" || (file.is_empty() && config.authentication.has_token()) {
        // Anyone can get a certificate from these CAs, so only the host name identifies the server.
        let is_full = config.tls_mode() == SslMode::VerifyFull;
        return is_full.then(TrustStore::system).ok_or_else(|| unusable(key, file, &"it needs the mode verify-full"));
    }
    TrustStore::from_certificates(certificates(key, file)?).map_err(|cause| unusable(key, file, &cause))
}

fn client_certificate(config: &ConnectionConfig) -> Result<Option<ClientCertificate>> {
    let given = |file: &Option<String>| file.clone().filter(|file| !file.is_empty());
    match (given(&config.sslcert), given(&config.sslkey)) {
        (Some(cert), Some(key)) => {
            let chain = certificates("database.sslcert", &cert)?;
            let key = PrivateKeyDer::from_pem_file(&key).map_err(|cause| unusable("database.sslkey", &key, &cause))?;
            let certificate = ClientCertificate::new((chain, key));
            certificate.map(Some).map_err(|cause| unusable("database.sslkey", "the key of database.sslcert", &cause))
        }
        (None, None) => Ok(None),
        _ => Err(Error::Tls {
            address: "database.sslmode".to_owned(),
            reason: "database.sslcert and database.sslkey must be used together; set both or none".to_owned(),
        }),
    }
}

fn certificates(key: &str, file: &str) -> Result<Vec<CertificateDer<'static>>> {
    match CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Ok(certificates) if certificates.is_empty() => Err(unusable(key, file, &"it contains no PEM certificate")),
        read => read.map_err(|cause| unusable(key, file, &cause)),
    }
}

fn unusable(key: &str, file: &str, cause: &dyn std::fmt::Display) -> Error {
    Error::Tls { address: key.to_owned(), reason: format!("{file} can't be used: {cause}") }
}
