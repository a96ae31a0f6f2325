//! Why a request cannot be built, or a response cannot be read.

use reqwest::{Url, header::HeaderName};
use std::str::FromStr;

/// The `url` crate's `ParseError`, which reqwest does not export.
type UrlError = <Url as FromStr>::Err;

/// The configuration and the position do not yield a valid request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("the URL is invalid: {0}")]
    Url(#[source] UrlError),
    #[error("the stored URL of the next page is invalid: {0}")]
    StoredUrl(#[source] UrlError),
    #[error("the value of header {0} contains characters that are not allowed in a header")]
    HeaderValue(HeaderName),
}

/// A body does not yield records or the next position. The caller's message names the body.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BodyError {
    #[error("its charset {0:?} is not known")]
    UnknownCharset(String),
    #[error("it is not valid text in {0}")]
    InvalidText(&'static str),
    #[error("it is not valid JSON: {0}")]
    InvalidJson(#[source] serde_json::Error),
    #[error("it is not valid JSON: {0}; see response.format")]
    WrongFormat(#[source] serde_json::Error),
    #[error("a record is not valid JSON: {0}")]
    InvalidRecord(#[source] serde_json::Error),
    #[error("a record has no value at the expected location")]
    MissingValue,
    #[error("a record has more than {0} values; point to the list of records, or keep values as text")]
    TooManyValues(usize),
    #[error("a record's timestamp {text:?} is neither milliseconds since 1970 nor ISO 8601{fix}")]
    InvalidTimestamp { text: String, fix: &'static str },
    #[error("the next page's URL is invalid: {0}")]
    NextUrl(#[source] UrlError),
    #[error(
        "the next page is on another host or port, {0}, and credentials are not sent there; use that address in url, \
         or set pagination.mode to page or offset"
    )]
    OtherHost(String),
    #[error("a time window of one second has more records than one page; set pagination.window.pages")]
    WindowTooFull,
}
