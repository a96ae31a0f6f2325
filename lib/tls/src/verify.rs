//! Verifies server and client certificates. It trusts those that Java would trust with the same trust store.
//!
//! webpki verifies chains. In addition, a certificate is accepted if it is in the trust store itself, or if it is a
//! valid version 1 certificate (`version1`).

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate, X509Version};

use crate::version1::{Version1, verify_tls12_signature, verify_tls13_signature};

/// Whether a trusted certificate may sign other certificates. If every trusted certificate could, a client could issue
/// itself a certificate with another client's name.
pub(crate) fn is_authority(certificate: &CertificateDer<'_>) -> bool {
    X509Certificate::from_der(certificate).is_ok_and(|(_, parsed)| {
        parsed.is_ca() || (parsed.version() == X509Version::V1 && parsed.subject().as_raw() == parsed.issuer().as_raw())
    })
}

/// The trust store, for the cases that webpki does not handle.
#[derive(Debug)]
pub(crate) struct Trusted {
    /// Empty if the system's CAs are trusted.
    pub certificates: Vec<CertificateDer<'static>>,
    /// The algorithms for verifying signatures.
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl Trusted {
    /// Whether a certificate is trusted; `None` if webpki must verify its chain.
    fn decide(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> Option<Result<(), Error>> {
        // `openssl req -x509` creates CA certificates, which webpki does not accept for a server or a client.
        if !self.certificates.iter().any(|trusted| trusted == certificate) {
            let certificate = Version1::of(certificate)?;
            let mut authorities = self.certificates.iter().filter(|trusted| is_authority(trusted));
            if !authorities.any(|authority| certificate.is_signed_by(authority, &self.algorithms)) {
                return Some(Err(CertificateError::UnknownIssuer.into()));
            }
        }
        let parsed = X509Certificate::from_der(certificate).ok().map(|(_, parsed)| parsed);
        let now = i64::try_from(now.as_secs()).ok().and_then(|now| ASN1Time::from_timestamp(now).ok());
        let is_valid = parsed.zip(now).is_some_and(|(parsed, now)| parsed.validity().is_valid_at(now));
        Some(if is_valid { Ok(()) } else { Err(CertificateError::Expired.into()) })
    }
}

/// Which checks a server's certificate must pass. The handshake's signature is always verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerChecks {
    None,
    /// It is trusted and has not expired.
    Certificate,
    /// It also matches the host name.
    Full,
}

/// Checks the certificates of servers.
#[derive(Debug)]
pub(crate) struct ServerTrust {
    /// Verifies chains against the CAs; `None` if there are none.
    pub signed: Option<Arc<WebPkiServerVerifier>>,
    /// The trust store.
    pub trusted: Trusted,
    pub checks: ServerChecks,
}

fn check_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    match Version1::of(certificate) {
        Some(certificate) if certificate.has_name(name) => Ok(()),
        Some(_) => Err(CertificateError::NotValidForName.into()),
        None => verify_server_name(&ParsedCertificate::try_from(certificate)?, name),
    }
}

impl ServerCertVerifier for ServerTrust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let checks_name = match self.checks {
            ServerChecks::None => return Ok(ServerCertVerified::assertion()),
            ServerChecks::Certificate => false,
            ServerChecks::Full => true,
        };
        if let Some(decided) = self.trusted.decide(certificate, now) {
            decided?;
            if checks_name {
                check_name(certificate, name)?;
            }
            return Ok(ServerCertVerified::assertion());
        }
        let signed = self.signed.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        // webpki checks the name last, so a name error means that everything else is valid.
        match signed.verify_server_cert(certificate, others, name, ocsp, now) {
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !checks_name => Ok(ServerCertVerified::assertion()),
            other => other,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.trusted.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.trusted.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trusted.algorithms.supported_schemes()
    }
}

/// Checks the certificates of clients.
#[derive(Debug)]
pub(crate) struct ClientTrust {
    /// Verifies chains against the CAs; `None` if there are none.
    pub signed: Option<Arc<dyn ClientCertVerifier>>,
    /// The trust store.
    pub trusted: Trusted,
    /// The names of all trusted certificates. Java's clients choose their certificate by them.
    pub names: Vec<DistinguishedName>,
    /// Whether a client without a certificate is rejected.
    pub is_required: bool,
}

impl ClientCertVerifier for ClientTrust {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.names
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if let Some(decided) = self.trusted.decide(certificate, now) {
            return decided.map(|()| ClientCertVerified::assertion());
        }
        self.signed.as_ref().ok_or(CertificateError::UnknownIssuer)?.verify_client_cert(certificate, others, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.trusted.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.trusted.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trusted.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
    use rustls::sign::{CertifiedKey, SingleCertAndKey};
    use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};

    use super::*;
    use crate::{
        ClientCertificate, KeyStore, ServerVerification, SslConfig, TrustStore, client_config,
        distrustful_client_config,
    };

    /// Created by `openssl req -x509`.
    const AUTHORITY: &str = include_str!("../tests/data/authority.pem");
    /// A key and its certificate for `CN=localhost`, created by OpenSSL 3.0 without extensions and signed by
    /// [`AUTHORITY`].
    const VERSION_1: &str = include_str!("../tests/data/version1.pem");
    /// The same key, signed by another CA of the same name.
    const FOREIGN: &str = include_str!("../tests/data/version1-foreign.pem");

    /// Both ends of a node with this key store and this trust store.
    fn ends(own: &str, trusted: &str, protocol: &str) -> Result<(ServerConfig, ClientConfig), String> {
        let config = SslConfig::from_keys(&|key| match key {
            "ssl.keystore.location" | "ssl.truststore.location" => Some(key.to_owned()),
            "ssl.client.auth" => Some("required".to_owned()),
            "ssl.enabled.protocols" => Some(protocol.to_owned()),
            _ => None,
        });
        let read = |path: &str| Ok(if path == "ssl.keystore.location" { own } else { trusted }.as_bytes().to_vec());
        let config = config.unwrap();
        Ok((config.server(&read)?, config.client(&read)?))
    }

    fn connect(server: &ServerConfig, client: &ClientConfig, host: &'static str) -> Result<(), Error> {
        let mut server = ServerConnection::new(Arc::new(server.clone()))?;
        let mut client = ClientConnection::new(Arc::new(client.clone()), host.try_into().unwrap())?;
        while server.is_handshaking() || client.is_handshaking() {
            let mut wire = Vec::new();
            client.write_tls(&mut wire).unwrap();
            if !wire.is_empty() {
                server.read_tls(&mut &*wire).unwrap();
            }
            server.process_new_packets()?;
            wire.clear();
            server.write_tls(&mut wire).unwrap();
            if !wire.is_empty() {
                client.read_tls(&mut &*wire).unwrap();
            }
            client.process_new_packets()?;
        }
        Ok(())
    }

    fn rejected(cause: CertificateError) -> Result<(), Error> {
        Err(cause.into())
    }

    fn first_certificate(pem: &str) -> CertificateDer<'static> {
        KeyStore::parse(pem.as_bytes(), "", "").unwrap().certificates.remove(0)
    }

    #[test]
    fn certificates_of_version_1_serve_both_ends_if_a_trusted_authority_signed_them() {
        assert!(Version1::of(&first_certificate(VERSION_1)).is_some());
        for protocol in ["TLSv1.2", "TLSv1.3"] {
            let (server, client) = ends(VERSION_1, AUTHORITY, protocol).unwrap();
            assert_eq!(connect(&server, &client, "localhost"), Ok(()));
            assert_eq!(connect(&server, &client, "other"), rejected(CertificateError::NotValidForName));
            let (foreign_server, foreign_client) = ends(FOREIGN, AUTHORITY, protocol).unwrap();
            assert_eq!(connect(&server, &foreign_client, "localhost"), rejected(CertificateError::UnknownIssuer));
            assert_eq!(connect(&foreign_server, &client, "localhost"), rejected(CertificateError::UnknownIssuer));
        }
    }

    /// A client that presents [`VERSION_1`].
    fn client(verification: ServerVerification) -> ClientConfig {
        let identity = KeyStore::parse(VERSION_1.as_bytes(), "", "").unwrap().identity.unwrap();
        client_config(verification, Some(ClientCertificate::new(identity).unwrap()))
    }

    fn trusting(pem: &str) -> TrustStore {
        TrustStore::from_certificates(vec![first_certificate(pem)]).unwrap()
    }

    #[test]
    fn each_level_of_verification_handles_version_1_certificates() {
        let any = client(ServerVerification::None);
        let any_name = client(ServerVerification::Certificate(trusting(AUTHORITY)));
        let full = client(ServerVerification::Full(trusting(AUTHORITY)));
        for protocol in ["TLSv1.2", "TLSv1.3"] {
            let (server, _) = ends(VERSION_1, AUTHORITY, protocol).unwrap();
            let (foreign, _) = ends(FOREIGN, AUTHORITY, protocol).unwrap();
            assert_eq!(connect(&foreign, &any, "other"), Ok(()));
            assert_eq!(connect(&server, &any_name, "other"), Ok(()));
            assert_eq!(connect(&foreign, &any_name, "localhost"), rejected(CertificateError::UnknownIssuer));
            assert_eq!(connect(&server, &full, "localhost"), Ok(()));
            assert_eq!(connect(&server, &full, "other"), rejected(CertificateError::NotValidForName));
            let distrustful = distrustful_client_config();
            assert_eq!(connect(&server, &distrustful, "localhost"), rejected(CertificateError::UnknownIssuer));
        }
    }

    /// `openssl req -x509`, which PostgreSQL's manual uses for server certificates, marks them as CAs.
    #[test]
    fn accepts_a_self_signed_ca_certificate_that_is_in_the_trust_store() {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let own = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let (server, _) = ends(&(own.key().serialize_pem() + &own.pem()), AUTHORITY, "TLSv1.3").unwrap();
        let with = |pem: &str| connect(&server, &client(ServerVerification::Certificate(trusting(pem))), "localhost");
        assert_eq!(with(&own.pem()), Ok(()));
        assert!(with(AUTHORITY).is_err());
    }

    #[test]
    fn an_unverified_server_must_still_own_its_key() {
        let key = KeyPair::generate().unwrap().serialize_der().try_into().unwrap();
        let key = rustls::crypto::ring::default_provider().key_provider.load_private_key(key).unwrap();
        let (mut server, _) = ends(VERSION_1, AUTHORITY, "TLSv1.3").unwrap();
        server.cert_resolver =
            Arc::new(SingleCertAndKey::from(CertifiedKey::new(vec![first_certificate(VERSION_1)], key)));
        assert!(connect(&server, &client(ServerVerification::None), "localhost").is_err());
    }

    #[test]
    fn a_certificate_of_version_1_needs_its_key_and_its_time() {
        let certificate = first_certificate(VERSION_1);
        let provider = rustls::crypto::ring::default_provider();
        let other = KeyPair::generate().unwrap();
        let (_, pem) = VERSION_1.split_once("-----END PRIVATE KEY-----").unwrap();
        let error = ends(&(other.serialize_pem() + pem), AUTHORITY, "TLSv1.3").unwrap_err();
        assert!(error.contains("ssl.keystore.location"), "{error}");

        let key = provider.key_provider.load_private_key(other.serialize_der().try_into().unwrap()).unwrap();
        let copied = Arc::new(SingleCertAndKey::from(CertifiedKey::new(vec![certificate.clone()], key)));
        for protocol in ["TLSv1.2", "TLSv1.3"] {
            let (server, mut client) = ends(VERSION_1, AUTHORITY, protocol).unwrap();
            client.client_auth_cert_resolver = copied.clone();
            assert!(connect(&server, &client, "localhost").is_err());
        }

        let algorithms = provider.signature_verification_algorithms;
        let trusted = Trusted { certificates: vec![first_certificate(AUTHORITY)], algorithms };
        let late = UnixTime::since_unix_epoch(std::time::Duration::from_secs(10_000_000_000));
        assert_eq!(trusted.decide(&certificate, late), Some(rejected(CertificateError::Expired)));
    }

    #[test]
    fn only_a_ca_in_the_trust_store_may_sign_others() {
        let named = |name: &str| {
            let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
            params.distinguished_name.push(DnType::CommonName, name);
            params
        };
        for is_authority in [true, false] {
            let mut params = named("alice");
            params.is_ca = if is_authority { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::NoCa };
            let alice = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
            let (server, client) =
                ends(&(alice.key().serialize_pem() + &alice.pem()), &alice.pem(), "TLSv1.3").unwrap();
            assert_eq!(connect(&server, &client, "localhost"), Ok(()));

            let key = KeyPair::generate().unwrap();
            let admin = key.serialize_pem() + &named("admin").signed_by(&key, &alice).unwrap().pem();
            let (admin_server, admin_client) = ends(&admin, &alice.pem(), "TLSv1.3").unwrap();
            let expected = if is_authority { Ok(()) } else { rejected(CertificateError::UnknownIssuer) };
            assert_eq!(connect(&server, &admin_client, "localhost"), expected);
            assert_eq!(connect(&admin_server, &client, "localhost"), expected);
        }
    }
}
