//! Server-side encryption.

use base64::{Engine, prelude::BASE64_STANDARD};
use levada_connector_api::config::Secret;
use md5::{Digest, Md5};

/// How the store encrypts objects. By default, the bucket's settings decide.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Encryption {
    /// With keys that the store manages: `AES256`, `aws:kms` or `aws:kms:dsse`.
    pub algorithm: Option<String>,
    /// The id of the KMS key.
    pub kms_key: Option<String>,
    /// With a key of the customer's, which reads need too.
    pub customer_key: Option<CustomerKey>,
}

/// A key with which the store encrypts objects, and which it does not keep (SSE-C).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CustomerKey {
    pub(crate) key: Secret,
    pub(crate) digest: String,
}

impl CustomerKey {
    /// From 32 bytes in base64; `None` for anything else.
    pub fn parse(base64: &str) -> Option<Self> {
        let bytes = BASE64_STANDARD.decode(base64).ok().filter(|bytes| bytes.len() == 32)?;
        Some(Self { key: base64.to_owned().into(), digest: md5_base64(&bytes) })
    }
}

pub(crate) fn md5_base64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(Md5::digest(bytes))
}

/// Sets a client's optional [`CustomerKey`] on a request builder. The SDK's builders share no trait.
macro_rules! with_customer_key {
    ($builder:expr, $client:expr) => {
        match &$client.encryption.customer_key {
            Some(key) => $builder
                .sse_customer_algorithm("AES256")
                .sse_customer_key(key.key.reveal())
                .sse_customer_key_md5(&key.digest),
            None => $builder,
        }
    };
}
pub(crate) use with_customer_key;
