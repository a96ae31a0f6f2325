//! X.509 version 1 certificates, which have no extensions. Java accepts them, but webpki does not.
//!
//! `openssl x509 -req` creates them before OpenSSL 3.2, and Apache Kafka's manual uses that command. Such a certificate
//! is trusted only if a CA in the trust store has signed it directly.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, DigitallySignedStruct, Error, InconsistentKeys};
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

use crate::keystore::{Identity, der};

/// A certificate of version 1.
pub(crate) struct Version1<'a> {
    bytes: &'a [u8],
    parsed: X509Certificate<'a>,
}

impl<'a> Version1<'a> {
    /// `None` for any other certificate.
    pub(crate) fn of(bytes: &'a [u8]) -> Option<Self> {
        let (rest, parsed) = X509Certificate::from_der(bytes).ok()?;
        (rest.is_empty() && parsed.version() == X509Version::V1).then_some(Self { bytes, parsed })
    }

    /// Whether `authority` has signed it. Name constraints can't be checked here, so a CA that has them does not count.
    pub(crate) fn is_signed_by(&self, authority: &CertificateDer<'_>, algorithms: &WebPkiSupportedAlgorithms) -> bool {
        let Ok((_, authority)) = X509Certificate::from_der(authority) else { return false };
        let Some((signed, algorithm, signature)) = signed_parts(self.bytes) else { return false };
        let fitting = algorithms.all.iter().copied().filter(|known| *known.signature_alg_id() == *algorithm);
        authority.subject().as_raw() == self.parsed.issuer().as_raw()
            && matches!(authority.name_constraints(), Ok(None))
            && verifies(fitting, authority.public_key().raw, signed, signature)
    }

    /// Whether its common name is this host name. Version 1 has no subject alternative names.
    pub(crate) fn has_name(&self, name: &ServerName<'_>) -> bool {
        let ServerName::DnsName(host) = name else { return false };
        let common_name = self.parsed.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
        common_name.is_some_and(|common_name| common_name.eq_ignore_ascii_case(host.as_ref()))
    }

    fn key(&self) -> &[u8] {
        self.parsed.public_key().raw
    }
}

/// The signed part of a certificate, the signature algorithm, and the signature.
fn signed_parts(certificate: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let (_, content) = der(certificate)?;
    let (behind, _) = der(content)?;
    let signed = content.get(..content.len() - behind.len())?;
    let (algorithm, signature) = algorithm_and_bits(behind)?;
    Some((signed, algorithm, signature))
}

/// Parses an algorithm and a bit string of whole bytes, the encoding of both keys and signatures.
fn algorithm_and_bits(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (behind, algorithm) = der(bytes)?;
    let (_, bits) = der(behind)?;
    Some((algorithm, bits.strip_prefix(&[0])?))
}

/// Whether one of the algorithms verifies the message's signature with `key`, a SubjectPublicKeyInfo.
fn verifies(
    algorithms: impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm>,
    key: &[u8],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let Some((kind, key)) = der(key).and_then(|(_, content)| algorithm_and_bits(content)) else { return false };
    algorithms
        .filter(|algorithm| *algorithm.public_key_alg_id() == *kind)
        .any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

/// Checks the signature of a handshake of TLS 1.2, for a certificate of any version.
pub(crate) fn verify_tls12_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let Some(certificate) = Version1::of(certificate) else {
        return rustls::crypto::verify_tls12_signature(message, certificate, signature, algorithms);
    };
    let of_scheme = algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signature.scheme);
    let fitting = of_scheme.flat_map(|(_, algorithms)| algorithms.iter().copied());
    if verifies(fitting, certificate.key(), message, signature.signature()) {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

/// The same for TLS 1.3.
pub(crate) fn verify_tls13_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    match Version1::of(certificate) {
        Some(certificate) => {
            let key = SubjectPublicKeyInfoDer::from(certificate.key());
            verify_tls13_signature_with_raw_key(message, &key, signature, algorithms)
        }
        None => rustls::crypto::verify_tls13_signature(message, certificate, signature, algorithms),
    }
}

/// The chain and signing key for rustls, for a certificate of any version. The key must belong to the certificate.
pub(crate) fn certified_key((chain, key): Identity, provider: &CryptoProvider) -> Result<CertifiedKey, Error> {
    let public = chain.first().and_then(|own| Version1::of(own)).map(|own| own.key().to_vec());
    let Some(public) = public else { return CertifiedKey::from_der(chain, key, provider) };
    let key = provider.key_provider.load_private_key(key)?;
    if key.public_key().is_some_and(|own| *own != *public) {
        return Err(InconsistentKeys::KeyMismatch.into());
    }
    Ok(CertifiedKey::new(chain, key))
}
