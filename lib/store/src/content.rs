//! The request for an object's bytes, on which downloads and ranged reads are built for every backend.

use crate::{
    error::Result,
    runtime::{Observer, Progress, Runtime, Watch},
};
use bytes::Bytes;
use futures_util::{StreamExt, stream::BoxStream};
use reqwest::header::HeaderMap;
use std::pin::pin;

/// Consecutive connections that may end without a new byte.
pub(crate) const MAX_RESUMES: u32 = 5;

/// A backend's way to request the bytes of an object.
pub trait ContentSource: Send + Sync {
    /// Sends the request with retries, and returns once the response has begun. `None` means that the object ends
    /// before the range begins.
    fn fetch(&self, observer: &dyn Observer, request: &ContentRequest<'_>) -> Result<Option<Content>>;

    /// What drives the response's connection.
    fn runtime(&self) -> &Runtime;

    /// Names the store in messages.
    fn peer(&self) -> &str;
}

/// Which bytes are requested.
#[derive(Clone, Copy, Debug)]
pub struct ContentRequest<'a> {
    /// The object's key.
    pub key: &'a str,
    /// The listed version that the object must still have; empty for any version.
    pub version: &'a str,
    /// Position of the first byte.
    pub start: u64,
    /// Position after the last byte; `None` for the object's end.
    pub end: Option<u64>,
}

impl ContentRequest<'_> {
    /// The value of the `Range` header; `None` for the whole object.
    pub fn range_header(&self) -> Option<String> {
        match (self.start, self.end) {
            (0, None) => None,
            (start, None) => Some(format!("bytes={start}-")),
            (start, Some(end)) => Some(format!("bytes={start}-{}", end - 1)),
        }
    }
}

/// The body of a response. An error is the reason why the connection broke, for messages.
pub type Chunks = BoxStream<'static, Result<Bytes, String>>;

/// A successful response, whose body is still arriving.
pub struct Content {
    /// The HTTP status.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Chunks,
}

/// Which bytes of the object a response has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extent {
    /// Position of its next byte.
    pub next: u64,
    /// The object has at least this many bytes, so a response that ends earlier is incomplete.
    pub min_length: u64,
}

/// Waits for the next bytes of a response.
pub(crate) fn next_chunk(
    source: &dyn ContentSource,
    watch: &Watch<'_>,
    body: &mut Chunks,
) -> Result<Option<Result<Bytes, String>>> {
    source.runtime().block_on(source.peer(), watch, &Progress::default(), pin!(body.next()))
}

pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

pub(crate) fn is_encoded(headers: &HeaderMap) -> bool {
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
