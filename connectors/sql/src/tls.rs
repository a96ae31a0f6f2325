//! TLS for MySQL and MariaDB, from the URL parameters of their Java drivers.

use crate::error::{Error, Result, URL_KEY};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use levada_connector_jdbc::JdbcUrl;
use levada_connector_support::local_files;
use levada_tls::{ClientCertificate, Identity, KeyStore, ServerVerification, TrustStore};
use sqlx::mysql::{MySqlConnectOptions, MySqlSslMode};
use std::sync::{Arc, Once};
use tokio_rustls::rustls::ClientConfig;

/// Parameters that name a file, each with the parameter of its password.
const TRUST_STORES: [(&str, &str); 4] = [
    ("sslrootcert", ""),
    ("serverSslCert", ""),
    ("trustCertificateKeyStoreUrl", "trustCertificateKeyStorePassword"),
    ("trustStore", "trustStorePassword"),
];
const KEY_STORES: [(&str, &str); 2] =
    [("clientCertificateKeyStoreUrl", "clientCertificateKeyStorePassword"), ("keyStore", "keyStorePassword")];

/// Adds the mode and the client certificate. If the URL names the CAs to verify with, returns a TLS configuration instead, which
/// trusts only those.
pub(crate) fn configure(
    url: &JdbcUrl,
    options: MySqlConnectOptions,
) -> Result<(MySqlConnectOptions, Option<Arc<ClientConfig>>)> {
    let (mode, identity) = (mode(url)?, identity(url)?);
    let verification = match mode {
        MySqlSslMode::VerifyCa => Some(ServerVerification::Certificate as fn(_) -> _),
        MySqlSslMode::VerifyIdentity => Some(ServerVerification::Full as fn(_) -> _),
        _ => None,
    };
    if let Some((verification, (name, store))) = verification.zip(key_store(url, &TRUST_STORES)?) {
        let unusable = |what: &str, error| Error::setup(URL_KEY, format!("its {what} cannot be used: {error}"));
        let trusted = TrustStore::from_certificates(store.certificates).map_err(|error| unusable(name, error))?;
        let certificate =
            identity.map(ClientCertificate::new).transpose().map_err(|error| unusable("client certificate", error))?;
        return Ok((options, Some(Arc::new(levada_tls::client_config(verification(trusted), certificate)))));
    }
    if matches!(mode, MySqlSslMode::VerifyCa) {
        static WARNED: Once = Once::new();
        WARNED.call_once(|| {
            tracing::warn!(
                "{URL_KEY}: sslMode=VERIFY_CA without sslrootcert accepts any certificate that a public CA has issued, for any \
                 host; name your CA, or use VERIFY_IDENTITY"
            );
        });
    }
    let options = options.ssl_mode(mode).enable_cleartext_plugin(url.authentication().has_token());
    let Some((chain, key)) = identity else { return Ok((options, None)) };
    // In PKCS#8, a sequence follows the version. In SEC1 it is an octet string, and in PKCS#1 an integer.
    let der = key.secret_der();
    let header = der.get(1).map_or(2, |length| if *length < 0x80 { 2 } else { 2 + usize::from(length & 0x7f) });
    let label = match der.get(header + 3) {
        Some(0x04) => "EC PRIVATE KEY",
        Some(0x02) => "RSA PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    Ok((options.ssl_client_cert_from_pem(pem("CERTIFICATE", &chain)).ssl_client_key_from_pem(pem(label, &[der])), None))
}

/// Whether the URL names a CA that its mode does not use.
pub(crate) fn ignores_ca(url: &JdbcUrl) -> bool {
    TRUST_STORES.iter().any(|(name, _)| url.get(name).is_some())
        && mode(url).is_ok_and(|mode| !matches!(mode, MySqlSslMode::VerifyCa | MySqlSslMode::VerifyIdentity))
}

/// The client's certificate chain and key.
fn identity(url: &JdbcUrl) -> Result<Option<Identity>> {
    let (name, store) = match (key_store(url, &KEY_STORES)?, url.get("sslcert"), url.get("sslkey")) {
        (Some(store), ..) => store,
        (None, None, None) => return Ok(None),
        (None, Some(cert), Some(key)) => {
            let both = [read("sslcert", cert)?, read("sslkey", key)?].join(&b'\n');
            let unusable = |reason| Error::setup(URL_KEY, format!("its sslcert and sslkey cannot be used: {reason}"));
            ("sslkey", KeyStore::parse(&both, "", "").map_err(unusable)?)
        }
        _ => return Err(Error::setup(URL_KEY, "a client certificate needs both sslcert and sslkey")),
    };
    store.identity.map(Some).ok_or_else(|| Error::setup(URL_KEY, format!("its {name} has no private key")))
}

fn mode(url: &JdbcUrl) -> Result<MySqlSslMode> {
    // A URL that asks for less is rejected when it is parsed.
    if url.authentication().has_token() {
        return Ok(MySqlSslMode::VerifyIdentity);
    }

    let flag = |name: &str| url.get(name).map(|value| !["false", "no", "0"].contains(&&*value.to_ascii_lowercase()));
    // Also in libpq's spelling, so that a request for TLS is never ignored.
    if let Some(mode) = url.get("sslMode").or_else(|| url.get("sslmode")) {
        return match &*mode.to_ascii_lowercase().replace('-', "_") {
            "disabled" | "disable" => Ok(MySqlSslMode::Disabled),
            "preferred" | "prefer" => Ok(MySqlSslMode::Preferred),
            "required" | "require" | "trust" => Ok(MySqlSslMode::Required),
            "verify_ca" => Ok(MySqlSslMode::VerifyCa),
            "verify_identity" | "verify_full" => Ok(MySqlSslMode::VerifyIdentity),
            _ => Err(Error::setup(
                URL_KEY,
                "its sslMode must be DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY",
            )),
        };
    }
    let is_mariadb = url.backend == levada_connector_jdbc::Backend::MariaDb;
    Ok(match flag("useSSL").or_else(|| flag("useSsl")) {
        Some(false) => MySqlSslMode::Disabled,
        _ if flag("verifyServerCertificate") == Some(true) => MySqlSslMode::VerifyCa,
        Some(true) if !is_mariadb || flag("trustServerCertificate") == Some(true) => MySqlSslMode::Required,
        Some(true) if flag("disableSslHostnameVerification") == Some(true) => MySqlSslMode::VerifyCa,
        Some(true) => MySqlSslMode::VerifyIdentity,
        None if flag("requireSSL") == Some(true) => MySqlSslMode::Required,
        None => MySqlSslMode::Preferred,
    })
}

/// The store of the first of these parameters that the URL has.
fn key_store(url: &JdbcUrl, parameters: &[(&'static str, &str)]) -> Result<Option<(&'static str, KeyStore)>> {
    let given = parameters.iter().find_map(|(name, password)| Some((*name, url.get(name)?, url.get(password))));
    let Some((name, path, password)) = given else { return Ok(None) };
    let store = KeyStore::parse(&read(name, path)?, password.unwrap_or_default(), "");
    store.map(|store| Some((name, store))).map_err(|reason| Error::setup(URL_KEY, format!("{name} {path}: {reason}")))
}

fn read(parameter: &str, path: &str) -> Result<Vec<u8>> {
    local_files::read_store(path)
        .map_err(|error| Error::setup(URL_KEY, format!("{parameter} {path} cannot be read: {error}")))
}

fn pem(label: &str, items: &[impl AsRef<[u8]>]) -> String {
    let block = |der| format!("-----BEGIN {label}-----\n{}\n-----END {label}-----", BASE64_STANDARD.encode(der));
    items.iter().map(block).collect::<Vec<_>>().join("\n") + "\n"
}
