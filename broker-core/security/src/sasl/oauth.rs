//! OAUTHBEARER (RFC 7628). The client sends a signed token. If it is invalid, the client acknowledges an error message
//! before the exchange fails.

use super::jwks::Jwks;
use super::{Accepted, Denied, SaslStep};
use crate::Principal;

/// The error message for an invalid token.
const INVALID: &str = r#"{"status":"invalid_token"}"#;

/// One OAUTHBEARER exchange.
#[derive(Default)]
pub(super) struct OauthExchange {
    /// The reason to fail with, once the client has acknowledged the error.
    failed: Option<String>,
}

impl OauthExchange {
    /// Evaluates the client's next message.
    pub(super) async fn step(&mut self, jwks: &Jwks, message: &[u8]) -> SaslStep {
        let reason = match self.failed.take() {
            Some(reason) => return denied(reason),
            None => match parse(message) {
                Err(reason) => return denied(reason.to_owned()),
                Ok((authorization, token)) => match jwks.check(token).await {
                    Ok(claims) if authorization.is_none_or(|name| name == claims.subject) => {
                        let principal = Principal::user(&claims.subject);
                        return SaslStep::Done(Accepted {
                            principal,
                            response: Vec::new(),
                            lifetime: Some(claims.lifetime),
                        });
                    }
                    Ok(_) => "the client requests the authorization id of another user".to_owned(),
                    Err(reason) => reason,
                },
            },
        };
        self.failed = Some(reason);
        SaslStep::Continue(INVALID.as_bytes().to_vec())
    }
}

fn denied(reason: String) -> SaslStep {
    SaslStep::Denied(Denied { user: None, reason, message: INVALID.to_owned() })
}

/// Returns the authorization id and the token.
fn parse(message: &[u8]) -> Result<(Option<&str>, &str), &'static str> {
    let odd = "the OAUTHBEARER message cannot be read";
    let text = std::str::from_utf8(message).map_err(|_| odd)?;
    let (header, rest) = text.split_once('\u{1}').ok_or(odd)?;
    let authorization = header.strip_prefix("n,").and_then(|rest| rest.strip_suffix(',')).ok_or(odd)?;
    let authorization = match authorization {
        "" => None,
        name => Some(name.strip_prefix("a=").ok_or(odd)?),
    };
    let pairs = rest.strip_suffix("\u{1}\u{1}").ok_or(odd)?;
    let value = pairs.split('\u{1}').find_map(|pair| pair.strip_prefix("auth=")).ok_or("there is no token")?;
    let (scheme, token) = value.split_once(' ').ok_or(odd)?;
    if scheme.eq_ignore_ascii_case("bearer") { Ok((authorization, token.trim())) } else { Err(odd) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_read_with_and_without_extensions() {
        assert_eq!(parse(b"n,,\x01auth=Bearer abc\x01\x01"), Ok((None, "abc")));
        assert_eq!(parse(b"n,a=me,\x01traceId=1\x01auth=bearer abc\x01x=y\x01\x01"), Ok((Some("me"), "abc")));
        for bad in [&b""[..], b"n,,", b"n,,\x01\x01", b"n,,\x01auth=Basic abc\x01\x01", b"y,,\x01auth=Bearer a\x01\x01"]
        {
            assert!(parse(bad).is_err(), "{bad:?}");
        }
    }
}
