//! `ETag` and `If-Match` (RFC 9110, section 13.1.1), with which a client avoids undoing another's change.

use crate::error::RestError;
use axum::{
    Json,
    extract::FromRequestParts,
    http::{HeaderName, header, request::Parts},
};
use levada_connect::herder::Precondition;
use levada_pipelines::Versioned;

pub(crate) type TagHeaders = [(HeaderName, String); 2];
pub(crate) type Tagged<T> = (TagHeaders, Json<T>);

/// The headers of a response that shows the configuration with this revision.
pub(crate) fn headers(revision: &str) -> TagHeaders {
    // The tag does not cover the tasks and states in a response, so no cache may validate with it.
    [(header::ETAG, quoted(revision)), (header::CACHE_CONTROL, "no-store".to_owned())]
}

pub(crate) fn tagged<T>(read: Versioned<T>) -> Tagged<T> {
    (headers(&read.revision), Json(read.value))
}

pub(crate) fn quoted(revision: &str) -> String {
    format!("\"{revision}\"")
}

/// The request's `If-Match` headers.
pub(crate) struct IfMatch(pub(crate) Precondition);

impl<S: Send + Sync> FromRequestParts<S> for IfMatch {
    type Rejection = RestError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, RestError> {
        let values = parts.headers.get_all(header::IF_MATCH);
        let lines: Vec<_> = values.iter().map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
        if lines.is_empty() {
            return Ok(Self(Precondition::Unconditional));
        }

        let malformed = "If-Match must be * or the ETag of an earlier response, with its double quotes";
        parse(&lines.join(",")).map(Self).ok_or_else(|| RestError::bad_request(malformed))
    }
}

fn parse(list: &str) -> Option<Precondition> {
    let mut rest = list.trim();
    if rest == "*" {
        return Some(Precondition::Exists);
    }

    let mut revisions = Vec::new();
    loop {
        // A proxy that compresses a response marks its tag as weak. The tag still names the same revision.
        let tag = rest.strip_prefix("W/").unwrap_or(rest);
        let (revision, after) = tag.strip_prefix('"')?.split_once('"')?;
        revisions.push(revision.to_owned());

        rest = after.trim_start_matches([',', ' ', '\t']);
        if rest.is_empty() {
            return Some(Precondition::OneOf(revisions));
        }
    }
}
