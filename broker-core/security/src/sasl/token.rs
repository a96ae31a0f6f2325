//! Parses and verifies JSON Web Tokens (RFC 7519), without I/O.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

use levada_broker_config::security::OauthConfig;

/// A public key out of a JWKS document (RFC 7517).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Key {
    /// The key id (`kid`), if any.
    pub id: Option<String>,
    material: Material,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Material {
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// The curve's name, and a point in the format that ring expects.
    Curve {
        name: String,
        point: Vec<u8>,
    },
}

/// A parsed token.
#[derive(Debug)]
pub(super) struct Token {
    algorithm: String,
    /// The id of the signing key, as the token claims it.
    pub key_id: Option<String>,
    claims: Value,
    signed: String,
    signature: Vec<u8>,
}

/// The claims of a valid token.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Claims {
    /// The user.
    pub subject: String,
    /// How long the token remains valid.
    pub lifetime: Duration,
}

/// Why a JWKS document cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum KeySetError {
    #[error("it is not valid JSON: {0}")]
    Json(#[source] serde_json::Error),
    #[error("it has no list `keys`")]
    NoKeyList,
    #[error("it has no key that can be used")]
    NoUsableKey,
}

fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

impl Key {
    /// Parses all keys of a document, and skips those of unknown types.
    pub(super) fn parse_set(document: &[u8]) -> Result<Vec<Self>, KeySetError> {
        let document: Value = serde_json::from_slice(document).map_err(KeySetError::Json)?;
        let keys = document.get("keys").and_then(Value::as_array).ok_or(KeySetError::NoKeyList)?;
        let keys: Vec<Self> = keys.iter().filter_map(Self::parse).collect();
        if keys.is_empty() { Err(KeySetError::NoUsableKey) } else { Ok(keys) }
    }

    fn parse(key: &Value) -> Option<Self> {
        let text = |name: &str| key.get(name).and_then(Value::as_str);
        let bytes = |name: &str| text(name).and_then(decode);
        if text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let material = match text("kty")? {
            "RSA" => Material::Rsa { modulus: bytes("n")?, exponent: bytes("e")? },
            "EC" => {
                Material::Curve { name: text("crv")?.to_owned(), point: [vec![4], bytes("x")?, bytes("y")?].concat() }
            }
            "OKP" => Material::Curve { name: text("crv")?.to_owned(), point: bytes("x")? },
            _ => return None,
        };
        Some(Self { id: text("kid").map(str::to_owned), material })
    }

    fn signed(&self, token: &Token) -> bool {
        let (signed, signature) = (token.signed.as_bytes(), token.signature.as_slice());
        match &self.material {
            Material::Rsa { modulus, exponent } => {
                let parameters: &RsaParameters = match token.algorithm.as_str() {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                RsaPublicKeyComponents { n: modulus, e: exponent }.verify(parameters, signed, signature).is_ok()
            }
            Material::Curve { name, point } => {
                let algorithm: &'static dyn VerificationAlgorithm = match (token.algorithm.as_str(), name.as_str()) {
                    ("ES256", "P-256") => &signature::ECDSA_P256_SHA256_FIXED,
                    ("ES384", "P-384") => &signature::ECDSA_P384_SHA384_FIXED,
                    ("EdDSA", "Ed25519") => &signature::ED25519,
                    _ => return false,
                };
                UnparsedPublicKey::new(algorithm, point).verify(signed, signature).is_ok()
            }
        }
    }
}

impl Token {
    /// Parses a token without verifying it.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let odd = "the token is not a signed JWT";
        let (signed, signature) = text.rsplit_once('.').ok_or(odd)?;
        let (header, claims) = signed.split_once('.').ok_or(odd)?;
        let json = |part: &str| decode(part).and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok());
        let header = json(header).ok_or(odd)?;
        let claims = json(claims).filter(Value::is_object).ok_or(odd)?;
        let text = |name: &str| header.get(name).and_then(Value::as_str).map(str::to_owned);
        let signature = decode(signature).filter(|signature| !signature.is_empty()).ok_or("the token is not signed")?;
        Ok(Self {
            algorithm: text("alg").ok_or(odd)?,
            key_id: text("kid"),
            claims,
            signed: signed.to_owned(),
            signature,
        })
    }

    /// Whether `key` may have signed this token.
    pub(crate) fn may_be_signed_by(&self, key: &Key) -> bool {
        self.key_id.is_none() || self.key_id == key.id
    }

    /// Returns the claims if one of `keys` signed the token, it is currently valid, and it is meant for this broker.
    pub(super) fn check(&self, keys: &[Key], config: &OauthConfig, now_ms: i64) -> Result<Claims, String> {
        if !keys.iter().filter(|key| self.may_be_signed_by(key)).any(|key| key.signed(self)) {
            return Err("no known key signed the token".to_owned());
        }
        let seconds = |name: &str| self.claims.get(name).and_then(Value::as_f64);
        let (now, skew) = (now_ms as f64 / 1000.0, config.skew.as_secs_f64());
        let expires = seconds("exp").ok_or("the token has no exp")?;
        let issued = seconds("iat").ok_or("the token has no iat")?;
        if expires + skew <= now {
            return Err("the token has expired".to_owned());
        }
        if issued - skew > now || seconds("nbf").is_some_and(|from| from - skew > now) {
            return Err("the token is not valid yet".to_owned());
        }
        if let Some(issuer) = &config.issuer
            && self.claims.get("iss").and_then(Value::as_str) != Some(issuer.as_str())
        {
            return Err("the token has an issuer other than sasl.oauthbearer.expected.issuer".to_owned());
        }
        let audience: Vec<&str> = match self.claims.get("aud") {
            Some(Value::String(one)) => vec![one],
            Some(Value::Array(several)) => several.iter().filter_map(Value::as_str).collect(),
            _ => Vec::new(),
        };
        let applies_to = config.audiences.iter().any(|wanted| audience.contains(&wanted.as_str()));
        let is_for_all = config.audiences.is_empty() && audience.is_empty();
        if !applies_to && !is_for_all {
            return Err(
                "the token is for another audience: its aud has none of sasl.oauthbearer.expected.audience".to_owned()
            );
        }
        let subject =
            self.claims.get(&config.subject_claim).and_then(Value::as_str).filter(|name| !name.trim().is_empty());
        let subject = subject.ok_or_else(|| format!("the token has no {}", config.subject_claim))?.to_owned();
        Ok(Claims { subject, lifetime: Duration::try_from_secs_f64(expires + skew - now).unwrap_or(Duration::MAX) })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use levada_tls::SslConfig;
    use ring::rand::SystemRandom;
    use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
    use serde_json::json;

    use super::*;

    /// A test key that signs tokens and produces its JWKS document.
    pub(crate) struct Signer(EcdsaKeyPair, &'static str);

    impl Signer {
        pub(crate) fn new(id: &'static str) -> Self {
            let rng = SystemRandom::new();
            let made = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &rng).unwrap();
            Self(EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, made.as_ref(), &rng).unwrap(), id)
        }

        pub(crate) fn jwks(&self) -> String {
            let point = self.0.public_key().as_ref();
            let text = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
            let key =
                json!({"kty": "EC", "crv": "P-256", "kid": self.1, "x": text(&point[1..33]), "y": text(&point[33..])});
            json!({ "keys": [{"kty": "oct", "k": "AA"}, key] }).to_string()
        }

        pub(crate) fn token(&self, claims: &Value) -> String {
            let text = |value: &Value| BASE64_URL_SAFE_NO_PAD.encode(value.to_string());
            let signed = format!("{}.{}", text(&json!({"alg": "ES256", "kid": self.1})), text(claims));
            let signature = self.0.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
            format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
        }
    }

    pub(crate) fn config(url: &str) -> OauthConfig {
        OauthConfig {
            jwks_url: url.to_owned(),
            refresh: Duration::from_secs(3600),
            retry: Duration::from_millis(100),
            audiences: vec!["levada".to_owned()],
            issuer: Some("me".to_owned()),
            skew: Duration::from_secs(30),
            subject_claim: "sub".to_owned(),
            ssl: SslConfig::from_keys(&|_| None).unwrap(),
        }
    }

    #[test]
    fn a_token_must_be_intact_current_and_meant_for_this_broker() {
        let signer = Signer::new("a");
        let keys = Key::parse_set(signer.jwks().as_bytes()).unwrap();
        let check = |token: &str, now: i64| Token::parse(token)?.check(&keys, &config("file:x"), now * 1000);
        let good = json!({"sub": "alice", "iss": "me", "aud": ["x", "levada"], "iat": 1000, "exp": 2000});
        let token = signer.token(&good);
        assert_eq!(check(&token, 1500), Ok(Claims { subject: "alice".to_owned(), lifetime: Duration::from_secs(530) }));
        assert!(check(&token, 2029).is_ok() && check(&token, 2030).unwrap_err().contains("expired"));
        assert!(check(&token, 900).unwrap_err().contains("not valid yet"));
        assert!(check(&Signer::new("a").token(&good), 1500).unwrap_err().contains("signed"));
        for (claim, value) in
            [("iss", json!("you")), ("aud", json!("x")), ("sub", json!("")), ("exp", json!(null)), ("iat", json!("1"))]
        {
            let mut bad = good.clone();
            bad[claim] = value;
            assert!(check(&signer.token(&bad), 1500).is_err(), "{claim}");
        }
        // The claims of one token with the signature of another, and no signature at all.
        let (claims, _) = token.rsplit_once('.').unwrap();
        assert!(check(&format!("{claims}."), 1500).unwrap_err().contains("not signed"));
        let none = BASE64_URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#);
        let (_, rest) = token.split_once('.').unwrap();
        assert!(check(&format!("{none}.{rest}"), 1500).is_err());
        assert!(Token::parse("a.b").is_err() && Token::parse("").is_err());
    }
}
