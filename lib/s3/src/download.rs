//! Reads an object from a position to its end, and resumes where a connection broke.

use crate::{
    client::{Client, Request, Response},
    encryption::with_customer_key,
    error::{Details, root_cause},
    exchange::Expect,
};
use aws_sdk_s3::primitives::ByteStream;
use bytes::{Buf, Bytes};
use levada_store::{Download, Error, ErrorKind, Listed, Observer, Permission, Progress, Result, Watch};
use reqwest::header::HeaderMap;
use std::{pin::pin, sync::Arc};

/// Consecutive connections that may end without a new byte.
pub(crate) const MAX_RESUMES: u32 = 5;

/// An object that is being read.
pub(crate) struct ResumingDownload {
    client: Arc<Client>,
    observer: Arc<dyn Observer + Send + Sync>,
    object: Listed,
    /// Bytes before the next one that [`Download::read`] returns.
    position: u64,
    /// Received bytes from `position` on.
    chunk: Bytes,
    body: Option<(ByteStream, Extent)>,
    /// The ETag of the first response, in case the store ignores `If-Match`.
    etag: Option<String>,
    decompressed: bool,
    resumes: u32,
    finished: bool,
}

/// Which bytes of the object a response has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extent {
    /// Position of its next byte.
    pub next: u64,
    /// The object has at least this many bytes, so a response that ends earlier is incomplete.
    pub min_length: u64,
}

impl ResumingDownload {
    /// Opens `object` at `position`.
    pub(crate) fn open(
        client: Arc<Client>,
        observer: Arc<dyn Observer + Send + Sync>,
        object: Listed,
        position: u64,
    ) -> Result<Self> {
        let mut download = Self {
            client,
            observer,
            object,
            position,
            chunk: Bytes::new(),
            body: None,
            etag: None,
            decompressed: false,
            resumes: 0,
            finished: false,
        };
        download.body = Some(download.connect()?);
        Ok(download)
    }

    fn receive(&mut self) -> Result<()> {
        let (mut stream, mut extent) = self.body.take().map_or_else(|| self.connect(), Ok)?;
        let watch = Watch::new(&*self.observer);
        let received =
            self.client.runtime.block_on(&self.client.store, &watch, &Progress::default(), pin!(stream.next()));
        let cause = match received? {
            Some(Ok(mut chunk)) => {
                watch.resumed();
                let known = self.position.saturating_sub(extent.next).min(chunk.len() as u64);
                extent.next += chunk.len() as u64;
                chunk.advance(known as usize);
                if !chunk.is_empty() {
                    self.resumes = 0;
                }
                (self.chunk, self.body) = (chunk, Some((stream, extent)));
                return Ok(());
            }
            None if extent.next >= extent.min_length.max(self.position) => {
                watch.resumed();
                self.finished = true;
                return Ok(());
            }
            None => format!("the response ends after {} bytes", extent.next),
            Some(Err(cause)) => root_cause(&cause),
        };
        watch.resumed();
        self.resumes += 1;
        if self.resumes > MAX_RESUMES {
            return Err(Error::invalid_response(&self.operation(), cause));
        }
        Ok(())
    }

    fn connect(&mut self) -> Result<(ByteStream, Extent)> {
        // Start the range at the last byte already read, so that the range is satisfiable even at the end of the
        // object.
        let start = self.position.saturating_sub(1);
        let response = match self.get(start) {
            // A range refers to the stored bytes. For an encoded object, those may differ from the bytes that the store
            // sends for the whole object.
            Ok(response) if response.status == 206 && is_encoded(&response.headers) => self.get(0),
            Err(error) if error.status() == Some(416) => self.get(0),
            other => other,
        };
        let Response { output, status, headers } = response?;
        let extent = extent(status, &headers, self.object.size).filter(|extent| extent.next <= self.position);
        let invalid = || Error::invalid_response(&self.operation(), "the response is not the requested content");
        let extent = extent.ok_or_else(invalid)?;
        if let Some(etag) = header(&headers, "etag")
            && self.etag.get_or_insert_with(|| etag.to_owned()) != etag
        {
            return Err(Error::new(ErrorKind::Changed, format!("{} failed: the object has changed", self.operation())));
        }
        self.decompressed = is_encoded(&headers) && header(&headers, "content-encoding") != Some("gzip");
        Ok((output, extent))
    }

    fn get(&self, start: u64) -> Result<Response<ByteStream>> {
        let Self { client, object, .. } = self;
        let operation = self.operation();
        let request = Request::new(&operation, Some(&object.key), Permission::Read, Expect::Stream);
        let Response { output, status, headers } = client.send(&*self.observer, &request, |sdk, attach| {
            let get = with_customer_key!(sdk.get_object(), client);
            let get =
                get.bucket(&client.bucket).key(&object.key).set_range((start > 0).then(|| format!("bytes={start}-")));
            let get = get.set_if_match((!object.version.is_empty()).then(|| object.version.clone()));
            get.customize().interceptor(attach).send()
        })?;
        Ok(Response { output: output.body, status, headers })
    }

    fn operation(&self) -> String {
        format!("reading {}", self.object.key)
    }
}

impl Download for ResumingDownload {
    fn read(&mut self, out: &mut [u8]) -> Result<usize> {
        while self.chunk.is_empty() && !self.finished {
            self.receive()?;
        }

        let length = self.chunk.len().min(out.len());
        self.chunk.copy_to_slice(&mut out[..length]);
        self.position += length as u64;
        Ok(length)
    }

    fn is_decompressed(&self) -> bool {
        self.decompressed
    }
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn is_encoded(headers: &HeaderMap) -> bool {
    ["content-encoding", "x-goog-stored-content-encoding"].iter().any(|name| header(headers, name) == Some("gzip"))
}

/// What a response to a GET holds; `None` if it is not an object's content.
pub(crate) fn extent(status: u16, headers: &HeaderMap, listed_size: Option<u64>) -> Option<Extent> {
    if status == 206 {
        let (range, total) = header(headers, "content-range")?.strip_prefix("bytes ")?.split_once('/')?;
        let next = range.split_once('-')?.0.parse().ok()?;
        return Some(Extent { next, min_length: total.parse().ok().or(listed_size)? });
    }
    let length = header(headers, "content-length").and_then(|length| length.parse::<u64>().ok());
    let is_page = header(headers, "content-type").is_some_and(|kind| kind.starts_with("text/html"))
        && !headers.contains_key("etag")
        && !is_encoded(headers)
        && length != listed_size;
    // A chunked body marks its own end. A body that ends when the connection closes can only be checked against the
    // listed size.
    let unframed = listed_size.filter(|_| !headers.contains_key("transfer-encoding"));
    (status == 200 && !is_page).then(|| Extent { next: 0, min_length: length.or(unframed).unwrap_or(0) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_response_says_which_bytes_it_has() {
        let of = |status, name: &'static str, value: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(name, value.parse().unwrap());
            extent(status, &headers, Some(50)).map(|extent| (extent.next, extent.min_length))
        };
        assert_eq!(of(200, "content-length", "900"), Some((0, 900)));
        assert_eq!(of(200, "transfer-encoding", "chunked"), Some((0, 0)));
        assert_eq!(of(200, "connection", "close"), Some((0, 50)));
        assert_eq!(of(206, "content-range", "bytes 10-19/70"), Some((10, 70)));
        assert_eq!(of(206, "content-length", "10"), None);
        assert_eq!(of(204, "content-length", "0"), None);
        assert_eq!(of(200, "content-type", "text/html"), None);
    }
}
