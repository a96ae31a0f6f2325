//! Parses Kafka's `ssl.*` keys, and builds rustls configurations from them.

use std::fmt::Write;
use std::io;
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ConfigBuilder, ServerConfig, SupportedProtocolVersion, WantsVerifier, version};

use crate::client_tls::Credentials;
use crate::ec_key::completed;
use crate::keystore::{Identity, KeyStore};
use crate::trust::{ServerVerification, TrustStore};
use crate::version1::certified_key;

/// The keys that are read, without any prefix.
pub const SSL_KEYS: [&str; 15] = [
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.protocol",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// The error for a listener without a certificate.
pub const NO_KEYSTORE: &str =
    "ssl.keystore.location is missing; set it to a file with the private key and its certificates";

/// Reads the file at a path.
pub(crate) type ReadFile<'a> = &'a dyn Fn(&str) -> io::Result<Vec<u8>>;

/// Whether clients must present a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// No certificate is requested.
    #[default]
    None,
    /// A certificate is optional.
    Requested,
    /// A certificate is required.
    Required,
}

/// A client's stores, decoded for a TLS library other than rustls.
pub struct ClientStores {
    /// The certificates of the trust store, or else those of the system.
    pub authorities: Vec<CertificateDer<'static>>,
    /// The client's certificate chain and key.
    pub identity: Option<Identity>,
    /// Whether a server's certificate must have its host name.
    pub checks_name: bool,
}

/// Certificates or a key, and where they are.
#[derive(Clone, PartialEq, Eq)]
enum Store {
    /// A file, named by a key.
    File { key: &'static str, path: String, password: String, key_password: String },
    /// PEM text in the configuration.
    Inline { key: &'static str, text: String, key_password: String },
}

impl Store {
    fn key(&self) -> &'static str {
        match self {
            Self::File { key, .. } | Self::Inline { key, .. } => key,
        }
    }

    fn identity(&self, read: ReadFile<'_>) -> Result<Identity, String> {
        let identity = self.load(read)?.identity.and_then(|(chain, key)| {
            let key = completed(key, chain.first()?);
            Some((chain, key))
        });
        identity.ok_or_else(|| format!("{} holds no private key with its certificate", self.key()))
    }

    fn load(&self, read: ReadFile<'_>) -> Result<KeyStore, String> {
        match self {
            Self::File { key, path, password, key_password } => {
                let bytes = read(path).map_err(|cause| format!("{key}: {path} cannot be read: {cause}"))?;
                let store = KeyStore::parse(&bytes, password, key_password);
                store.map_err(|cause| format!("{key}: {path} cannot be used: {cause}"))
            }
            Self::Inline { key, text, key_password } => {
                KeyStore::parse(text.as_bytes(), "", key_password).map_err(|cause| format!("{key}: {cause}"))
            }
        }
    }
}

/// The `ssl.*` settings of one listener or client.
#[derive(Clone, PartialEq, Eq)]
pub struct SslConfig {
    keystore: Option<Store>,
    truststore: Option<Store>,
    client_auth: ClientAuth,
    /// The JVM's names of protocols and cipher suites; empty for all.
    protocols: Vec<String>,
    suites: Vec<String>,
    /// Whether a server's certificate must have its host name.
    checks_name: bool,
}

/// Passwords and keys stay out of logs.
impl std::fmt::Debug for SslConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SslConfig").field("client_auth", &self.client_auth).finish_non_exhaustive()
    }
}

impl SslConfig {
    /// Reads the keys through `get`. All errors are reported at once.
    pub fn from_keys(get: &dyn Fn(&str) -> Option<String>) -> Result<Self, Vec<String>> {
        let mut errors = Vec::new();
        let given = |key: &str| get(key).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty());
        let list = |key: &str| {
            let value = given(key).unwrap_or_default();
            value.split([',', ':']).map(str::trim).filter(|word| !word.is_empty()).map(str::to_owned).collect()
        };
        for key in ["ssl.keystore.type", "ssl.truststore.type"] {
            if let Some(kind) =
                given(key).filter(|kind| !["JKS", "PKCS12", "PEM"].contains(&&*kind.to_ascii_uppercase()))
            {
                errors.push(format!("{key}={kind} is unknown; use PEM, PKCS12 or JKS"));
            }
        }
        let key_password = given("ssl.key.password").unwrap_or_default();
        let keystore = match (
            given("ssl.keystore.location"),
            given("ssl.keystore.key"),
            given("ssl.keystore.certificate.chain"),
        ) {
            (Some(_), Some(_), _) | (Some(_), _, Some(_)) => {
                errors.push("ssl.keystore.location and ssl.keystore.key are mutually exclusive; keep one".to_owned());
                None
            }
            (Some(path), ..) => {
                let password = given("ssl.keystore.password").unwrap_or_default();
                Some(Store::File { key: "ssl.keystore.location", path, password, key_password })
            }
            (None, Some(key), Some(chain)) => Some(Store::Inline {
                key: "ssl.keystore.key",
                text: format!("{}\n{}", lines(&key), lines(&chain)),
                key_password,
            }),
            (None, None, None) => None,
            (None, ..) => {
                errors.push(
                    "ssl.keystore.key and ssl.keystore.certificate.chain must be used together; set both".to_owned(),
                );
                None
            }
        };
        let truststore = match (given("ssl.truststore.location"), given("ssl.truststore.certificates")) {
            (Some(_), Some(_)) => {
                errors.push(
                    "ssl.truststore.location and ssl.truststore.certificates are mutually exclusive; keep one"
                        .to_owned(),
                );
                None
            }
            (Some(path), None) => {
                let password = given("ssl.truststore.password").unwrap_or_default();
                Some(Store::File { key: "ssl.truststore.location", path, password, key_password: String::new() })
            }
            (None, Some(text)) => Some(Store::Inline {
                key: "ssl.truststore.certificates",
                text: lines(&text),
                key_password: String::new(),
            }),
            (None, None) => None,
        };
        let client_auth = match given("ssl.client.auth").unwrap_or_default().to_ascii_lowercase().as_str() {
            "" | "none" => ClientAuth::None,
            "requested" => ClientAuth::Requested,
            "required" => ClientAuth::Required,
            other => {
                errors.push(format!("ssl.client.auth={other} is unknown; use none, requested or required"));
                ClientAuth::None
            }
        };
        // An empty value disables the check.
        let checks_name = get("ssl.endpoint.identification.algorithm").is_none_or(|name| !name.trim().is_empty());
        let (protocols, suites) = (list("ssl.enabled.protocols"), list("ssl.cipher.suites"));
        let config = Self { keystore, truststore, client_auth, protocols, suites, checks_name };
        if errors.is_empty() { Ok(config) } else { Err(errors) }
    }

    /// Whether a key store is configured.
    pub fn has_keystore(&self) -> bool {
        self.keystore.is_some()
    }

    /// Whether clients must present a certificate.
    pub fn client_auth(&self) -> ClientAuth {
        self.client_auth
    }

    /// The same settings with another requirement for client certificates.
    #[must_use]
    pub fn with_client_auth(self, client_auth: ClientAuth) -> Self {
        Self { client_auth, ..self }
    }

    /// The files whose change requires a new configuration.
    pub fn files(&self) -> Vec<&str> {
        [&self.keystore, &self.truststore]
            .into_iter()
            .filter_map(|store| match store {
                Some(Store::File { path, .. }) => Some(path.as_str()),
                _ => None,
            })
            .collect()
    }

    /// For listeners. The error names the key.
    pub fn server(&self, read: ReadFile<'_>) -> Result<ServerConfig, String> {
        let store = self.keystore.as_ref().ok_or(NO_KEYSTORE)?;
        let (provider, versions) = self.provider()?;
        let identity = identity(store, read, &provider)?;
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&versions)
            .map_err(|cause| format!("ssl.enabled.protocols and ssl.cipher.suites are incompatible: {cause}"))?;
        let builder = match self.client_auth {
            ClientAuth::None => builder.with_no_client_auth(),
            wanted => {
                let verifier = self.trust_store(read)?.client_verifier(provider, wanted == ClientAuth::Required);
                let verifier =
                    verifier.ok_or("ssl.truststore.location: there is no certificate to verify clients against")?;
                builder.with_client_cert_verifier(Arc::new(verifier))
            }
        };
        Ok(builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity))))
    }

    /// The contents of the files; empty for one that cannot be read.
    pub(crate) fn contents(&self, read: ReadFile<'_>) -> Vec<Vec<u8>> {
        self.files().into_iter().map(|path| read(path).unwrap_or_default()).collect()
    }

    /// For outgoing connections. The error names the key.
    pub fn client(&self, read: ReadFile<'_>) -> Result<ClientConfig, String> {
        let Credentials { verifier, identity } = self.credentials(read)?;
        let builder = self.client_builder()?.dangerous().with_custom_certificate_verifier(verifier);
        Ok(match identity {
            None => builder.with_no_client_auth(),
            Some(identity) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))),
        })
    }

    /// For outgoing connections of another TLS library. The error names the key.
    pub fn client_stores(&self, read: ReadFile<'_>) -> Result<ClientStores, String> {
        let authorities = match &self.truststore {
            Some(store) => store.load(read)?.certificates,
            None => rustls_native_certs::load_native_certs().certs,
        };
        let identity = self.keystore.as_ref().map(|store| store.identity(read)).transpose()?;
        Ok(ClientStores { authorities, identity, checks_name: self.checks_name })
    }

    pub(crate) fn client_builder(&self) -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, String> {
        let (provider, versions) = self.provider()?;
        ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(|cause| format!("ssl.enabled.protocols and ssl.cipher.suites are incompatible: {cause}"))
    }

    /// The certificate verifier and the client certificate of outgoing connections.
    pub(crate) fn credentials(&self, read: ReadFile<'_>) -> Result<Credentials, String> {
        let (provider, _) = self.provider()?;
        let identity = self.keystore.as_ref().map(|store| identity(store, read, &provider));
        let store = self.trust_store(read)?;
        let verification =
            if self.checks_name { ServerVerification::Full(store) } else { ServerVerification::Certificate(store) };
        Ok(Credentials { verifier: verification.verifier(provider), identity: identity.transpose()?.map(Arc::new) })
    }

    /// The configured trust store, or else the system's.
    fn trust_store(&self, read: ReadFile<'_>) -> Result<TrustStore, String> {
        let Some(store) = &self.truststore else { return Ok(TrustStore::system()) };
        TrustStore::from_certificates(store.load(read)?.certificates)
            .map_err(|cause| format!("{}: {cause}", store.key()))
    }

    /// The ring provider with the configured cipher suites, and the configured protocol versions.
    fn provider(&self) -> Result<(Arc<CryptoProvider>, Vec<&'static SupportedProtocolVersion>), String> {
        let mut provider = ring::default_provider();
        if !self.suites.is_empty() {
            // The JVM has no version in the names of TLS 1.3's suites.
            let name = |suite: &rustls::SupportedCipherSuite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
            provider.cipher_suites.retain(|suite| self.suites.contains(&name(suite)));
            if provider.cipher_suites.is_empty() {
                let known: Vec<String> = ring::ALL_CIPHER_SUITES.iter().map(name).collect();
                return Err(format!("ssl.cipher.suites names no available suite; available are {}", known.join(", ")));
            }
        }
        let wanted = |name: &str| self.protocols.is_empty() || self.protocols.iter().any(|protocol| protocol == name);
        let versions: Vec<&'static SupportedProtocolVersion> =
            [("TLSv1.3", &version::TLS13), ("TLSv1.2", &version::TLS12)]
                .into_iter()
                .filter(|(name, _)| wanted(name))
                .map(|(_, version)| version)
                .collect();
        if versions.is_empty() {
            return Err("ssl.enabled.protocols has neither TLSv1.2 nor TLSv1.3; older versions are not safe".to_owned());
        }
        Ok((Arc::new(provider), versions))
    }
}

fn identity(store: &Store, read: ReadFile<'_>, provider: &CryptoProvider) -> Result<CertifiedKey, String> {
    certified_key(store.identity(read)?, provider).map_err(|cause| format!("{}: {cause}", store.key()))
}

/// Normalizes PEM text from properties files, where it is often on one line, with `\n` or blanks between its lines.
fn lines(text: &str) -> String {
    let text = text.replace("\\n", "\n");
    let mut out = String::new();
    let mut rest = text.as_str();
    while let Some((before, label)) = rest.split_once("-----BEGIN ") {
        out.push_str(before.trim());
        let Some((name, body)) = label.split_once("-----") else { return text };
        let Some((body, behind)) = body.split_once("-----END ") else { return text };
        let behind = behind.split_once("-----").map_or("", |(_, behind)| behind);
        let body: Vec<&str> = body.split_whitespace().collect();
        // Writing to a String cannot fail.
        let _ = writeln!(out, "-----BEGIN {name}-----\n{}\n-----END {name}-----", body.join("\n"));
        rest = behind;
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(pairs: &'static [(&'static str, &'static str)]) -> Result<SslConfig, Vec<String>> {
        SslConfig::from_keys(&|key| pairs.iter().find(|(name, _)| *name == key).map(|(_, value)| (*value).to_owned()))
    }

    #[test]
    fn contradictions_are_all_named_at_once() {
        let errors = keys(&[
            ("ssl.keystore.location", "a"),
            ("ssl.keystore.key", "b"),
            ("ssl.client.auth", "maybe"),
            ("ssl.truststore.type", "BCFKS"),
        ])
        .unwrap_err();
        assert_eq!(errors.len(), 3, "{errors:?}");
        assert!(keys(&[("ssl.keystore.key", "b")]).unwrap_err()[0].contains("certificate.chain"));
    }

    #[test]
    fn a_listener_needs_a_key_and_its_file_is_named_in_errors() {
        let read = |_: &str| Err(io::ErrorKind::NotFound.into());
        assert!(keys(&[]).unwrap().server(&read).unwrap_err().contains("ssl.keystore.location"));
        let error = keys(&[("ssl.keystore.location", "/no/such"), ("ssl.keystore.password", "hush")]).unwrap();
        let error = error.server(&read).unwrap_err();
        assert!(error.contains("/no/such") && !error.contains("hush"), "{error}");
    }

    #[test]
    fn both_ends_agree_with_inline_pem_on_one_line_and_chosen_suites() {
        let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        let (key, chain) = (made.signing_key.serialize_pem().replace('\n', " "), made.cert.pem().replace('\n', "\\n"));
        let get = |name: &str| match name {
            "ssl.keystore.key" => Some(key.clone()),
            "ssl.keystore.certificate.chain" | "ssl.truststore.certificates" => Some(chain.clone()),
            "ssl.cipher.suites" => Some("TLS_AES_256_GCM_SHA384".to_owned()),
            "ssl.client.auth" => Some("required".to_owned()),
            "ssl.enabled.protocols" => Some("TLSv1.3".to_owned()),
            _ => None,
        };
        let config = SslConfig::from_keys(&get).unwrap();
        let read = |_: &str| Err(io::ErrorKind::NotFound.into());
        let (server, client) = (config.server(&read).unwrap(), config.client(&read).unwrap());
        let mut server = rustls::ServerConnection::new(Arc::new(server)).unwrap();
        let mut client = rustls::ClientConnection::new(Arc::new(client), "localhost".try_into().unwrap()).unwrap();
        while server.is_handshaking() || client.is_handshaking() {
            let mut wire = Vec::new();
            client.write_tls(&mut wire).unwrap();
            server.read_tls(&mut &*wire).unwrap();
            server.process_new_packets().unwrap();
            wire.clear();
            server.write_tls(&mut wire).unwrap();
            client.read_tls(&mut &*wire).unwrap();
            client.process_new_packets().unwrap();
        }
        assert_eq!(format!("{:?}", server.negotiated_cipher_suite().unwrap().suite()), "TLS13_AES_256_GCM_SHA384");
        assert!(server.peer_certificates().is_some());
    }
}
