//! Certificates and keys as PEM text.

use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::pem::{PemObject, SectionKind};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use crate::keystore::KeyStore;

/// The label of keys that have a password.
const ENCRYPTED: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----";

/// Parses all certificates and the key in `text`. `key_password` is for an encrypted key.
pub(crate) fn parse(text: &[u8], key_password: &str) -> Result<KeyStore, String> {
    let certificates = CertificateDer::pem_slice_iter(text).collect::<Result<Vec<_>, _>>();
    let certificates = certificates.map_err(|cause| cause.to_string())?;
    let key = private_key(text, key_password)?;
    if certificates.is_empty() && key.is_none() {
        return Err("it holds no certificate, neither as PEM nor as PKCS#12 nor as JKS".to_owned());
    }
    Ok(KeyStore { identity: key.map(|key| (certificates.clone(), key)), certificates })
}

fn private_key(text: &[u8], password: &str) -> Result<Option<PrivateKeyDer<'static>>, String> {
    let is_encrypted = std::str::from_utf8(text).is_ok_and(|text| text.contains(ENCRYPTED));
    if !is_encrypted {
        return Ok(PrivateKeyDer::from_pem_slice(text).ok());
    }
    if password.is_empty() {
        return Err("its private key is encrypted; give its password".to_owned());
    }
    let der = encrypted_key(text).ok_or("its encrypted private key cannot be read")?;
    let info = EncryptedPrivateKeyInfoRef::try_from(&*der).map_err(|cause| format!("its private key: {cause}"))?;
    let plain = info.decrypt(password).map_err(|_| "the password of its private key is wrong")?;
    Ok(Some(PrivatePkcs8KeyDer::from(plain.as_bytes().to_vec()).into()))
}

/// The bytes of the first encrypted key. rustls knows no such label, so the label is changed to one that it knows.
fn encrypted_key(text: &[u8]) -> Option<Vec<u8>> {
    let text = std::str::from_utf8(text).ok()?;
    let from = text.find(ENCRYPTED)?;
    let renamed = text.get(from..)?.replace("ENCRYPTED PRIVATE KEY", "PRIVATE KEY");
    <(SectionKind, Vec<u8>)>::pem_slice_iter(renamed.as_bytes()).next()?.ok().map(|(_, der)| der)
}
