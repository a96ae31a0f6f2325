//! Implements [`Store`] for a bucket on GCS.

use super::{
    bucket::Bucket,
    upload::{ResumableUpload, cancelled, writer},
};
use crate::{
    GcsOptions,
    backend::{Client, Position, check_untagged, query},
};
use bytes::Bytes;
use http::{
    Request,
    header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION},
};
use levada_store::{
    Capabilities, Download, Error, ErrorKind, Listed, Listing, NextPage, ObjectInfo, Observer, Result,
    ResumingDownload, Runtime, Store, Upload, WriteOptions, read_range,
};
use opendal_core::{Buffer, options, raw::oio::Write};
use serde_json::json;
use std::{ops::Range, sync::Arc};

const PAGE_KEYS: u32 = 1000;

#[derive(Debug)]
pub(crate) struct GcsStore(Arc<Bucket>);

impl GcsStore {
    pub(crate) fn new(runtime: Arc<Runtime>, options: GcsOptions) -> Result<Self> {
        Bucket::new(runtime, options).map(|bucket| Self(Arc::new(bucket)))
    }
}

impl Store for GcsStore {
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
        let bucket = &self.0;
        let service = bucket.service_for(options.storage_class.as_deref())?;
        let write = options::WriteOptions {
            if_not_exists: options.only_new,
            content_encoding: bucket.encoding_of(body),
            ..write_options(key, metadata, options)?
        };

        let channel = bucket.client.channel();
        let mut call = bucket.write_call(format!("writing {key}"), crc32c::crc32c(body));
        call.restarts_upload = true;

        let written = bucket.client.run(observer, &channel, &call, async || {
            let mut writer = writer(&service, &channel, key, write.clone())?;
            writer.write(body.clone().into()).await?;
            writer.close().await.map(drop)
        });
        written.map_err(|error| error.of_write(options.only_new))
    }

    fn begin_upload(
        &self,
        observer: &dyn Observer,
        key: &str,
        metadata: &[(&str, String)],
        options: &WriteOptions,
    ) -> Result<Box<dyn Upload>> {
        let service = self.0.service_for(options.storage_class.as_deref())?;
        let write = write_options(key, metadata, options)?;
        Ok(Box::new(ResumableUpload::begin(Arc::clone(&self.0), observer, key, service, write)?))
    }

    /// Opens an upload session and cancels it. OpenDAL would open one only for a first chunk.
    fn try_writing(&self, observer: &dyn Observer, key: &str, options: &WriteOptions) -> Result<()> {
        let Bucket { client, name, endpoint, .. } = &*self.0;
        let query = query(&[("uploadType", "resumable"), ("name", key), ("ifGenerationMatch", "0")]);
        let url = format!("{endpoint}/upload/storage/v1/b/{name}/o?{query}");
        let object = options.storage_class.as_ref().map_or_else(|| json!({}), |class| json!({"storageClass": class}));

        let channel = client.channel();
        let call = self.0.write_call(format!("writing {key}"), 0);
        let response = client.run(observer, &channel, &call, async || {
            channel
                .send(Request::post(&url).header(CONTENT_TYPE, "application/json").body(object.to_string().into()))
                .await
        })?;

        let session = response.headers().get(LOCATION);
        let session = session.ok_or_else(|| Error::invalid_response(&call.operation, "the response has no session"))?;
        cancelled(client.run(observer, &channel, &call, async || {
            channel
                .send(Request::delete(session.as_bytes()).header(CONTENT_LENGTH, 0).body(Buffer::new()))
                .await
                .map(drop)
        }))
    }

    fn head(&self, observer: &dyn Observer, key: &str) -> Result<Option<ObjectInfo>> {
        let Some(object) = self.0.stat(observer, key)? else { return Ok(None) };

        let metadata = object.user_metadata().into_iter().flatten();
        let metadata = metadata.map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned())).collect();
        Ok(Some(ObjectInfo { size: object.content_length(), metadata }))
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
        self.0.list(observer, prefix, "", Position::of(page)?, PAGE_KEYS)
    }

    fn list_directory(&self, observer: &dyn Observer, prefix: &str, page: &NextPage) -> Result<Listing> {
        self.0.list(observer, prefix, "/", Position::of(page)?, PAGE_KEYS)
    }

    fn delete(&self, observer: &dyn Observer, key: &str) -> Result<()> {
        Client::check_key(key)?;
        match self.0.client.delete(observer, key).map_err(|error| self.0.what_is_missing(observer, key, error)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }
}

fn write_options(key: &str, metadata: &[(&str, String)], options: &WriteOptions) -> Result<options::WriteOptions> {
    Client::check_key(key)?;
    check_untagged(key, options)?;

    let metadata = metadata.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    Ok(options::WriteOptions { user_metadata: Some(metadata), ..Default::default() })
}
