//! Writes, tags, inspects and deletes whole objects.

use crate::{
    client::{Client, Request, Response},
    encryption::{md5_base64, with_customer_key},
    error::Details,
    exchange::Expect,
};
use aws_sdk_s3::types::{Tag, Tagging};
use bytes::Bytes;
use levada_store::{Error, ObjectInfo, Observer, Permission, Result, WriteOptions};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::sync::atomic::Ordering;

/// The value of `x-amz-tagging`.
pub(crate) fn tagging(tags: &[(String, String)]) -> Option<String> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    let pair = |(key, value): &(String, String)| {
        format!("{}={}", utf8_percent_encode(key, RESERVED), utf8_percent_encode(value, RESERVED))
    };
    (!tags.is_empty()).then(|| tags.iter().map(pair).collect::<Vec<_>>().join("&"))
}

pub(crate) fn if_none_match(only_new: bool) -> Option<String> {
    only_new.then(|| "*".to_owned())
}

/// Sets a client's settings for new objects, and the [`WriteOptions`] and metadata of one, on a request builder.
macro_rules! with_object_options {
    ($builder:expr, $client:expr, $options:expr, $metadata:expr) => {
        $crate::encryption::with_customer_key!($builder, $client)
            .set_server_side_encryption($client.encryption.algorithm.as_deref().map(Into::into))
            .set_ssekms_key_id($client.encryption.kms_key.clone())
            .set_acl($client.acl.as_deref().map(Into::into))
            .set_storage_class($options.storage_class.as_deref().map(Into::into))
            .set_tagging($crate::objects::tagging(&$options.tags))
            .set_metadata(Some($metadata.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect()))
    };
}
pub(crate) use with_object_options;

impl Client {
    /// Writes an object with one request.
    pub(crate) fn put(
        &self,
        observer: &dyn Observer,
        key: &str,
        body: &Bytes,
        metadata: &[(&str, String)],
        options: &WriteOptions,
    ) -> Result<()> {
        let operation = format!("writing {key}");
        let written = self.write_body(&operation, key, body, |request, digest| {
            self.send(observer, request, |sdk, attach| {
                let put = with_object_options!(sdk.put_object(), self, options, metadata);
                let put = put.bucket(&self.bucket).key(key).set_if_none_match(if_none_match(options.only_new));
                put.set_content_md5(digest.clone()).body(body.clone().into()).customize().interceptor(attach).send()
            })
        });
        written.map(drop)
    }

    /// Calls `send` with a request for `body` and its optional MD5, and returns the ETag that confirms the write.
    pub(crate) fn write_body<T>(
        &self,
        operation: &str,
        key: &str,
        body: &[u8],
        send: impl Fn(&Request<'_>, Option<String>) -> Result<Response<T>>,
    ) -> Result<String> {
        let hash = hex::encode(ring::digest::digest(&ring::digest::SHA256, body));
        let request = Request {
            payload_hash: Some(&hash),
            ..Request::new(operation, Some(key), Permission::Write, Expect::ETag)
        };
        let with_digest = self.digest_required.load(Ordering::Relaxed);
        let response = match send(&request, with_digest.then(|| md5_base64(body))) {
            Err(error) if error.needs_digest() && !with_digest => {
                self.digest_required.store(true, Ordering::Relaxed);
                send(&request, Some(md5_base64(body)))
            }
            other => other,
        }?;
        let etag = response.headers.get("etag").and_then(|etag| etag.to_str().ok());
        etag.map(str::to_owned).ok_or_else(|| Error::invalid_response(operation, "the response has no ETag"))
    }

    /// Replaces the tags of an object.
    pub(crate) fn tag(&self, observer: &dyn Observer, key: &str, tags: &[(String, String)]) -> Result<()> {
        let operation = format!("tagging {key}");
        let tags = tags.iter().map(|(key, value)| Tag::builder().key(key).value(value).build());
        let tagging =
            tags.collect::<Result<_, _>>().and_then(|tags| Tagging::builder().set_tag_set(Some(tags)).build());
        let tagging = tagging.map_err(|cause| Error::config(format!("{operation} failed: {cause}")))?;
        let request = Request::new(&operation, Some(key), Permission::Tag, Expect::Status);
        let tagged = self.send(observer, &request, |sdk, attach| {
            let put = sdk.put_object_tagging().bucket(&self.bucket).key(key).tagging(tagging.clone());
            // This operation requires a checksum. Every store knows MD5, and not all know the SDK's CRC32.
            let put = put.customize().mutate_request(|request| {
                let digest = md5_base64(request.body().bytes().unwrap_or_default());
                let headers = request.headers_mut();
                headers.insert("content-md5", digest);
                headers.remove("x-amz-checksum-crc32");
                headers.remove("x-amz-sdk-checksum-algorithm");
            });
            put.interceptor(attach).send()
        });
        tagged.map(drop)
    }

    /// Deletes an object, if it exists.
    pub(crate) fn delete(&self, observer: &dyn Observer, key: &str) -> Result<()> {
        let operation = format!("deleting {key}");
        let request = Request::new(&operation, Some(key), Permission::Delete, Expect::Status);
        let response = self.send(observer, &request, |sdk, attach| {
            sdk.delete_object().bucket(&self.bucket).key(key).customize().interceptor(attach).send()
        });
        match response {
            Err(error) if error.code() != "NoSuchKey" => Err(error),
            _ => Ok(()),
        }
    }

    /// What is known of an object; `None` if it does not exist.
    pub(crate) fn head(&self, observer: &dyn Observer, key: &str) -> Result<Option<ObjectInfo>> {
        let operation = format!("inspecting {key}");
        let request =
            Request { is_head: true, ..Request::new(&operation, Some(key), Permission::Read, Expect::Status) };
        let response = self.send(observer, &request, |sdk, attach| {
            let head = with_customer_key!(sdk.head_object(), self);
            head.bucket(&self.bucket).key(key).customize().interceptor(attach).send()
        });
        match response {
            Ok(Response { output, .. }) => Ok(Some(ObjectInfo {
                size: output.content_length.unwrap_or_default() as u64,
                metadata: output.metadata.unwrap_or_default(),
            })),
            Err(error) if error.status() == Some(404) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
