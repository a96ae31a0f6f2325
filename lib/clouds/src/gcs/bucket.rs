//! A bucket's settings, and its requests for single objects.

use super::dialect::GcsDialect;
use crate::{
    GcsCredentials, GcsOptions,
    backend::{Call, Client, Position, base_url, build_service, query},
    check_gcs_json,
};
use base64::{Engine, prelude::BASE64_STANDARD};
use http::{
    HeaderValue, Method,
    header::{ACCEPT_ENCODING, CONTENT_RANGE},
    request::Parts,
};
use levada_store::{Content, ContentRequest, ContentSource, Error, ErrorKind, Observer, Permission, Result, Runtime};
use opendal_core::{Metadata, options, raw::Servicer};
use opendal_service_gcs::Gcs;
use std::{
    env,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

const DEFAULT_ENDPOINT: &str = "https://storage.googleapis.com";
const GZIP_MAGIC: &[u8] = b"\x1f\x8b";

#[derive(Debug)]
pub(super) struct Bucket {
    pub client: Client,
    pub name: String,
    /// It has no trailing slash.
    pub endpoint: String,
    content_encoding: Option<String>,
    kms_key: Option<String>,
    /// Whether the bucket is known to exist.
    is_confirmed: AtomicBool,
}

impl Bucket {
    pub(super) fn new(runtime: Arc<Runtime>, options: GcsOptions) -> Result<Self> {
        let GcsOptions { bucket: name, endpoint, credentials, content_encoding, kms_key, network } = options;
        if let GcsCredentials::Json(json) = &credentials {
            check_gcs_json(json)?;
        }

        // Some of Google's clients expect the API's path in the endpoint.
        let endpoint = base_url(endpoint.as_deref().unwrap_or(DEFAULT_ENDPOINT), &name)?;
        let endpoint = endpoint.trim_end_matches("/storage/v1").to_owned();

        let service = service(&endpoint, &name, "")?;
        let client = Client::new(runtime, service, &endpoint, GcsDialect(credentials), network)?;
        Ok(Self { client, name, endpoint, content_encoding, kms_key, is_confirmed: AtomicBool::new(false) })
    }

    /// OpenDAL sets the storage class for a whole service.
    pub(super) fn service_for(&self, storage_class: Option<&str>) -> Result<Servicer> {
        match storage_class {
            Some(class) => service(&self.endpoint, &self.name, class),
            None => Ok(Arc::clone(&self.client.service)),
        }
    }

    /// The `Content-Encoding` of an object that begins with `start`.
    pub(super) fn encoding_of(&self, start: &[u8]) -> Option<String> {
        let fits = |encoding: &String| !encoding.eq_ignore_ascii_case("gzip") || start.starts_with(GZIP_MAGIC);
        self.content_encoding.clone().filter(fits)
    }

    /// A call that writes. If it sends the last chunk of an upload, GCS compares the object with `crc32c`.
    pub(super) fn write_call(&self, operation: String, crc32c: u32) -> Call {
        let encryption = query(&[("kmsKeyName", self.kms_key.as_deref().unwrap_or_default())]);
        let hash = HeaderValue::try_from(format!("crc32c={}", BASE64_STANDARD.encode(crc32c.to_be_bytes()))).ok();

        Call::new(operation, Permission::Write).amended(move |request| {
            if request.method == Method::POST
                && !encryption.is_empty()
                && let Ok(uri) = format!("{}&{encryption}", request.uri).parse()
            {
                request.uri = uri;
            }
            if let Some(hash) = hash.clone().filter(|_| has_total_size(request)) {
                request.headers.insert("x-goog-hash", hash);
            }
        })
    }

    /// What is known of an object; `None` if it does not exist.
    pub(super) fn stat(&self, observer: &dyn Observer, key: &str) -> Result<Option<Metadata>> {
        Client::check_key(key)?;
        match self.client.stat(observer, key).map_err(|error| self.what_is_missing(observer, key, error)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            other => other.map(Some),
        }
    }

    /// GCS has one error code for a missing object and a missing bucket, so a listing distinguishes them.
    pub(super) fn what_is_missing(&self, observer: &dyn Observer, key: &str, error: Error) -> Error {
        let is_ambiguous = match error.kind() {
            ErrorKind::NotFound => !self.is_confirmed.load(Ordering::Relaxed),
            kind => kind == ErrorKind::NoResource,
        };
        if !is_ambiguous {
            return error;
        }

        let is_missing = match self.list(observer, key, "", Position { after: "", marker: "" }, 1) {
            Ok(listing) => listing.objects.iter().all(|object| object.key != key),
            // Only a bucket that exists has permissions.
            Err(denial) if denial.kind() == ErrorKind::Denied(Permission::List) => false,
            Err(other) => return other,
        };
        self.is_confirmed.store(true, Ordering::Relaxed);
        if is_missing { Error::new(ErrorKind::NotFound, error) } else { error }
    }
}

impl ContentSource for Bucket {
    fn fetch(&self, observer: &dyn Observer, wanted: &ContentRequest<'_>) -> Result<Option<Content>> {
        let ContentRequest { key, version, end, .. } = *wanted;
        Client::check_key(key)?;

        let mut call = Call::new(format!("reading {key}"), Permission::Read);
        if end.is_some() {
            // GCS ignores the range if it has to decompress the object.
            call =
                call.amended(|request| drop(request.headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"))));
        }
        let if_version_match = (!version.is_empty()).then(|| version.to_owned());
        let conditions = options::ReaderOptions { if_version_match, ..Default::default() };
        let content = self.client.fetch(observer, call, wanted, conditions);
        let content = content.map_err(|error| self.what_is_missing(observer, key, error))?;

        // An emulator ignores the condition.
        let generation = content.as_ref().and_then(|content| content.headers.get("x-goog-generation"));
        if !version.is_empty() && generation.is_some_and(|generation| generation != version) {
            return Err(Error::new(ErrorKind::Changed, format!("reading {key} failed: the object has changed")));
        }
        Ok(content)
    }

    fn runtime(&self) -> &Runtime {
        self.client.runtime()
    }

    fn peer(&self) -> &str {
        self.client.peer()
    }
}

fn service(endpoint: &str, bucket: &str, storage_class: &str) -> Result<Servicer> {
    // OpenDAL copies the environment, and would panic.
    if let Some((name, _)) = env::vars_os().find(|(name, value)| name.to_str().and(value.to_str()).is_none()) {
        let name = name.display();
        return Err(Error::config(format!("the environment variable {name} is not valid UTF-8; unset it to use GCS")));
    }

    let builder = Gcs::default().endpoint(endpoint).bucket(bucket).default_storage_class(storage_class);
    build_service(builder.skip_signature().disable_config_load().disable_vm_metadata())
}

/// Whether `request` can end an upload. Earlier chunks have `*` for the size.
fn has_total_size(request: &Parts) -> bool {
    request.headers.get(CONTENT_RANGE).is_some_and(|range| !range.as_bytes().ends_with(b"/*"))
}
