//! A table's files, on S3 or in local directories.
//!
//! A location is a literal string and is never percent-decoded: `s3://bucket/key` (also `s3a` and `s3n`), `file:/path` or `/path`.
//! Files are written once and never changed. All calls block.

mod buckets;
mod error;
mod interface;
mod local;
mod location;
mod objects;
mod properties;
mod recent;
mod router;
mod s3_settings;
mod vended;

pub(crate) use buckets::{Buckets, MISSING_CREDENTIALS};
pub use error::StorageError;
pub(crate) use interface::Directories;
pub use interface::{Storage, Upload};
pub use levada_store::Observer;
pub use local::{LocalAccess, LocalStorage};
pub(crate) use location::Location;
pub(crate) use properties::{Properties, PropertyReader};
pub(crate) use router::Router;
pub(crate) use s3_settings::{
    AWS_PROXY, OwnAccess, S3Settings, assume_role, credential_source, proxy_url, region, session_keys,
};
pub(crate) use vended::{Grant, Grants};
