//! SCRAM (RFC 5802, RFC 7677): key derivation from passwords, and the client's side of the exchange. The broker's side
//! uses the same keys.

use std::num::NonZeroU32;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ring::{digest, hmac, pbkdf2};

/// The hash function of a SCRAM mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ScramMechanism {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

impl ScramMechanism {
    /// All mechanisms.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The name in SASL.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The mechanism with this SASL name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// The mechanism's code in Kafka's requests about SCRAM credentials.
    pub fn code(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// The mechanism with this number.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.code() == code)
    }

    /// The length of a key, in bytes.
    pub fn key_len(self) -> usize {
        self.digest().output_len()
    }

    fn digest(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        }
    }

    fn hmac(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }

    /// The HMAC of `text` with `key`.
    pub fn sign(self, key: &[u8], text: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hmac(), key), text).as_ref().to_vec()
    }

    fn hash(self, bytes: &[u8]) -> Vec<u8> {
        digest::digest(self.digest(), bytes).as_ref().to_vec()
    }

    /// The salted password. Takes a millisecond per few thousand iterations.
    pub fn salted_password(self, password: &str, salt: &[u8], iterations: NonZeroU32) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let mut salted = vec![0; self.key_len()];
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }
}

/// The credential that a broker stores for a password. It suffices to verify a client, but not to impersonate one.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// Hash function.
    pub mechanism: ScramMechanism,
    /// Salt.
    pub salt: Vec<u8>,
    /// How often the password was hashed.
    pub iterations: NonZeroU32,
    /// RFC 5802's StoredKey.
    pub stored_key: Vec<u8>,
    /// RFC 5802's ServerKey.
    pub server_key: Vec<u8>,
}

/// Keys stay out of logs.
impl std::fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScramCredential")
            .field("mechanism", &self.mechanism)
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

impl ScramCredential {
    /// From a password.
    pub fn of_password(mechanism: ScramMechanism, password: &str, salt: &[u8], iterations: NonZeroU32) -> Self {
        Self::of_salted(mechanism, &mechanism.salted_password(password, salt, iterations), salt, iterations)
    }

    /// From a salted password, as Kafka's admin clients send it.
    pub fn of_salted(mechanism: ScramMechanism, salted: &[u8], salt: &[u8], iterations: NonZeroU32) -> Self {
        let stored_key = mechanism.hash(&mechanism.sign(salted, b"Client Key"));
        let server_key = mechanism.sign(salted, b"Server Key");
        Self { mechanism, salt: salt.to_vec(), iterations, stored_key, server_key }
    }

    /// Whether `proof` was computed from the password, for the exchange that `auth_message` describes.
    pub fn proves(&self, auth_message: &str, proof: &[u8]) -> bool {
        let signature = self.mechanism.sign(&self.stored_key, auth_message.as_bytes());
        proof.len() == signature.len() && same(&self.mechanism.hash(&xor(proof, &signature)), &self.stored_key)
    }

    /// Whether this is the credential of `password`.
    pub fn is_of(&self, password: &str) -> bool {
        let other = Self::of_password(self.mechanism, password, &self.salt, self.iterations);
        same(&other.stored_key, &self.stored_key)
    }

    /// The broker's own proof.
    pub fn server_signature(&self, auth_message: &str) -> Vec<u8> {
        self.mechanism.sign(&self.server_key, auth_message.as_bytes())
    }
}

fn xor(a: &[u8], b: &[u8]) -> Vec<u8> {
    a.iter().zip(b).map(|(a, b)| a ^ b).collect()
}

/// Constant-time equality.
pub fn same(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.iter().zip(b).fold(0, |difference, (a, b)| difference | (a ^ b)) == 0
}

/// The value of `name` where `field` is `name=value`.
pub fn attribute(field: Option<&str>, name: char) -> Option<&str> {
    field?.strip_prefix(name)?.strip_prefix('=')
}

/// The maximum iteration count that a broker may request. More would only stall the client.
const MAX_ITERATIONS: u32 = 10_000_000;

/// The client's half of one exchange.
pub(crate) struct ScramClient<'a> {
    mechanism: ScramMechanism,
    password: &'a str,
    nonce: String,
    first_bare: String,
    expected: Vec<u8>,
}

impl<'a> ScramClient<'a> {
    pub(crate) fn new(mechanism: ScramMechanism, user: &str, password: &'a str, nonce: String) -> Self {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        let first_bare = format!("n={user},r={nonce}");
        Self { mechanism, password, nonce, first_bare, expected: Vec::new() }
    }

    pub(crate) fn first(&self) -> String {
        format!("n,,{}", self.first_bare)
    }

    /// The response to the broker's first message.
    pub(crate) fn second(&mut self, server_first: &str) -> Result<String, String> {
        let odd = || "the broker's first SCRAM message cannot be read".to_owned();
        let mut fields = server_first.split(',');
        let nonce = attribute(fields.next(), 'r').ok_or_else(odd)?;
        let salt = attribute(fields.next(), 's').and_then(|salt| BASE64_STANDARD.decode(salt).ok()).ok_or_else(odd)?;
        let iterations = attribute(fields.next(), 'i').and_then(|count| count.parse().ok()).ok_or_else(odd)?;
        if !nonce.starts_with(&self.nonce) || nonce.len() == self.nonce.len() {
            return Err("the broker's SCRAM nonce does not begin with the client's nonce".to_owned());
        }
        if u32::from(iterations) > MAX_ITERATIONS {
            return Err(format!("the broker asks for {iterations} SCRAM iterations"));
        }
        let without_proof = format!("c=biws,r={nonce}");
        let auth_message = format!("{},{server_first},{without_proof}", self.first_bare);
        let salted = self.mechanism.salted_password(self.password, &salt, iterations);
        let client_key = self.mechanism.sign(&salted, b"Client Key");
        let credential = ScramCredential::of_salted(self.mechanism, &salted, &salt, iterations);
        let signature = self.mechanism.sign(&credential.stored_key, auth_message.as_bytes());
        self.expected = credential.server_signature(&auth_message);
        Ok(format!("{without_proof},p={}", BASE64_STANDARD.encode(xor(&client_key, &signature))))
    }

    /// Verifies the server signature in the broker's last message.
    pub(crate) fn finish(&self, server_final: &str) -> Result<(), String> {
        let signature = attribute(server_final.split(',').next(), 'v');
        match signature.and_then(|signature| BASE64_STANDARD.decode(signature).ok()) {
            Some(signature) if same(&signature, &self.expected) => Ok(()),
            _ => Err("the broker could not prove that it knows the credential".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7677, section 3.
    #[test]
    fn matches_the_example_of_rfc_7677() {
        let nonce = "rOprNGfwEbeRWgbNEkqO".to_owned();
        let mut client = ScramClient::new(ScramMechanism::Sha256, "user", "pencil", nonce);
        assert_eq!(client.first(), "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let server_first = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let expected = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                        p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(client.second(server_first).unwrap(), expected);
        client.finish("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=").unwrap();
        assert!(client.finish("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G8=").is_err());
        assert!(client.finish("e=other-error").is_err());
    }

    #[test]
    fn rejects_invalid_server_messages() {
        let mut client = ScramClient::new(ScramMechanism::Sha512, "a,b=c", "p", "abc".to_owned());
        assert_eq!(client.first(), "n,,n=a=2Cb=3Dc,r=abc");
        for bad in ["", "r=abc", "r=abc,s=AA==,i=4096", "r=xyz1,s=AA==,i=4096", "r=abc1,s=AA==,i=0", "r=abc1,s=!,i=1"] {
            assert!(client.second(bad).is_err(), "{bad}");
        }
        assert!(client.second("r=abc1,s=AA==,i=4294967295").unwrap_err().contains("iterations"));
    }

    #[test]
    fn a_credential_knows_its_password_and_shows_no_key() {
        let credential =
            ScramCredential::of_password(ScramMechanism::Sha512, "secret", b"salt", NonZeroU32::new(4096).unwrap());
        assert!(credential.is_of("secret") && !credential.is_of("Secret"));
        assert_eq!(credential.stored_key.len(), 64);
        assert!(!format!("{credential:?}").contains("key"));
    }
}
