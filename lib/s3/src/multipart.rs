//! Multipart uploads: objects that are written in parts, and invisible until they are completed.

use crate::{
    Client, Error, Observer, Result, WriteOptions,
    client::Request,
    exchange::Expect,
    listing::{epoch_millis, without_dot_segment},
    objects::{with_customer_key, with_object_options},
};
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart, MultipartUpload};
use bytes::Bytes;

/// A part that the store has confirmed.
#[derive(Clone, Debug)]
pub struct UploadedPart(CompletedPart);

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

impl Client {
    /// Begins an upload and returns its id.
    pub fn begin_upload(
        &self,
        observer: &dyn Observer,
        key: &str,
        metadata: &[(&str, String)],
        options: &WriteOptions,
    ) -> Result<String> {
        let operation = format!("beginning {key}");
        let request = Request::new(&operation, Some(key), Expect::Document("InitiateMultipartUploadResult"));
        let response = self.send(observer, &request, |attach| {
            let begin = with_object_options!(self.sdk.create_multipart_upload(), options, metadata);
            begin.bucket(&self.bucket).key(key).customize().interceptor(attach).send()
        })?;
        let id = response.output.upload_id().map(str::trim).filter(|id| !id.is_empty());
        id.map(str::to_owned).ok_or_else(|| Error::invalid_response(&operation, "the response has no upload id"))
    }

    /// Writes a part. Numbers begin at 1.
    pub fn upload_part(
        &self,
        observer: &dyn Observer,
        key: &str,
        id: &str,
        number: i32,
        body: &Bytes,
        options: &WriteOptions,
    ) -> Result<UploadedPart> {
        let operation = format!("writing part {number} of {key}");
        let written = self.write_body(&operation, key, body, options, |request, digest| {
            self.send(observer, request, |attach| {
                let part = with_customer_key!(self.sdk.upload_part(), &options.customer_key);
                let part = part.bucket(&self.bucket).key(key).upload_id(id).part_number(number);
                part.set_content_md5(digest.clone()).body(body.clone().into()).customize().interceptor(attach).send()
            })
        });
        match written {
            Ok(etag) => Ok(UploadedPart(CompletedPart::builder().part_number(number).e_tag(etag).build())),
            Err(error) if error.code() == "NoSuchUpload" => Err(Error::UploadLost(Box::new(error))),
            Err(error) => Err(error),
        }
    }

    /// Assembles an object from its parts. After [`Error::UploadLost`] the object may exist anyway, because the
    /// response to an earlier attempt may have been lost.
    pub fn complete_upload(
        &self,
        observer: &dyn Observer,
        key: &str,
        id: &str,
        parts: &[UploadedPart],
        options: &WriteOptions,
    ) -> Result<()> {
        let operation = format!("completing {key}");
        let request = Request::new(&operation, Some(key), Expect::Document("CompleteMultipartUploadResult"));
        let response = self.send(observer, &request, |attach| {
            let parts = parts.iter().map(|part| part.0.clone()).collect();
            let parts = CompletedMultipartUpload::builder().set_parts(Some(parts)).build();
            let complete = self.sdk.complete_multipart_upload().bucket(&self.bucket).key(key).upload_id(id);
            let complete = complete.multipart_upload(parts).set_if_none_match(options.if_none_match());
            complete.customize().interceptor(attach).send()
        });
        match response {
            Ok(response) if response.output.e_tag().is_some_and(|etag| !etag.is_empty()) => Ok(()),
            Ok(_) => Err(Error::invalid_response(&operation, "the response has no ETag")),
            Err(error) if ends_upload(&error) => Err(Error::UploadLost(Box::new(error))),
            Err(error) => Err(error),
        }
    }

    /// Aborts an upload, if it still exists.
    pub fn abort_upload(&self, observer: &dyn Observer, key: &str, id: &str) -> Result<()> {
        let operation = format!("aborting {key}");
        let response = self.send(observer, &Request::new(&operation, Some(key), Expect::Status), |attach| {
            let abort = self.sdk.abort_multipart_upload().bucket(&self.bucket).key(key).upload_id(id);
            abort.customize().interceptor(attach).send()
        });
        match response {
            Err(error) if error.status() != Some(404) => Err(error),
            _ => Ok(()),
        }
    }

    /// The first page of the open uploads under `prefix`.
    pub fn open_uploads(&self, observer: &dyn Observer, prefix: &str) -> Result<Vec<OpenUpload>> {
        let operation = format!("listing the uploads of {prefix}");
        let request = Request::new(&operation, None, Expect::Document("ListMultipartUploadsResult"));
        let response = self.send(observer, &request, |attach| {
            let list = self.sdk.list_multipart_uploads().bucket(&self.bucket).prefix(without_dot_segment(prefix));
            list.customize().interceptor(attach).send()
        })?;
        // Some stores omit the time. Such an upload may still be in use by another writer, so it never counts as old.
        let open = |upload: MultipartUpload| {
            let begun = epoch_millis(upload.initiated).unwrap_or(i64::MAX);
            Some(OpenUpload { key: upload.key?, id: upload.upload_id?, begun })
        };
        let uploads = response.output.uploads.into_iter().flatten().filter_map(open);
        Ok(uploads.filter(|upload| upload.key.starts_with(prefix)).collect())
    }
}

/// Whether completing the same upload again is futile, although a new upload may succeed.
fn ends_upload(error: &Error) -> bool {
    match error.code() {
        "NoSuchUpload" | "InvalidPart" | "InvalidPartOrder" | "ConditionalRequestConflict" => true,
        _ => error.status() == Some(200) && !error.is_transient() && !error.is_existing(),
    }
}
