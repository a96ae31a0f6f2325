//! The authentication methods, as a pure exchange of messages.

use super::{error::NetError, options::ConnectOptions};
use crate::reader::Reader;
use ring::digest::{self, Algorithm};
use rsa::{Oaep, PublicKey, pkcs8::DecodePublicKey as _};

const NATIVE: &str = "mysql_native_password";
const CACHING_SHA2: &str = "caching_sha2_password";
const SHA256: &str = "sha256_password";
const CLEAR: &str = "mysql_clear_password";
const NONCE_BYTES: usize = 20;

/// What to do after a message of the server.
pub(super) enum Step {
    Send(Vec<u8>),
    Wait,
    Done,
}

/// The client's side of the exchange.
pub(super) struct Exchange<'a> {
    options: &'a ConnectOptions,
    is_encrypted: bool,
    pub method: String,
    nonce: Vec<u8>,
}

impl<'a> Exchange<'a> {
    /// `method` is the server's default. If the user has another one, the server asks for a switch.
    pub(super) fn new(options: &'a ConnectOptions, is_encrypted: bool, method: &[u8], nonce: &[u8]) -> Self {
        let method = if method == CACHING_SHA2.as_bytes() { CACHING_SHA2 } else { NATIVE };
        let nonce = nonce.get(..NONCE_BYTES).unwrap_or(nonce).to_vec();
        Self { options, is_encrypted, method: method.to_owned(), nonce }
    }

    /// The first message of the current method.
    pub(super) fn start(&self) -> Result<Vec<u8>, NetError> {
        let password = self.options.password.as_bytes();
        match &*self.method {
            NATIVE | CACHING_SHA2 if password.is_empty() => Ok(Vec::new()),
            NATIVE => {
                let sha1 = |parts: &[&[u8]]| hash(&digest::SHA1_FOR_LEGACY_USE_ONLY, parts);
                let once = sha1(&[password]);
                Ok(xor(&once, &sha1(&[&self.nonce, &sha1(&[&once])])))
            }
            CACHING_SHA2 => {
                let sha256 = |parts: &[&[u8]]| hash(&digest::SHA256, parts);
                let once = sha256(&[password]);
                Ok(xor(&once, &sha256(&[&sha256(&[&once]), &self.nonce])))
            }
            SHA256 | CLEAR if self.is_encrypted || password.is_empty() => Ok(self.password()),
            // Requests the server's public key.
            SHA256 => Ok(vec![1]),
            CLEAR => Err(self.failure(format!("{CLEAR} needs TLS; set database.ssl.mode to required or stricter"))),
            other => Err(self.failure(format!(
                "the authentication method {other} is not supported; give the user {CACHING_SHA2} or {NATIVE}"
            ))),
        }
    }

    pub(super) fn receive(&mut self, message: &[u8]) -> Result<Step, NetError> {
        Ok(match (message, &*self.method) {
            ([0, ..], _) => Step::Done,
            ([0xfe, switch @ ..], _) => {
                let mut reader = Reader::new(switch);
                self.method = String::from_utf8_lossy(reader.terminated()).into_owned();
                self.nonce = reader.rest().iter().copied().take(NONCE_BYTES).collect();
                Step::Send(self.start()?)
            }
            // The server had the password's hash in its cache, and confirms next.
            ([1, 3], CACHING_SHA2) => Step::Wait,
            ([1, 4], CACHING_SHA2) if self.is_encrypted => Step::Send(self.password()),
            // Requests the server's public key.
            ([1, 4], CACHING_SHA2) => Step::Send(vec![2]),
            ([1, key @ ..], CACHING_SHA2 | SHA256) => Step::Send(self.encrypted_password(key)?),
            _ => return Err(NetError::Protocol { reason: "the server sent an unexpected authentication message" }),
        })
    }

    fn password(&self) -> Vec<u8> {
        [self.options.password.as_bytes(), &[0]].concat()
    }

    fn encrypted_password(&self, key: &[u8]) -> Result<Vec<u8>, NetError> {
        let unusable = |error: &dyn std::fmt::Display| {
            self.failure(format!("the server's RSA key cannot be used ({error}); set database.ssl.mode to required"))
        };
        let key = String::from_utf8_lossy(key);
        let key = PublicKey::from_public_key_pem(key.trim_end_matches('\0')).map_err(|error| unusable(&error))?;
        key.encrypt(&mut rand::rng(), Oaep::<sha1::Sha1>::new(), &xor(&self.password(), &self.nonce))
            .map_err(|error| unusable(&error))
    }

    fn failure(&self, reason: String) -> NetError {
        NetError::Authentication { user: self.options.user.clone(), reason }
    }
}

fn hash(algorithm: &'static Algorithm, parts: &[&[u8]]) -> Vec<u8> {
    digest::digest(algorithm, &parts.concat()).as_ref().to_vec()
}

fn xor(bytes: &[u8], mask: &[u8]) -> Vec<u8> {
    bytes.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask).collect()
}
