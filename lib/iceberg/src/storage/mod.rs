//! A table's files, in object storage or in local directories.
//!
//! A location is a literal string and is never percent-decoded: `s3://bucket/key` (also `s3a` and `s3n`), `gs://bucket/key`,
//! `abfss://container@host/key` (also `abfs`, `wasbs` and `wasb`), `file:/path` or `/path`.
//! Files are written once and never changed. All calls block.

mod access;
mod azure_settings;
mod buckets;
mod error;
mod gcs_settings;
mod interface;
mod local;
mod location;
mod network;
mod objects;
mod properties;
mod recent;
mod router;
mod s3_settings;
mod vended;

pub(crate) use access::OwnAccess;
pub(crate) use buckets::{Buckets, MISSING_CREDENTIALS};
pub use error::StorageError;
pub(crate) use interface::{Conditions, Directories};
pub use interface::{Storage, Upload};
pub use levada_store::Observer;
pub use local::{LocalAccess, LocalStorage};
pub(crate) use location::Location;
pub(crate) use network::proxy_url;
pub(crate) use properties::{Properties, PropertyReader};
pub(crate) use router::Router;
pub(crate) use s3_settings::{AWS_PROXY, S3Settings, assume_role, credential_source, region, session_keys};
pub(crate) use vended::{Grant, Grants};
