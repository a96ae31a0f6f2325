//! Multipart uploads: objects that are written in parts, and invisible until they are completed.

use crate::{
    client::{Client, Request},
    encryption::with_customer_key,
    error::Details,
    exchange::Expect,
    listing::{epoch_millis, without_dot_segment},
    objects::{if_none_match, with_object_options},
};
use aws_sdk_s3::types::{self, CompletedMultipartUpload, CompletedPart};
use bytes::Bytes;
use levada_store::{Error, ErrorKind, Observer, OpenUpload, Permission, Result, Upload, WriteOptions};
use std::sync::Arc;

/// An upload that this process has begun.
pub(crate) struct MultipartUpload {
    client: Arc<Client>,
    key: String,
    id: String,
    /// The parts that the store has confirmed.
    parts: Vec<CompletedPart>,
}

impl MultipartUpload {
    pub(crate) fn begin(
        client: Arc<Client>,
        observer: &dyn Observer,
        key: &str,
        metadata: &[(&str, String)],
        options: &WriteOptions,
    ) -> Result<Self> {
        let operation = format!("beginning {key}");
        let expect = Expect::Document("InitiateMultipartUploadResult");
        let request = Request::new(&operation, Some(key), Permission::Write, expect);
        let response = client.send(observer, &request, |sdk, attach| {
            let begin = with_object_options!(sdk.create_multipart_upload(), client, options, metadata);
            begin.bucket(&client.bucket).key(key).customize().interceptor(attach).send()
        })?;

        let id = response.output.upload_id().map(str::trim).filter(|id| !id.is_empty());
        let id = id.ok_or_else(|| Error::invalid_response(&operation, "the response has no upload id"))?;
        Ok(Self { client, key: key.to_owned(), id: id.to_owned(), parts: Vec::new() })
    }
}

impl Upload for MultipartUpload {
    fn send_part(&mut self, observer: &dyn Observer, body: &Bytes) -> Result<()> {
        let Self { client, key, id, parts } = &*self;
        let number = parts.len() as i32 + 1;
        let operation = format!("writing part {number} of {key}");
        let written = client.write_body(&operation, key, body, |request, digest| {
            client.send(observer, request, |sdk, attach| {
                let part = with_customer_key!(sdk.upload_part(), client);
                let part = part.bucket(&client.bucket).key(key).upload_id(id).part_number(number);
                part.set_content_md5(digest.clone()).body(body.clone().into()).customize().interceptor(attach).send()
            })
        });

        let etag =
            written.map_err(|error| if error.code() == "NoSuchUpload" { error.into_upload_lost() } else { error })?;
        self.parts.push(CompletedPart::builder().part_number(number).e_tag(etag).build());
        Ok(())
    }

    fn complete(&self, observer: &dyn Observer, only_new: bool) -> Result<()> {
        let Self { client, key, id, parts } = self;
        let operation = format!("completing {key}");
        let expect = Expect::Document("CompleteMultipartUploadResult");
        let request = Request::new(&operation, Some(key), Permission::Write, expect);
        let response = client.send(observer, &request, |sdk, attach| {
            let parts = CompletedMultipartUpload::builder().set_parts(Some(parts.clone())).build();
            let complete = sdk.complete_multipart_upload().bucket(&client.bucket).key(key).upload_id(id);
            let complete = complete.multipart_upload(parts).set_if_none_match(if_none_match(only_new));
            complete.customize().interceptor(attach).send()
        });

        match response {
            Ok(response) if response.output.e_tag().is_some_and(|etag| !etag.is_empty()) => Ok(()),
            Ok(_) => Err(Error::invalid_response(&operation, "the response has no ETag")),
            Err(error) if ends_upload(&error) => Err(error.into_upload_lost()),
            Err(error) => Err(error),
        }
    }

    fn abort(&self, observer: &dyn Observer) -> Result<()> {
        self.client.abort_upload(observer, &self.key, &self.id)
    }
}

impl Client {
    /// Aborts an upload, if it still exists.
    pub(crate) fn abort_upload(&self, observer: &dyn Observer, key: &str, id: &str) -> Result<()> {
        let operation = format!("aborting {key}");
        let request = Request::new(&operation, Some(key), Permission::AbortUpload, Expect::Status);
        let response = self.send(observer, &request, |sdk, attach| {
            let abort = sdk.abort_multipart_upload().bucket(&self.bucket).key(key).upload_id(id);
            abort.customize().interceptor(attach).send()
        });
        match response {
            Err(error) if error.status() != Some(404) => Err(error),
            _ => Ok(()),
        }
    }

    /// The first page of the open uploads under `prefix`.
    pub(crate) fn open_uploads(&self, observer: &dyn Observer, prefix: &str) -> Result<Vec<OpenUpload>> {
        let operation = format!("listing the uploads of {prefix}");
        let request =
            Request::new(&operation, None, Permission::ListUploads, Expect::Document("ListMultipartUploadsResult"));
        let response = self.send(observer, &request, |sdk, attach| {
            let list = sdk.list_multipart_uploads().bucket(&self.bucket).prefix(without_dot_segment(prefix));
            list.customize().interceptor(attach).send()
        })?;
        // Some stores omit the time. Such an upload may still be in use by another writer, so it never counts as old.
        let open = |upload: types::MultipartUpload| {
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
        _ => error.status() == Some(200) && !error.is_transient() && error.kind() != ErrorKind::Exists,
    }
}
