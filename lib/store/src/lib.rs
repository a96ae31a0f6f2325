//! The blocking interface to cloud object stores (docs/adr/0011-aws-sdk.md).
//!
//! Sinks, sources, Iceberg, tiered storage and checkpoints use a bucket only through [`Store`], and branch only on
//! [`ErrorKind`]. The backends in `levada-s3` and `levada-clouds` implement the trait. They send their requests with
//! [`Retries`] and [`Runtime`], and read through [`ContentSource`], so that all retry, resume, cancel and report stalls alike.

mod access;
mod content;
mod download;
mod error;
mod http;
mod instance_metadata;
mod interface;
mod objects;
mod read;
mod retries;
mod runtime;
mod trust;

pub use access::{Access, try_deleting};
pub use content::{Chunks, Content, ContentRequest, ContentSource};
pub use download::ResumingDownload;
pub use error::{CredentialFault, Error, ErrorKind, Outage, Permission, Result};
pub use http::{Proxy, counted_body, http_client, root_cause, through_proxy};
pub use instance_metadata::{allows_instance_metadata, use_instance_metadata};
pub use interface::{Capabilities, Download, Store, Upload};
pub use objects::{Listed, Listing, NextPage, ObjectInfo, OpenUpload, WriteOptions, check_key};
pub use read::read_range;
pub use retries::Retries;
pub use runtime::{Cleanup, Observer, Progress, Runtime, Watch};
pub use trust::TrustStoreFile;
