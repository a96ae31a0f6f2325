//! The settings of a bucket, which every route reads from its own keys.

use crate::{AssumeRole, CredentialSource, Encryption, Endpoint, Proxy, TrustStoreFile};
use levada_store::Retries;
use std::time::Duration;

/// The settings of an [`S3Store`](crate::S3Store).
#[derive(Clone, Debug)]
pub struct Options {
    /// Where the bucket is.
    pub endpoint: Endpoint,
    /// Where credentials come from.
    pub credentials: CredentialSource,
    /// When requests are sent again.
    pub retries: Retries,
    /// Longest time without progress of a request.
    pub timeout: Duration,
    /// A role to assume with the credentials.
    pub role: Option<AssumeRole>,
    /// Address of a token service other than the region's.
    pub sts_endpoint: Option<String>,
    /// A proxy for requests to the store.
    pub proxy: Option<Proxy>,
    /// Further certificates to trust, for the store and its token services.
    pub trust_store: Option<TrustStoreFile>,
    /// How objects are encrypted.
    pub encryption: Encryption,
    /// The name of the canned ACL of new objects.
    pub acl: Option<String>,
    /// Whether `Content-MD5` is sent even if the bucket does not require it.
    pub sends_digest: bool,
}

impl Options {
    /// The required settings, and none of the optional ones.
    pub fn new(endpoint: Endpoint, credentials: CredentialSource, retries: Retries, timeout: Duration) -> Self {
        Self {
            endpoint,
            credentials,
            retries,
            timeout,
            role: None,
            sts_endpoint: None,
            proxy: None,
            trust_store: None,
            encryption: Encryption::default(),
            acl: None,
            sends_digest: false,
        }
    }
}
