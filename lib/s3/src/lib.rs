//! The backend of [`levada_store::Store`] for S3 and compatible stores, over the AWS SDK (docs/adr/0011-aws-sdk.md).
//!
//! The SDK resolves endpoints and credentials, signs requests and parses responses. [`S3Store`] turns the errors of S3 and of
//! compatible stores into typed ones, and checks that a response is complete and comes from an object store.
//!
//! Both need the feature `sdk`. The settings exist in every build, so that Iceberg can be built without the SDK.
//!
//! No secret appears in an error or a log (invariant 12). The instance metadata service is contacted only on request.

#[cfg(feature = "sdk")]
mod client;
#[cfg(feature = "sdk")]
mod content;
mod credential_source;
#[cfg(feature = "sdk")]
mod credentials;
mod encryption;
mod endpoint;
#[cfg(feature = "sdk")]
mod error;
#[cfg(feature = "sdk")]
mod exchange;
#[cfg(feature = "sdk")]
mod listing;
#[cfg(feature = "sdk")]
mod multipart;
#[cfg(not(feature = "sdk"))]
mod no_signer;
#[cfg(feature = "sdk")]
mod objects;
mod options;
mod permission;
mod region;
#[cfg(feature = "sdk")]
mod signer;
#[cfg(feature = "sdk")]
mod store;
#[cfg(feature = "sdk")]
mod tls;
#[cfg(feature = "sdk")]
mod transport;

pub use credential_source::{AssumeRole, CredentialSource, IssueKeys, SessionKeys};
pub use encryption::{CustomerKey, Encryption};
pub use endpoint::{Endpoint, check_general_purpose, check_url};
pub use levada_store::{Proxy, TrustStoreFile, use_instance_metadata};
#[cfg(not(feature = "sdk"))]
pub use no_signer::RequestSigner;
pub use options::Options;
pub use permission::permission_name;
pub use region::Region;
#[cfg(feature = "sdk")]
pub use signer::{Presigned, RequestSigner};
#[cfg(feature = "sdk")]
pub use store::S3Store;
