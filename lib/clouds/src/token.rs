//! Tokens that a route obtains itself, such as those that an Iceberg catalog vends.

use levada_connector_api::config::Secret;
use levada_store::Result;
use std::{fmt::Debug, time::SystemTime};

/// An OAuth access token, or a shared access signature (SAS).
#[derive(Clone, Debug)]
pub struct Token {
    /// The token.
    pub value: Secret,
    /// When it expires.
    pub expiry: Option<SystemTime>,
}

/// A source of tokens. It is asked again when its token is about to expire, or the store rejects it.
pub trait IssueToken: Debug + Send + Sync {
    /// Returns the newest token. It may block.
    fn issue(&self) -> Result<Token>;
}

impl IssueToken for Token {
    fn issue(&self) -> Result<Token> {
        Ok(self.clone())
    }
}
