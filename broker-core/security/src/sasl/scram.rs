//! The server side of a SCRAM exchange (RFC 5802), without I/O.
//!
//! An unknown user gets a salt like any other and fails only at the proof, so that clients cannot enumerate users.

use std::num::NonZeroU32;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use levada_client::scram::{ScramCredential, ScramMechanism, attribute};

/// The iteration count for unknown users: the default of Kafka's and Levada's tools.
pub(super) const USUAL_ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).expect("not zero");

/// One SCRAM exchange: the client's first message, then its proof.
#[derive(Default)]
pub(super) struct ScramExchange {
    proof_awaited: Option<Awaited>,
}

struct Awaited {
    user: String,
    /// The accepted credentials, which share a salt. Empty for an unknown user.
    credentials: Vec<ScramCredential>,
    /// Base64 of the first message's header, which the last one repeats.
    channel: String,
    client_nonce: String,
    /// The client's nonce followed by the server's.
    nonce: String,
    /// The first messages of the client and the server, which begin the `AuthMessage`.
    auth_message: String,
}

/// The result of evaluating a token.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The server's first message, with the salt, nonce and iteration count.
    Challenge(Vec<u8>),
    /// The client knows the password.
    Proven { user: String, response: Vec<u8> },
}

/// Why authentication failed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Failure {
    pub user: Option<String>,
    pub reason: &'static str,
}

impl From<&'static str> for Failure {
    fn from(reason: &'static str) -> Self {
        Self { user: None, reason }
    }
}

impl ScramExchange {
    /// Evaluates a token. `nonce` holds fresh random bytes, and `salt_key` derives the salts of unknown users.
    pub(super) fn step(
        &mut self,
        mechanism: ScramMechanism,
        token: &[u8],
        nonce: &[u8],
        salt_key: &[u8],
        find: impl FnOnce(&str) -> Vec<ScramCredential>,
    ) -> Result<Progress, Failure> {
        let text = std::str::from_utf8(token).map_err(|_| "the SCRAM message is not UTF-8")?;
        match self.proof_awaited.take() {
            Some(awaited) => awaited.check(text),
            None => self.first(mechanism, text, nonce, salt_key, find),
        }
    }

    fn first(
        &mut self,
        mechanism: ScramMechanism,
        text: &str,
        nonce: &[u8],
        salt_key: &[u8],
        find: impl FnOnce(&str) -> Vec<ScramCredential>,
    ) -> Result<Progress, Failure> {
        let odd = "the first SCRAM message cannot be read";
        let rest = text.strip_prefix("n,").ok_or("the client wants channel binding, or sent no SCRAM message")?;
        let (authorization, bare) = rest.split_once(',').ok_or(odd)?;
        let mut fields = bare.split(',');
        let user = attribute(fields.next(), 'n').and_then(unescape).filter(|user| !user.is_empty()).ok_or(odd)?;
        let client_nonce = attribute(fields.next(), 'r').filter(|nonce| !nonce.is_empty()).ok_or(odd)?;
        if !authorization.is_empty() && attribute(Some(authorization), 'a').and_then(unescape).as_ref() != Some(&user) {
            return Err(Failure {
                user: Some(user),
                reason: "the client requests the authorization id of another user",
            });
        }
        let credentials = find(&user);
        let (salt, iterations) = match credentials.first() {
            Some(credential) => (credential.salt.clone(), credential.iterations),
            None => {
                let mut salt = mechanism.sign(salt_key, user.as_bytes());
                salt.truncate(18);
                (salt, USUAL_ITERATIONS)
            }
        };
        let client_nonce = client_nonce.to_owned();
        let nonce = format!("{client_nonce}{}", BASE64_STANDARD.encode(nonce));
        let response = format!("r={nonce},s={},i={iterations}", BASE64_STANDARD.encode(salt));
        let channel = BASE64_STANDARD.encode(format!("n,{authorization},"));
        let auth_message = format!("{bare},{response}");
        self.proof_awaited = Some(Awaited { user, credentials, channel, client_nonce, nonce, auth_message });
        Ok(Progress::Challenge(response.into_bytes()))
    }
}

impl Awaited {
    fn check(self, text: &str) -> Result<Progress, Failure> {
        let Self { user, credentials, channel, client_nonce, nonce, auth_message } = self;
        // librdkafka before 2.8 prepends the client's nonce a second time.
        let is_ours = |given: &str| given == nonce || given.strip_prefix(&*client_nonce) == Some(&*nonce);
        let checked = || {
            let odd = "the last SCRAM message cannot be read";
            let (without_proof, proof) = text.rsplit_once(",p=").ok_or(odd)?;
            let proof = BASE64_STANDARD.decode(proof).map_err(|_| odd)?;
            let mut fields = without_proof.split(',');
            if attribute(fields.next(), 'c') != Some(&*channel) || !attribute(fields.next(), 'r').is_some_and(is_ours) {
                return Err("the last SCRAM message belongs to another authentication exchange");
            }
            if credentials.is_empty() {
                return Err("there is no such user with this mechanism");
            }
            let auth_message = format!("{auth_message},{without_proof}");
            let proven = credentials.iter().find(|credential| credential.proves(&auth_message, &proof));
            let credential = proven.ok_or("wrong password")?;
            Ok(format!("v={}", BASE64_STANDARD.encode(credential.server_signature(&auth_message))).into_bytes())
        };
        match checked() {
            Ok(response) => Ok(Progress::Proven { user, response }),
            Err(reason) => Err(Failure { user: Some(user), reason }),
        }
    }
}

/// Decodes a user name. RFC 5802 escapes `,` as `=2C` and `=` as `=3D`.
fn unescape(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut plain = parts.next()?.to_owned();
    for part in parts {
        if let Some(rest) = part.strip_prefix("2C") {
            plain.push(',');
            plain.push_str(rest);
        } else {
            plain.push('=');
            plain.push_str(part.strip_prefix("3D")?);
        }
    }
    Some(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SALT_KEY: &[u8] = b"key";

    fn pencil(user: &str) -> Vec<ScramCredential> {
        let salt = BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        (user == "user")
            .then(|| ScramCredential::of_password(ScramMechanism::Sha256, "pencil", &salt, USUAL_ITERATIONS))
            .into_iter()
            .collect()
    }

    fn step(exchange: &mut ScramExchange, token: &str) -> Result<Progress, Failure> {
        exchange.step(ScramMechanism::Sha256, token.as_bytes(), b"nonce", SALT_KEY, pencil)
    }

    fn first(exchange: &mut ScramExchange, token: &str) -> String {
        match step(exchange, token) {
            Ok(Progress::Challenge(response)) => String::from_utf8(response).unwrap(),
            other => panic!("{other:?}"),
        }
    }

    /// Numbers of RFC 7677, section 3.
    #[test]
    fn accepts_the_rfc_example_and_rejects_a_changed_proof() {
        let auth_message = "n=user,r=rOprNGfwEbeRWgbNEkqO,\
                    r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let awaited = || Awaited {
            user: "user".to_owned(),
            credentials: pencil("user"),
            channel: "biws".to_owned(),
            client_nonce: "rOprNGfwEbeRWgbNEkqO".to_owned(),
            nonce: "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0".to_owned(),
            auth_message: auth_message.to_owned(),
        };
        let proof = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                     p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        let response = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=".to_vec();
        assert_eq!(awaited().check(proof), Ok(Progress::Proven { user: "user".to_owned(), response }));
        let failure = |reason| Err(Failure { user: Some("user".to_owned()), reason });
        assert_eq!(awaited().check(&proof.replace("p=dH", "p=eH")), failure("wrong password"));
        let other = awaited().check(&proof.replace("biws", "eSws"));
        assert_eq!(other, failure("the last SCRAM message belongs to another authentication exchange"));
    }

    #[test]
    fn an_unknown_user_gets_a_steady_salt_and_fails_only_at_the_proof() {
        let mut exchange = ScramExchange::default();
        let response = first(&mut exchange, "n,,n=nobody,r=abc,tokenauth=false");
        assert_eq!(response, first(&mut ScramExchange::default(), "n,a=nobody,n=nobody,r=abc"));
        assert!(response.starts_with("r=abcbm9uY2U=,s=") && response.ends_with(",i=4096"), "{response}");
        let failure = step(&mut exchange, "c=biws,r=abcbm9uY2U=,p=AAAA").unwrap_err();
        assert_eq!(
            (failure.user.as_deref(), failure.reason),
            (Some("nobody"), "there is no such user with this mechanism")
        );
    }

    #[test]
    fn the_last_message_has_the_whole_nonce_and_may_have_the_clients_twice() {
        for (nonce, reason) in [
            ("abcbm9uY2U=", "wrong password"),
            ("abcabcbm9uY2U=", "wrong password"),
            ("bm9uY2U=", "the last SCRAM message belongs to another authentication exchange"),
            ("xyzabcbm9uY2U=", "the last SCRAM message belongs to another authentication exchange"),
        ] {
            let mut exchange = ScramExchange::default();
            first(&mut exchange, "n,,n=user,r=abc");
            assert_eq!(step(&mut exchange, &format!("c=biws,r={nonce},p=AAAA")).unwrap_err().reason, reason, "{nonce}");
        }
    }

    #[test]
    fn unreadable_messages_and_claims_of_another_name_fail() {
        for bad in [
            "",
            "n",
            "n,,",
            "y,,n=a,r=b",
            "p=tls-unique,,n=a,r=b",
            "n,,n=,r=b",
            "n,,n=a",
            "n,,n=a=b,r=c",
            "n,a=b,n=a,r=c",
        ] {
            assert!(step(&mut ScramExchange::default(), bad).is_err(), "{bad}");
        }
        assert_eq!(unescape("a=2Cb=3Dc").as_deref(), Some("a,b=c"));
    }
}
