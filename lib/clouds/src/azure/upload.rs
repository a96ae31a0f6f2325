//! Writes blobs, with one request or in blocks.
//!
//! All blocks of a blob must have ids of one length, including those that another program has left there. OpenDAL's ids
//! have a fixed length, so the requests are built here.

use super::container::{API_VERSION, Container, metadata_headers};
use crate::backend::{Call, Rejection, query};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, Method, Request,
    header::{CONTENT_LENGTH, IF_MATCH, IF_NONE_MATCH},
};
use levada_store::{Error, ErrorKind, Observer, Permission, Result, Upload, WriteOptions};
use opendal_core::{Buffer, raw::percent_encode_path};
use ring::rand::{SecureRandom, SystemRandom};
use std::{ops::RangeInclusive, sync::Arc};

/// The length of a block's id, unless the blob has other blocks.
const ID_BYTES: usize = 16;
/// Azure allows no longer ids, and shorter ones could be those of another writer.
const USABLE_ID_BYTES: RangeInclusive<usize> = 4..=64;
/// No blob has this ETag.
const UNKNOWN_ETAG: &str = "\"0x0\"";

pub(super) struct BlockUpload {
    container: Arc<Container>,
    key: String,
    /// The headers of the request that makes the blob visible.
    properties: HeaderMap,
    id_bytes: usize,
    /// The ids of the blocks so far, in Base64.
    blocks: Vec<String>,
}

impl BlockUpload {
    pub(super) fn new(
        container: Arc<Container>,
        key: &str,
        metadata: &[(&str, String)],
        options: &WriteOptions,
    ) -> Result<Self> {
        let properties = metadata_headers(key, metadata, options)?;
        Ok(Self { container, key: key.to_owned(), properties, id_bytes: ID_BYTES, blocks: Vec::new() })
    }

    /// Writes the whole blob with one request.
    pub(super) fn put(mut self, observer: &dyn Observer, body: &Bytes, only_new: bool) -> Result<()> {
        self.properties.insert("x-ms-blob-type", HeaderValue::from_static("BlockBlob"));
        self.commit(observer, &[], body, only_new)
    }

    /// Writes with a condition that can't hold. Azure checks the permission first.
    pub(super) fn try_writing(mut self, observer: &dyn Observer) -> Result<()> {
        self.properties.insert(IF_MATCH, HeaderValue::from_static(UNKNOWN_ETAG));
        match self.put(observer, &Bytes::new(), false) {
            Err(error) if matches!(error.kind(), ErrorKind::Exists | ErrorKind::NotFound) => Ok(()),
            other => other,
        }
    }

    fn commit(&self, observer: &dyn Observer, parameters: &[(&str, &str)], body: &Bytes, only_new: bool) -> Result<()> {
        let mut headers = self.properties.clone();
        if only_new {
            headers.insert(IF_NONE_MATCH, HeaderValue::from_static("*"));
        }

        let call = self.container.write_call(format!("writing {}", self.key), headers);
        self.send(observer, &call, &Method::PUT, parameters, body).map(drop).map_err(|error| error.of_write(only_new))
    }

    fn put_block(&mut self, observer: &dyn Observer, body: &Bytes) -> Result<()> {
        let id = self.new_id()?;
        let call = self.container.write_call(format!("writing a part of {}", self.key), HeaderMap::new());

        // An immutable blob rejects the completion too, and only then can the caller decide to keep it.
        if let Err(error) = self.send(observer, &call, &Method::PUT, &[("comp", "block"), ("blockid", &id)], body)
            && error.kind() != ErrorKind::Immutable
        {
            return Err(error);
        }

        self.blocks.push(id);
        Ok(())
    }

    /// Ids are random, so that no writer commits the blocks of another.
    fn new_id(&self) -> Result<String> {
        let mut bytes = vec![0; self.id_bytes];
        loop {
            let filled = SystemRandom::new().fill(&mut bytes);
            filled.map_err(|_| Error::new(ErrorKind::Unsupported, "the system provides no random numbers"))?;

            let id = BASE64_STANDARD.encode(&bytes);
            if !self.blocks.contains(&id) {
                return Ok(id);
            }
        }
    }

    /// The length of the ids of the blob's present blocks, if this upload can use it.
    fn present_id_bytes(&self, observer: &dyn Observer) -> Result<Option<usize>> {
        // The response can be as long as a listing.
        let call = Call::new(format!("listing the blocks of {}", self.key), Permission::List);
        let parameters = [("comp", "blocklist"), ("blocklisttype", "all")];
        let list = match self.send(observer, &call, &Method::GET, &parameters, &Bytes::new()) {
            Err(error) if error.is_rejection() => return Ok(None),
            other => other?,
        };

        let list = String::from_utf8_lossy(&list);
        let id = list.rsplit_once("<Name>").and_then(|(_, rest)| BASE64_STANDARD.decode(rest.split_once('<')?.0).ok());
        Ok(id.map(|id| id.len()).filter(|length| USABLE_ID_BYTES.contains(length)))
    }

    fn send(
        &self,
        observer: &dyn Observer,
        call: &Call,
        method: &Method,
        parameters: &[(&str, &str)],
        body: &Bytes,
    ) -> Result<Bytes> {
        let Container { client, endpoint, name, .. } = &*self.container;
        let url = format!("{endpoint}/{name}/{}?{}", percent_encode_path(&self.key), query(parameters));

        let channel = client.channel();
        let response = client.run(observer, &channel, call, async || {
            let request = Request::builder().method(method).uri(url.trim_end_matches('?'));
            let request = request.header("x-ms-version", API_VERSION).header(CONTENT_LENGTH, body.len());
            channel.send(request.body(Buffer::from(body.clone()))).await
        })?;
        Ok(response.body().to_bytes())
    }
}

impl Upload for BlockUpload {
    fn send_part(&mut self, observer: &dyn Observer, body: &Bytes) -> Result<()> {
        // Azure rejects an empty block.
        if body.is_empty() {
            return Ok(());
        }

        let rejection = match self.put_block(observer, body) {
            Err(error) if self.blocks.is_empty() && Rejection::status_of(&error) == Some(400) => error,
            other => return other,
        };

        self.id_bytes = self.present_id_bytes(observer)?.ok_or(rejection)?;
        self.put_block(observer, body)
    }

    fn complete(&self, observer: &dyn Observer, only_new: bool) -> Result<()> {
        let blocks: String = self.blocks.iter().flat_map(|id| ["<Latest>", id, "</Latest>"]).collect();
        let list = format!(r#"<?xml version="1.0" encoding="utf-8"?><BlockList>{blocks}</BlockList>"#);
        self.commit(observer, &[("comp", "blocklist")], &list.into(), only_new)
    }

    /// Azure has no request for this. It discards uncommitted blocks after a week.
    fn abort(&self, _: &dyn Observer) -> Result<()> {
        Ok(())
    }
}
