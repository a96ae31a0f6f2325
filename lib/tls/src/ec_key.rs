//! Completes the elliptic curve keys that Java writes. They lack the public key, which ring needs and the certificate
//! has.

use pkcs8::der::Encode;
use pkcs8::{ObjectIdentifier, PrivateKeyInfoRef};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::keystore::der;

const EC: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");
/// DER's tags.
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const SEQUENCE: u8 = 0x30;
/// The tag of the public key inside a private key.
const PUBLIC: u8 = 0xa1;

/// The same key, with the public key added if it was missing.
pub(crate) fn completed(key: PrivateKeyDer<'static>, certificate: &CertificateDer<'_>) -> PrivateKeyDer<'static> {
    match &key {
        PrivateKeyDer::Pkcs8(der) => with_public_half(der.secret_pkcs8_der(), certificate).unwrap_or(key),
        _ => key,
    }
}

fn with_public_half(key: &[u8], certificate: &CertificateDer<'_>) -> Option<PrivateKeyDer<'static>> {
    let info = PrivateKeyInfoRef::try_from(key).ok().filter(|info| info.algorithm.oid == EC)?;
    // The fields are a version, the key, and optionally the curve and the public key.
    let (_, fields) = der(info.private_key.as_bytes())?;
    let (rest, _) = der(fields)?;
    let (mut rest, secret) = der(rest)?;
    while let Some(tag) = rest.first() {
        if *tag == PUBLIC {
            return None;
        }
        rest = der(rest)?.0;
    }
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    // No bit of the last byte is unused.
    let public = value(BIT_STRING, &[&[0], &certificate.public_key().subject_public_key.data])?;
    let inner =
        value(SEQUENCE, &[&value(INTEGER, &[&[1]])?, &value(OCTET_STRING, &[secret])?, &value(PUBLIC, &[&public])?])?;
    let algorithm = info.algorithm.to_der().ok()?;
    let whole = value(SEQUENCE, &[&value(INTEGER, &[&[0]])?, &algorithm, &value(OCTET_STRING, &[&inner])?])?;
    Some(PrivatePkcs8KeyDer::from(whole).into())
}

/// Encodes a DER value; `None` if it is longer than any key.
fn value(tag: u8, parts: &[&[u8]]) -> Option<Vec<u8>> {
    let length = u16::try_from(parts.iter().map(|part| part.len()).sum::<usize>()).ok()?;
    let mut bytes = vec![tag];
    match (length.to_be_bytes(), u8::try_from(length)) {
        (_, Ok(short @ ..0x80)) => bytes.push(short),
        (_, Ok(long)) => bytes.extend([0x81, long]),
        ([high, low], Err(_)) => bytes.extend([0x82, high, low]),
    }
    bytes.extend(parts.concat());
    Some(bytes)
}
