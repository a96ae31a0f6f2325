//! Tokens for authentication by OAUTHBEARER (RFC 7628, KIP-255). The client's owner supplies their source.

use crate::BoxFuture;
use std::fmt::{self, Write as _};

/// Supplies the token for each authentication. It is called often, so it should cache a token while that is valid.
pub trait TokenSource: fmt::Debug + Send + Sync {
    /// A token that is valid now.
    fn token(&self) -> BoxFuture<'_, Result<Token, TokenError>>;
}

/// What the client sends to authenticate.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// The token itself.
    pub value: String,
    /// Names and values that the broker gets with the token (KIP-342).
    pub extensions: Vec<(String, String)>,
}

/// Why there is no token. The messages hold no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The issuer rejected the client, so a retry would fail too.
    #[error("{0}")]
    Refused(String),
    /// The issuer is unavailable. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
}

/// The token stays out of logs.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token").finish_non_exhaustive()
    }
}

impl Token {
    /// The client's first message of an exchange.
    pub(super) fn first_message(&self) -> String {
        let mut message = format!("n,,\x01auth=Bearer {}\x01", self.value);
        for (name, value) in &self.extensions {
            // Writing to a String cannot fail.
            let _ = write!(message, "{name}={value}\x01");
        }
        message + "\x01"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_message_has_the_token_and_its_extensions() {
        let token = Token { value: "hush".to_owned(), extensions: vec![("pool".to_owned(), "p1".to_owned())] };
        assert_eq!(token.first_message(), "n,,\x01auth=Bearer hush\x01pool=p1\x01\x01");
        assert!(!format!("{token:?}").contains("hush"));
    }
}
