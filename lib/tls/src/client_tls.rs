//! Certificates for outgoing connections, read again when their files have changed.

use std::sync::{Arc, PoisonError, RwLock};

use rustls::client::ResolvesClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use crate::ssl_config::{ReadFile, SslConfig};

/// A client's certificate verifier and its own certificate.
#[derive(Clone, Debug)]
pub(crate) struct Credentials {
    pub verifier: Arc<dyn ServerCertVerifier>,
    pub identity: Option<Arc<CertifiedKey>>,
}

/// The current credentials, which rustls reads for each new connection.
#[derive(Debug)]
struct Current(RwLock<Credentials>);

impl Current {
    fn get(&self) -> Credentials {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl ServerCertVerifier for Current {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.get().verifier.verify_server_cert(certificate, others, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.get().verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.get().verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.get().verifier.supported_verify_schemes()
    }
}

impl ResolvesClientCert for Current {
    fn resolve(&self, _authorities: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.get().identity
    }

    fn has_certs(&self) -> bool {
        self.get().identity.is_some()
    }
}

/// Client TLS for a long-running process, whose certificates can be renewed.
pub struct ClientTls {
    config: SslConfig,
    client: Arc<ClientConfig>,
    current: Arc<Current>,
    /// The contents of the files when they were last read.
    files: RwLock<Vec<Vec<u8>>>,
}

impl ClientTls {
    /// Reads the files. The error names the key that is wrong.
    pub fn open(config: SslConfig, read: ReadFile<'_>) -> Result<Self, String> {
        let files = RwLock::new(config.contents(read));
        let current = Arc::new(Current(RwLock::new(config.credentials(read)?)));
        let client = config.client_builder()?.dangerous().with_custom_certificate_verifier(current.clone());
        let client = Arc::new(client.with_client_cert_resolver(current.clone()));
        Ok(Self { config, client, current, files })
    }

    /// The configuration for connections. It follows changes of the files.
    pub fn client(&self) -> Arc<ClientConfig> {
        self.client.clone()
    }

    /// Reloads the files if one has changed, and returns whether it did. If the new ones are invalid, it fails and
    /// keeps the old ones.
    pub fn renew(&self, read: ReadFile<'_>) -> Result<bool, String> {
        let files = self.config.contents(read);
        if files == *self.files.read().unwrap_or_else(PoisonError::into_inner) {
            return Ok(false);
        }
        let credentials = self.config.credentials(read)?;
        *self.current.0.write().unwrap_or_else(PoisonError::into_inner) = credentials;
        *self.files.write().unwrap_or_else(PoisonError::into_inner) = files;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use rustls::{ClientConnection, ServerConnection};

    use super::*;

    /// Performs a handshake, and returns the client's identity as the server sees it.
    fn meet(server: &SslConfig, client: &ClientTls, read: ReadFile<'_>) -> Result<Vec<u8>, Error> {
        let mut server = ServerConnection::new(Arc::new(server.server(read).unwrap())).unwrap();
        let mut client = ClientConnection::new(client.client(), "localhost".try_into().unwrap()).unwrap();
        while server.is_handshaking() || client.is_handshaking() {
            let mut wire = Vec::new();
            client.write_tls(&mut wire).unwrap();
            server.read_tls(&mut &*wire).unwrap();
            server.process_new_packets()?;
            wire.clear();
            server.write_tls(&mut wire).unwrap();
            client.read_tls(&mut &*wire).unwrap();
            client.process_new_packets()?;
        }
        Ok(server.peer_certificates().unwrap()[0].to_vec())
    }

    #[test]
    fn new_certificates_are_shown_and_trusted_without_another_configuration() {
        let pem = || {
            let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
            (made.signing_key.serialize_pem() + &made.cert.pem()).into_bytes()
        };
        let file = Mutex::new(pem());
        let read = |_: &str| Ok(file.lock().unwrap().clone());
        let keys = |key: &str| match key {
            "ssl.keystore.location" | "ssl.truststore.location" => Some("f".to_owned()),
            "ssl.client.auth" => Some("required".to_owned()),
            _ => None,
        };
        let config = SslConfig::from_keys(&keys).unwrap();
        let client = ClientTls::open(config.clone(), &read).unwrap();
        let first = meet(&config, &client, &read).unwrap();
        *file.lock().unwrap() = pem();
        assert!(meet(&config, &client, &read).is_err(), "the old certificates do not fit the new ones");
        assert!(client.renew(&read).unwrap() && !client.renew(&read).unwrap());
        assert_ne!(meet(&config, &client, &read).unwrap(), first);
        *file.lock().unwrap() = b"half a file".to_vec();
        assert!(client.renew(&read).unwrap_err().contains("ssl."));
    }

    #[test]
    fn a_trusted_ca_certificate_still_needs_a_valid_name_and_time() {
        let made = |name: &str, end: i32| {
            let mut params = rcgen::CertificateParams::new(vec![name.to_owned()]).unwrap();
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
            params.not_after = rcgen::date_time_ymd(end, 1, 1);
            let key = rcgen::KeyPair::generate().unwrap();
            key.serialize_pem() + &params.self_signed(&key).unwrap().pem()
        };
        let meets = |pem: String, algorithm: &str| {
            let read = |_: &str| Ok(pem.clone().into_bytes());
            let keys = |key: &str| match key {
                "ssl.keystore.location" | "ssl.truststore.location" => Some("f".to_owned()),
                "ssl.client.auth" => Some("requested".to_owned()),
                "ssl.endpoint.identification.algorithm" => Some(algorithm.to_owned()),
                _ => None,
            };
            let config = SslConfig::from_keys(&keys).unwrap();
            // The server's verification of the client's certificate is not tested here.
            let client = SslConfig::from_keys(&|key| keys(key).filter(|_| !key.starts_with("ssl.keystore"))).unwrap();
            let client = ClientTls::open(client, &read).unwrap();
            let mut server = ServerConnection::new(Arc::new(config.server(&read).unwrap())).unwrap();
            let mut client = ClientConnection::new(client.client(), "localhost".try_into().unwrap()).unwrap();
            let mut wire = Vec::new();
            client.write_tls(&mut wire).unwrap();
            server.read_tls(&mut &*wire).unwrap();
            server.process_new_packets().unwrap();
            wire.clear();
            server.write_tls(&mut wire).unwrap();
            client.read_tls(&mut &*wire).unwrap();
            client.process_new_packets().map(drop)
        };
        assert_eq!(meets(made("localhost", 2100), "https"), Ok(()));
        assert!(meets(made("elsewhere", 2100), "https").is_err());
        assert_eq!(meets(made("elsewhere", 2100), ""), Ok(()));
        assert!(meets(made("localhost", 2020), "").is_err());
    }
}
