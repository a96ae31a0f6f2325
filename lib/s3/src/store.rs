//! Implements [`Store`] with the client's requests.

use crate::{Options, client::Client, listing::Scope, multipart::MultipartUpload};
use bytes::Bytes;
use levada_store::{
    Capabilities, Download, Listed, Listing, NextPage, ObjectInfo, Observer, OpenUpload, Result, ResumingDownload,
    Runtime, Store, Upload, WriteOptions, read_range,
};
use std::{ops::Range, sync::Arc};

/// A bucket on S3 or a compatible store. Clones share their connections and credentials.
#[derive(Clone, Debug)]
pub struct S3Store(Arc<Client>);

impl S3Store {
    /// Creates a store. It sends nothing before its first request.
    pub fn new(options: Options) -> Result<Self> {
        Client::new(options).map(|client| Self(Arc::new(client)))
    }

    /// Creates a store that uses the thread and the timeout of `runtime`.
    pub fn on(runtime: Arc<Runtime>, options: Options) -> Result<Self> {
        Client::on(runtime, options).map(|client| Self(Arc::new(client)))
    }
}

impl Store for S3Store {
    fn capabilities(&self) -> Capabilities {
        Capabilities { honours_conditions: self.0.is_aws, allows_unequal_parts: self.0.is_aws }
    }

    fn put(
        &self,
        observer: &dyn Observer,
        key: &str,
        body: &Bytes,
        metadata: &[(&str, String)],
        options: &WriteOptions,
    ) -> Result<()> {
        self.0.put(observer, key, body, metadata, options)
    }

    fn begin_upload(
        &self,
        observer: &dyn Observer,
        key: &str,
        metadata: &[(&str, String)],
        options: &WriteOptions,
    ) -> Result<Box<dyn Upload>> {
        Ok(Box::new(MultipartUpload::begin(Arc::clone(&self.0), observer, key, metadata, options)?))
    }

    fn head(&self, observer: &dyn Observer, key: &str) -> Result<Option<ObjectInfo>> {
        self.0.head(observer, key)
    }

    fn read(&self, observer: &dyn Observer, key: &str, range: Range<u64>) -> Result<Bytes> {
        read_range(&*self.0, observer, key, range)
    }

    fn download(
        &self,
        observer: Arc<dyn Observer + Send + Sync>,
        object: &Listed,
        position: u64,
    ) -> Result<Box<dyn Download>> {
        Ok(Box::new(ResumingDownload::open(self.0.clone(), observer, object.clone(), position)?))
    }

    fn list(&self, observer: &dyn Observer, prefix: &str, page: &NextPage) -> Result<Listing> {
        self.0.list(observer, prefix, Scope::Recursive, page)
    }

    fn list_directory(&self, observer: &dyn Observer, prefix: &str, page: &NextPage) -> Result<Listing> {
        self.0.list(observer, prefix, Scope::Directory, page)
    }

    fn delete(&self, observer: &dyn Observer, key: &str) -> Result<()> {
        self.0.delete(observer, key)
    }

    fn tag(&self, observer: &dyn Observer, key: &str, tags: &[(String, String)]) -> Result<()> {
        self.0.tag(observer, key, tags)
    }

    fn open_uploads(&self, observer: &dyn Observer, prefix: &str) -> Result<Vec<OpenUpload>> {
        self.0.open_uploads(observer, prefix)
    }

    fn abort_upload(&self, observer: &dyn Observer, upload: &OpenUpload) -> Result<()> {
        self.0.abort_upload(observer, &upload.key, &upload.id)
    }
}
