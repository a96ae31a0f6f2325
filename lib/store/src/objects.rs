//! What requests and responses say about objects.

use crate::error::{Error, ErrorKind, Result};
use std::collections::HashMap;

/// How one object is written.
#[derive(Clone, Debug, Default)]
pub struct WriteOptions {
    /// Storage class, such as `STANDARD_IA`.
    pub storage_class: Option<String>,
    /// Tags, as keys and values.
    pub tags: Vec<(String, String)>,
    /// Whether an existing object makes the write fail with [`ErrorKind::Exists`].
    pub only_new: bool,
}

/// What is known of an object without reading it.
#[derive(Clone, Debug)]
pub struct ObjectInfo {
    /// Size in bytes.
    pub size: u64,
    /// The metadata that was written with it, by names in lower case.
    pub metadata: HashMap<String, String>,
}

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Key.
    pub key: String,
    /// Stored size in bytes, if the store gives it. A download may be longer.
    pub size: Option<u64>,
    /// Changes with the content, and on Azure also with the metadata. It is the ETag, or on GCS the generation.
    /// It is empty if the store gives none.
    pub version: String,
    /// When the object was written, in milliseconds since the epoch.
    pub modified: i64,
}

/// Where a page of a listing begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NextPage {
    /// After this key; at the first object if it is empty.
    After(String),
    /// At the store's continuation token.
    Token(String),
}

/// A page of a listing.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// Objects in the order of their keys. On an Azure account with a hierarchical namespace, that order holds only
    /// within a directory. There may be none although more pages follow.
    pub objects: Vec<Listed>,
    /// The prefixes of deeper keys, each with its last slash. Only a directory's listing has any.
    pub directories: Vec<String>,
    /// The next page; `None` at the end.
    pub next: Option<NextPage>,
}

/// An upload that is neither completed nor aborted.
#[derive(Clone, Debug)]
pub struct OpenUpload {
    /// Key of its object.
    pub key: String,
    /// Its id.
    pub id: String,
    /// When it began, in milliseconds since the epoch.
    pub begun: i64,
}

/// Rejects a key with a dot segment. URL parsers, proxies and some stores resolve those, which would address another
/// object or another bucket.
pub fn check_key(key: &str) -> Result<()> {
    if key.is_empty() || key.split('/').any(|segment| matches!(segment, "." | "..")) {
        let message =
            format!("the object key {key:?} can't be addressed: it is empty, or has . or .. between its slashes");
        return Err(Error::new(ErrorKind::InvalidKey, message));
    }
    Ok(())
}
