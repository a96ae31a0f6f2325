//! Loads the trust store and the key store that a connector's keys name. [`levada_tls`] verifies the certificates.

use crate::SettingsError;
use levada_connector_api::config::Secret;
use levada_tls::{ClientCertificate, KeyStore, ServerVerification, TrustStore, client_config};
use rustls::ClientConfig;
use std::{fmt::Display, fs};

/// A file with certificates.
#[derive(Clone, Debug)]
pub struct StoreFile {
    /// The configuration's key that names it.
    pub key: &'static str,
    /// Path.
    pub file: String,
    /// Password, for formats that need one.
    pub password: Secret,
}

impl StoreFile {
    /// The store, if a file is configured.
    pub fn given(key: &'static str, file: Option<&String>, password: Option<&Secret>) -> Option<Self> {
        let file = file.map(|file| file.trim().to_owned()).filter(|file| !file.is_empty())?;
        Some(Self { key, file, password: password.cloned().unwrap_or_default() })
    }

    fn read(&self) -> Result<KeyStore, SettingsError> {
        let bytes = fs::read(&self.file).map_err(|cause| self.unusable(&cause))?;
        KeyStore::parse(&bytes, self.password.reveal(), "").map_err(|cause| self.unusable(&cause))
    }

    fn trust_store(&self) -> Result<TrustStore, SettingsError> {
        TrustStore::from_certificates(self.read()?.certificates).map_err(|cause| self.unusable(&cause))
    }

    fn client_certificate(&self) -> Result<ClientCertificate, SettingsError> {
        let identity = self.read()?.identity.ok_or_else(|| self.unusable(&"it holds no private key"))?;
        ClientCertificate::new(identity).map_err(|cause| self.unusable(&cause))
    }

    fn unusable(&self, cause: &dyn Display) -> SettingsError {
        SettingsError::new(self.key, format!("{} can't be used: {cause}", self.file))
    }
}

/// A client's trust store and its own certificate.
#[derive(Clone, Debug, Default)]
pub struct TlsSettings {
    /// Accept any certificate.
    pub trust_all: bool,
    /// The certificates to trust instead of the system's.
    pub truststore: Option<StoreFile>,
    /// The client's certificates and private key.
    pub keystore: Option<StoreFile>,
}

impl TlsSettings {
    /// The configuration of connections. The error names the key.
    pub(super) fn build(&self) -> Result<ClientConfig, SettingsError> {
        let verification = match &self.truststore {
            _ if self.trust_all => ServerVerification::None,
            Some(store) => ServerVerification::Full(store.trust_store()?),
            None => ServerVerification::Full(TrustStore::system()),
        };
        let certificate = self.keystore.as_ref().map(StoreFile::client_certificate).transpose()?;
        let mut config = client_config(verification, certificate);
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(config)
    }
}
