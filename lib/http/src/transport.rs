//! Reads a response up to a size limit, and describes why none arrived.

use super::HttpResponse;
use bytes::BytesMut;
use std::{error::Error, fmt};

/// The request got no complete response. The message continues a sentence whose subject is the server, and omits the URL,
/// which may contain a secret.
#[derive(Debug)]
pub struct TransportError(reqwest::Error);

impl From<reqwest::Error> for TransportError {
    fn from(error: reqwest::Error) -> Self {
        Self(error.without_url())
    }
}

impl fmt::Display for TransportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let error = &self.0;
        let what = if error.is_timeout() {
            if error.is_connect() { "does not accept a connection in time" } else { "does not respond in time" }
        } else if error.is_connect() {
            "can't be reached"
        } else if error.is_redirect() {
            "redirects to a location that this client does not follow"
        } else {
            "closed the connection"
        };
        // The innermost cause is the one that a user can act on.
        let mut cause: &dyn Error = error;
        while let Some(inner) = cause.source() {
            cause = inner;
        }
        write!(f, "{what}: {cause}")
    }
}

impl Error for TransportError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&self.0)
    }
}

/// Sends a request and reads at most `limit` bytes of the response's body.
pub(super) async fn send(request: reqwest::RequestBuilder, limit: usize) -> Result<HttpResponse, TransportError> {
    let mut response = request.send().await?;
    let (status, headers) = (response.status(), response.headers().clone());
    let (mut body, mut cut) = (BytesMut::new(), false);
    while let Some(part) = response.chunk().await? {
        let room = limit - body.len();
        if part.len() > room {
            body.extend_from_slice(part.get(..room).unwrap_or_default());
            cut = true;
            break;
        }
        body.extend_from_slice(&part);
    }
    Ok(HttpResponse { status, headers, body: body.freeze(), cut })
}
