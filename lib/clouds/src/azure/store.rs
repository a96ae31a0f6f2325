//! Implements [`Store`] for a container on Azure.

use super::{
    container::{Container, check_name},
    upload::BlockUpload,
};
use crate::{AzureOptions, backend::Position};
use bytes::Bytes;
use levada_store::{
    Capabilities, Download, ErrorKind, Listed, Listing, NextPage, ObjectInfo, Observer, Result, ResumingDownload,
    Runtime, Store, Upload, WriteOptions, read_range,
};
use std::{ops::Range, sync::Arc};

#[derive(Debug)]
pub(crate) struct AzureStore(Arc<Container>);

impl AzureStore {
    pub(crate) fn new(runtime: Arc<Runtime>, options: AzureOptions) -> Result<Self> {
        Container::new(runtime, options).map(|container| Self(Arc::new(container)))
    }
}

impl Store for AzureStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities { honours_conditions: true, allows_unequal_parts: true }
    }

    fn put(
        &self,
        observer: &dyn Observer,
        key: &str,
        body: &Bytes,
        metadata: &[(&str, String)],
        options: &WriteOptions,
    ) -> Result<()> {
        BlockUpload::new(Arc::clone(&self.0), key, metadata, options)?.put(observer, body, options.only_new)
    }

    fn begin_upload(
        &self,
        _: &dyn Observer,
        key: &str,
        metadata: &[(&str, String)],
        options: &WriteOptions,
    ) -> Result<Box<dyn Upload>> {
        Ok(Box::new(BlockUpload::new(Arc::clone(&self.0), key, metadata, options)?))
    }

    fn try_writing(&self, observer: &dyn Observer, key: &str, options: &WriteOptions) -> Result<()> {
        BlockUpload::new(Arc::clone(&self.0), key, &[], options)?.try_writing(observer)
    }

    fn head(&self, observer: &dyn Observer, key: &str) -> Result<Option<ObjectInfo>> {
        check_name(key)?;
        let blob = match self.0.client.stat(observer, key) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            other => other?,
        };

        let metadata = blob.user_metadata().into_iter().flatten();
        let metadata = metadata.map(|(name, value)| (name.replace('_', "-"), value.to_owned())).collect();
        Ok(Some(ObjectInfo { size: blob.content_length(), metadata }))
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
        self.0.list(observer, prefix, "", Position::of(page)?)
    }

    fn list_directory(&self, observer: &dyn Observer, prefix: &str, page: &NextPage) -> Result<Listing> {
        self.0.list(observer, prefix, "/", Position::of(page)?)
    }

    fn delete(&self, observer: &dyn Observer, key: &str) -> Result<()> {
        check_name(key)?;
        match self.0.client.delete(observer, key) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }
}
