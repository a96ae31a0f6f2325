//! A blocking client for S3 and compatible stores, over the AWS SDK (docs/adr/0011-aws-sdk.md).
//!
//! The SDK resolves endpoints and credentials, signs requests and parses responses. [`Client`] adds what connectors need beyond
//! that: retries for the errors of other stores, timeouts that count only time without progress, and checks that a response is
//! complete and comes from an object store.
//!
//! No secret appears in an error or a log (invariant 12). The instance metadata service is contacted only on request.

mod client;
mod credentials;
mod download;
mod endpoint;
mod error;
mod exchange;
mod listing;
mod multipart;
mod objects;
mod read;
mod runtime;
mod signer;
mod tls;
mod transport;

pub use client::{Client, Options, Retries};
pub use credentials::{AssumeRole, CredentialSource, IssueKeys, SessionKeys, use_instance_metadata};
pub use download::Download;
pub use endpoint::{Endpoint, check_url};
pub use error::{Error, Result};
pub use listing::{Listed, Listing, NextPage};
pub use multipart::{OpenUpload, UploadedPart};
pub use objects::{CustomerKey, ObjectInfo, WriteOptions};
pub use runtime::Observer;
pub use signer::RequestSigner;
pub use transport::Proxy;
