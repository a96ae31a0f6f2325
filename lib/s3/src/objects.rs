//! Writes, tags, inspects and deletes whole objects.

use crate::{
    Client, Error, Observer, Result,
    client::{Request, Response},
    exchange::Expect,
};
use aws_sdk_s3::types::{Tag, Tagging};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use levada_connector_api::config::Secret;
use md5::{Digest, Md5};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::{collections::HashMap, sync::atomic::Ordering};

/// How objects are written.
#[derive(Clone, Debug, Default)]
pub struct WriteOptions {
    /// Encryption by the store, such as `AES256` or `aws:kms`.
    pub encryption: Option<String>,
    /// The id of the KMS key.
    pub kms_key: Option<String>,
    /// Encryption with a key of the customer's.
    pub customer_key: Option<CustomerKey>,
    /// The name of a canned ACL.
    pub acl: Option<String>,
    /// Storage class, such as `STANDARD_IA`.
    pub storage_class: Option<String>,
    /// Tags, as keys and values.
    pub tags: Vec<(String, String)>,
    /// Whether an existing object makes the write fail (`If-None-Match`).
    pub only_new: bool,
    /// Whether `Content-MD5` is sent even if the bucket does not require it.
    pub digest: bool,
}

impl WriteOptions {
    /// The tags as the value of `x-amz-tagging`.
    pub(crate) fn tagging(&self) -> Option<String> {
        const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
        let pair = |(key, value): &(String, String)| {
            format!("{}={}", utf8_percent_encode(key, RESERVED), utf8_percent_encode(value, RESERVED))
        };
        (!self.tags.is_empty()).then(|| self.tags.iter().map(pair).collect::<Vec<_>>().join("&"))
    }

    pub(crate) fn if_none_match(&self) -> Option<String> {
        self.only_new.then(|| "*".to_owned())
    }
}

/// A key with which the store encrypts objects, and which it does not keep (SSE-C).
#[derive(Clone, Debug)]
pub struct CustomerKey {
    pub(crate) key: Secret,
    pub(crate) digest: String,
}

impl CustomerKey {
    /// From 32 bytes in base64; `None` for anything else.
    pub fn parse(base64: &str) -> Option<Self> {
        let bytes = BASE64_STANDARD.decode(base64).ok().filter(|bytes| bytes.len() == 32)?;
        Some(Self { key: base64.to_owned().into(), digest: md5_base64(&bytes) })
    }
}

/// Sets an optional [`CustomerKey`] on a request builder. The SDK's builders share no trait.
macro_rules! with_customer_key {
    ($builder:expr, $key:expr) => {
        match $key {
            Some(key) => $builder
                .sse_customer_algorithm("AES256")
                .sse_customer_key(key.key.reveal())
                .sse_customer_key_md5(&key.digest),
            None => $builder,
        }
    };
}
pub(crate) use with_customer_key;

/// Sets the [`WriteOptions`] and the metadata of a new object on a request builder.
macro_rules! with_object_options {
    ($builder:expr, $options:expr, $metadata:expr) => {
        $crate::objects::with_customer_key!($builder, &$options.customer_key)
            .set_server_side_encryption($options.encryption.as_deref().map(Into::into))
            .set_ssekms_key_id($options.kms_key.clone())
            .set_acl($options.acl.as_deref().map(Into::into))
            .set_storage_class($options.storage_class.as_deref().map(Into::into))
            .set_tagging($options.tagging())
            .set_metadata(Some($metadata.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect()))
    };
}
pub(crate) use with_object_options;

fn md5_base64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(Md5::digest(bytes))
}

/// What is known of an object without reading it.
#[derive(Clone, Debug)]
pub struct ObjectInfo {
    /// Size in bytes.
    pub size: u64,
    /// The metadata that was written with it, by names in lower case.
    pub metadata: HashMap<String, String>,
}

impl Client {
    /// Writes an object with one request.
    pub fn put(
        &self,
        observer: &dyn Observer,
        key: &str,
        body: &Bytes,
        metadata: &[(&str, String)],
        options: &WriteOptions,
    ) -> Result<()> {
        let operation = format!("writing {key}");
        let written = self.write_body(&operation, key, body, options, |request, digest| {
            self.send(observer, request, |attach| {
                let put = with_object_options!(self.sdk.put_object(), options, metadata);
                let put = put.bucket(&self.bucket).key(key).set_if_none_match(options.if_none_match());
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
        options: &WriteOptions,
        send: impl Fn(&Request<'_>, Option<String>) -> Result<Response<T>>,
    ) -> Result<String> {
        let hash = hex::encode(ring::digest::digest(&ring::digest::SHA256, body));
        let request = Request { payload_hash: Some(&hash), ..Request::new(operation, Some(key), Expect::ETag) };
        let with_digest = options.digest || self.digest_required.load(Ordering::Relaxed);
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
    pub fn tag(&self, observer: &dyn Observer, key: &str, tags: &[(String, String)]) -> Result<()> {
        let operation = format!("tagging {key}");
        let tags = tags.iter().map(|(key, value)| Tag::builder().key(key).value(value).build());
        let tagging =
            tags.collect::<Result<_, _>>().and_then(|tags| Tagging::builder().set_tag_set(Some(tags)).build());
        let tagging = tagging.map_err(|cause| Error::Config(format!("{operation} failed: {cause}")))?;
        let tagged = self.send(observer, &Request::new(&operation, Some(key), Expect::Status), |attach| {
            let put = self.sdk.put_object_tagging().bucket(&self.bucket).key(key).tagging(tagging.clone());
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
    pub fn delete(&self, observer: &dyn Observer, key: &str) -> Result<()> {
        let operation = format!("deleting {key}");
        let response = self.send(observer, &Request::new(&operation, Some(key), Expect::Status), |attach| {
            self.sdk.delete_object().bucket(&self.bucket).key(key).customize().interceptor(attach).send()
        });
        match response {
            Err(error) if error.code() != "NoSuchKey" => Err(error),
            _ => Ok(()),
        }
    }

    /// What is known of an object; `None` if it does not exist.
    pub fn head(
        &self,
        observer: &dyn Observer,
        key: &str,
        customer_key: Option<&CustomerKey>,
    ) -> Result<Option<ObjectInfo>> {
        let operation = format!("inspecting {key}");
        let request = Request { is_head: true, ..Request::new(&operation, Some(key), Expect::Status) };
        let response = self.send(observer, &request, |attach| {
            let head = with_customer_key!(self.sdk.head_object(), customer_key);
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
