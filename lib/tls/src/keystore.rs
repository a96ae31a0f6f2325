//! Files with certificates and keys: PEM, PKCS#12, and Java's own format, JKS.
//!
//! The format is detected from the first bytes, because many files named JKS are PKCS#12. A JKS file holds certificates
//! in the clear, and private keys encrypted with a stream of SHA-1 hashes of the password.

use p12_keystore::Pkcs12Archive;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

/// A private key with the chain of certificates that belongs to it, its own first.
pub type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// A file's content.
#[derive(Debug, Default)]
pub struct KeyStore {
    /// Certificates of others, and the chains of keys.
    pub certificates: Vec<CertificateDer<'static>>,
    /// The first private key, with its chain if the file identifies it.
    pub identity: Option<Identity>,
}

/// The first bytes of a JKS file.
const JKS: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
/// The fixed string that Java hashes between the password and the content.
const WHITENER: &[u8] = b"Mighty Aphrodite";
/// Bytes of a SHA-1 hash.
const HASH: usize = 20;

impl KeyStore {
    /// Parses the content of a file. `password` is that of the store, and `key_password` that of the key, or empty if
    /// it is the same. The error does not name the file and contains no secret.
    pub fn parse(bytes: &[u8], password: &str, key_password: &str) -> Result<Self, String> {
        let own = if key_password.is_empty() { password } else { key_password };
        if bytes.starts_with(&JKS) {
            Self::jks(bytes, password, own)
        } else if bytes.first() == Some(&0x30) {
            Self::pkcs12(bytes, password)
        } else {
            crate::pem::parse(bytes, own)
        }
    }

    /// Uses one password for the store and the key, as Java does for PKCS#12.
    fn pkcs12(bytes: &[u8], password: &str) -> Result<Self, String> {
        let archive = Pkcs12Archive::from_pkcs12(bytes, password)
            .map_err(|cause| format!("it cannot be read as PKCS#12, or its password is wrong ({cause})"))?;
        let der = |bag: &p12_keystore::CertificateBag| CertificateDer::from(bag.cert.as_der().to_vec());
        let certificates: Vec<_> = archive.certs.iter().map(der).collect();
        let identity = archive.keys.first().map(|key| {
            let id = key.local_key_id.as_ref().map(|id| id.0.as_slice());
            let mut chain = Vec::new();
            let mut next = archive.certs.iter().find(|bag| id.is_some() && bag.local_key_id.as_deref() == id);
            // Without key ids, the file has only one key and its chain.
            next = next.or(archive.certs.first());
            while let Some(bag) = next.filter(|bag| !chain.contains(&der(bag))) {
                chain.push(der(bag));
                next = archive.certs.iter().find(|other| other.cert.subject() == bag.cert.issuer());
            }
            (chain, PrivatePkcs8KeyDer::from(key.key.as_der().to_vec()).into())
        });
        Ok(Self { certificates, identity })
    }

    fn jks(bytes: &[u8], password: &str, key_password: &str) -> Result<Self, String> {
        const BROKEN: &str = "it is a truncated JKS file";
        let hashed = |password: &str| password.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<u8>>();
        let (password, key_password) = (hashed(password), hashed(key_password));
        let content = bytes.len().checked_sub(HASH).and_then(|end| bytes.split_at_checked(end));
        let (content, hash) = content.ok_or(BROKEN)?;
        // Without a password Java reads certificates unchecked, too.
        if !password.is_empty() && sha1(&[&password, WHITENER, content]) != hash {
            return Err("its password is wrong, or the file was modified".to_owned());
        }
        let mut reader = Reader(content);
        let (version, count) =
            (reader.skip(4).and_then(|()| reader.number()).ok_or(BROKEN)?, reader.number().ok_or(BROKEN)?);
        let mut store = Self::default();
        for _ in 0..count {
            let tag = reader.number().ok_or(BROKEN)?;
            reader.text().and_then(|()| reader.skip(8)).ok_or(BROKEN)?;
            if tag == 2 {
                store.certificates.push(reader.certificate(version).ok_or(BROKEN)?);
                continue;
            }
            let hidden = reader.bytes().ok_or(BROKEN)?;
            let length = reader.number().ok_or(BROKEN)?;
            let chain = (0..length).map(|_| reader.certificate(version)).collect::<Option<Vec<_>>>().ok_or(BROKEN)?;
            store.certificates.extend(chain.iter().cloned());
            if store.identity.is_none() {
                let key = reveal(hidden, &key_password).ok_or("the password of its private key is wrong")?;
                store.identity = Some((chain, PrivatePkcs8KeyDer::from(key).into()));
            }
        }
        Ok(store)
    }
}

fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    for part in parts {
        context.update(part);
    }
    context.finish().as_ref().to_vec()
}

/// Decrypts the private key in an `EncryptedPrivateKeyInfo`, which holds a salt, the encrypted key, and a hash of
/// password and key.
fn reveal(hidden: &[u8], password: &[u8]) -> Option<Vec<u8>> {
    let (_, info) = der(hidden)?;
    // Skips the algorithm, since JKS has only one.
    let (rest, _) = der(info)?;
    let (_, data) = der(rest)?;
    let (salt, data) = data.split_at_checked(HASH)?;
    let (hidden, check) = data.split_at_checked(data.len().checked_sub(HASH)?)?;
    let (mut key, mut stream) = (Vec::with_capacity(hidden.len()), salt.to_vec());
    for part in hidden.chunks(HASH) {
        stream = sha1(&[password, &stream]);
        key.extend(part.iter().zip(&stream).map(|(hidden, mask)| hidden ^ mask));
    }
    (sha1(&[password, &key]) == check).then_some(key)
}

/// Splits off a DER value. Returns the bytes after it, and its content.
pub(crate) fn der(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (head, rest) = bytes.split_at_checked(2)?;
    let short = usize::from(*head.last()?);
    if short < 0x80 {
        let (content, behind) = rest.split_at_checked(short)?;
        return Some((behind, content));
    }
    let (length, rest) = rest.split_at_checked(short - 0x80).filter(|(length, _)| length.len() <= 4)?;
    let length = length.iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
    let (content, behind) = rest.split_at_checked(length)?;
    Some((behind, content))
}

/// Reads big-endian numbers and length-prefixed fields.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn skip(&mut self, count: usize) -> Option<()> {
        self.take(count).map(drop)
    }

    fn number(&mut self) -> Option<u32> {
        self.take(4)?.try_into().ok().map(u32::from_be_bytes)
    }

    fn text(&mut self) -> Option<()> {
        let length = self.take(2)?.try_into().ok().map(u16::from_be_bytes)?;
        self.skip(usize::from(length))
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        self.take(length)
    }

    fn certificate(&mut self, version: u32) -> Option<CertificateDer<'static>> {
        if version == 2 {
            self.text()?;
        }
        Some(CertificateDer::from(self.bytes()?.to_vec()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Created by `keytool -genkeypair -storetype JKS -keyalg RSA -storepass changeit`.
    const CLIENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/client.jks");

    #[test]
    fn javas_keystores_are_read() {
        let whole = std::fs::read(CLIENT).unwrap();
        let store = KeyStore::parse(&whole, "changeit", "").unwrap();
        let (chain, key) = store.identity.unwrap();
        assert_eq!((store.certificates.len(), chain.len()), (1, 1));
        rustls::crypto::ring::sign::any_supported_type(&key).unwrap();
        assert!(KeyStore::parse(&whole, "another", "").unwrap_err().contains("password"));
        assert!(KeyStore::parse(&whole, "changeit", "another").unwrap_err().contains("private key"));
        for end in 0..whole.len() {
            assert!(KeyStore::jks(&whole[..end], "", "").is_err(), "{end}");
        }
    }

    /// The first file was created by `openssl pkcs12 -export`, with a key, its certificate and the CA's. The others
    /// come from `keytool`.
    #[test]
    fn pkcs12_files_of_openssl_and_java_are_read() {
        for name in ["openssl.p12", "java.p12", "java-ec.p12"] {
            let path = format!("{}/tests/data/{name}", env!("CARGO_MANIFEST_DIR"));
            let whole = std::fs::read(path).unwrap();
            let (chain, key) = KeyStore::parse(&whole, "changeit", "").unwrap().identity.unwrap();
            let key = crate::ec_key::completed(key, &chain[0]);
            let provider = rustls::crypto::ring::default_provider();
            rustls::sign::CertifiedKey::from_der(chain, key, &provider).unwrap().keys_match().unwrap();
            assert!(KeyStore::parse(&whole, "another", "").unwrap_err().contains("password"), "{name}");
            assert!(KeyStore::parse(&whole[..100], "changeit", "").is_err());
        }
    }

    #[test]
    fn pem_files_may_have_an_encrypted_key() {
        let path = format!("{}/tests/data/encrypted.pem", env!("CARGO_MANIFEST_DIR"));
        let whole = std::fs::read(path).unwrap();
        let (chain, key) = KeyStore::parse(&whole, "", "changeit").unwrap().identity.unwrap();
        let provider = rustls::crypto::ring::default_provider();
        rustls::sign::CertifiedKey::from_der(chain, key, &provider).unwrap().keys_match().unwrap();
        assert!(KeyStore::parse(&whole, "", "").unwrap_err().contains("encrypted"));
        assert!(KeyStore::parse(&whole, "", "another").unwrap_err().contains("password"));
        assert!(KeyStore::parse(b"nothing", "", "").unwrap_err().contains("no certificate"));
    }
}
