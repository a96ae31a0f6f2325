//! Verifies that a request's sender knows the secret. All comparisons take constant time.

use super::config::SignatureKind;
use crate::{
    pointer::Pointer,
    standard_webhooks::{self, InvalidSecret},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use levada_connector_api::config::Secret;
use reqwest::header::{AUTHORIZATION, HeaderMap};
use ring::hmac::{HMAC_SHA256, Key, verify};

/// The maximum age of a signed timestamp in seconds, and the allowed clock skew.
const TOLERANCE: i64 = 300;
/// Each signature of a request costs a hash of its body (invariant 9).
const MAX_TAGS: usize = 16;

/// Checks requests.
#[derive(Clone, Debug)]
pub(super) struct Signature {
    kind: SignatureKind,
    key: Key,
    secret: Secret,
}

impl Signature {
    pub(super) fn new(kind: SignatureKind, secret: Secret) -> Result<Self, InvalidSecret> {
        let key = match kind {
            SignatureKind::StandardWebhooks => standard_webhooks::key(&secret)?,
            _ => Key::new(HMAC_SHA256, secret.reveal().as_bytes()),
        };
        Ok(Self { kind, key, secret })
    }

    /// The response to a request by which the provider tests the URL. Such a request is not an event.
    pub(super) fn handshake(&self, body: &[u8]) -> Option<String> {
        if self.kind != SignatureKind::Slack {
            return None;
        }

        let root = serde_json::from_slice(body).ok()?;
        let member = |pointer| Pointer::parse(pointer).ok()?.text(root);
        if member("/type")? == "url_verification" { member("/challenge") } else { None }
    }

    /// Whether a request claims to be signed, unlike those of scanners.
    pub(super) fn is_claimed(&self, headers: &HeaderMap) -> bool {
        headers.contains_key(match self.kind {
            SignatureKind::Github => "x-hub-signature-256",
            SignatureKind::Stripe => "stripe-signature",
            SignatureKind::Slack => "x-slack-signature",
            SignatureKind::Shopify => "x-shopify-hmac-sha256",
            SignatureKind::StandardWebhooks => standard_webhooks::SIGNATURE,
            SignatureKind::None | SignatureKind::Bearer => "authorization",
        })
    }

    /// There are several `tags` while a secret is rotated.
    fn verify_any(&self, signed: &[u8], tags: impl IntoIterator<Item = Vec<u8>>) -> Result<(), &'static str> {
        let is_valid = tags.into_iter().take(MAX_TAGS).any(|tag| verify(&self.key, signed, &tag).is_ok());
        if is_valid { Ok(()) } else { Err("the signature does not match the secret") }
    }

    /// Returns the reason if the request is rejected. `now` is in seconds since 1970.
    pub(super) fn check(&self, headers: &HeaderMap, body: &[u8], now: i64) -> Result<(), &'static str> {
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        match self.kind {
            SignatureKind::None => Ok(()),
            SignatureKind::Github => {
                let given = header("x-hub-signature-256").ok_or("the header X-Hub-Signature-256 is missing")?;
                let tag = given.trim().strip_prefix("sha256=").and_then(|tag| hex::decode(tag).ok());
                self.verify_any(body, tag)
            }
            SignatureKind::Stripe => {
                let given = header("stripe-signature").ok_or("the header Stripe-Signature is missing")?;
                let parts: Vec<_> = given.split(',').filter_map(|part| part.trim().split_once('=')).collect();
                let time = parts.iter().find(|(name, _)| *name == "t").map(|(_, time)| *time);
                let time = time.ok_or("the header Stripe-Signature has no timestamp")?;
                let signed = [time.as_bytes(), b".", body].concat();
                let tags = parts.iter().filter(|(name, _)| *name == "v1").filter_map(|(_, tag)| hex::decode(tag).ok());

                self.verify_any(&signed, tags)?;
                check_age(time, now)
            }
            SignatureKind::Slack => {
                let given = header("x-slack-signature").ok_or("the header X-Slack-Signature is missing")?;
                let time =
                    header("x-slack-request-timestamp").ok_or("the header X-Slack-Request-Timestamp is missing")?;
                let tag = given.strip_prefix("v0=").and_then(|tag| hex::decode(tag).ok());

                self.verify_any(&[b"v0:", time.as_bytes(), b":", body].concat(), tag)?;
                check_age(time, now)
            }
            SignatureKind::Shopify => {
                let given = header("x-shopify-hmac-sha256").ok_or("the header X-Shopify-Hmac-Sha256 is missing")?;
                self.verify_any(body, STANDARD.decode(given).ok())
            }
            SignatureKind::StandardWebhooks => {
                let given = header(standard_webhooks::SIGNATURE).ok_or("the header Webhook-Signature is missing")?;
                let id = header(standard_webhooks::ID).ok_or("the header Webhook-Id is missing")?;
                let time = header(standard_webhooks::TIMESTAMP).ok_or("the header Webhook-Timestamp is missing")?;

                self.verify_any(&standard_webhooks::content(id, time, body), standard_webhooks::tags(given))?;
                check_age(time, now)
            }
            SignatureKind::Bearer => {
                let given = headers.get(AUTHORIZATION).map(|value| value.as_bytes()).unwrap_or_default();
                let token = given.strip_prefix(b"Bearer ").ok_or("the header Authorization has no bearer token")?;
                // Sign both with the same key, so that the comparison takes constant time.
                let expected = ring::hmac::sign(&self.key, self.secret.reveal().as_bytes());
                let right = verify(&self.key, token, expected.as_ref()).is_ok();
                if right { Ok(()) } else { Err("the bearer token does not match the secret") }
            }
        }
    }
}

fn check_age(time: &str, now: i64) -> Result<(), &'static str> {
    let is_fresh = time.parse::<i64>().is_ok_and(|time| now.abs_diff(time) <= TOLERANCE.unsigned_abs());
    if is_fresh { Ok(()) } else { Err("the signature is older than five minutes") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(kind: SignatureKind, secret: &str, header: (&'static str, &str), body: &str, now: i64) -> bool {
        let headers = [(header.0.parse().unwrap(), header.1.parse().unwrap())].into_iter().collect();
        Signature::new(kind, secret.to_owned().into()).unwrap().check(&headers, body.as_bytes(), now).is_ok()
    }

    #[test]
    fn verifies_signatures_of_each_vendor() {
        // GitHub's own example.
        let (secret, body) = ("It's a Secret to Everybody", "Hello, World!");
        let right = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
        let github =
            |secret, given, body| check(SignatureKind::Github, secret, ("x-hub-signature-256", given), body, 0);
        assert!(github(secret, right, body));
        assert!(
            !github("another", right, body) && !github(secret, right, "Hello") && !github(secret, "sha256=7", body)
        );
        let key = Key::new(HMAC_SHA256, b"whsec");
        let tag = ring::hmac::sign(&key, b"1000.{}");
        let tag = hex::encode(tag.as_ref());
        let stripe = |given: &str, now| check(SignatureKind::Stripe, "whsec", ("stripe-signature", given), "{}", now);
        assert!(stripe(&format!("t=1000,v1=00,v1={tag},v0=x"), 1299));
        assert!(!stripe(&format!("t=1000,v1={tag}"), 1301) && !stripe(&format!("t=1001,v1={tag}"), 1001));
        let bearer = |given| check(SignatureKind::Bearer, "abc", ("authorization", given), "", 0);
        assert!(bearer("Bearer abc") && !bearer("Bearer abcd") && !bearer("abc") && !bearer("Bearer "));
    }
}
