//! The backend of [`levada_store::Store`] for S3 and compatible stores, over the AWS SDK (docs/adr/0011-aws-sdk.md).
//!
//! The SDK resolves endpoints and credentials, signs requests and parses responses. [`S3Store`] turns the errors of S3 and of
//! compatible stores into typed ones, and checks that a response is complete and comes from an object store.
//!
//! No secret appears in an error or a log (invariant 12). The instance metadata service is contacted only on request.

mod client;
mod content;
mod credentials;
mod encryption;
mod endpoint;
mod error;
mod exchange;
mod listing;
mod multipart;
mod objects;
mod options;
mod region;
mod signer;
mod store;
mod tls;
mod transport;

pub use credentials::{AssumeRole, CredentialSource, IssueKeys, SessionKeys};
pub use encryption::{CustomerKey, Encryption};
pub use endpoint::{Endpoint, check_url};
pub use error::permission_name;
pub use levada_store::{Proxy, TrustStoreFile, use_instance_metadata};
pub use options::Options;
pub use region::Region;
pub use signer::{Presigned, RequestSigner};
pub use store::S3Store;
