//! Encodes queries, reads responses of a bounded size, and hides the secrets that they repeat.

use http::Response;
use levada_connector_api::config::HIDDEN;
use levada_store::Progress;
use levada_telemetry::secrets::MIN_SECRET_LEN;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::sync::atomic::Ordering;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A query or a form. Fields without a value are left out.
pub(crate) fn query(fields: &[(&str, &str)]) -> String {
    let given = fields.iter().filter(|(_, value)| !value.is_empty());
    given.map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, ESCAPED))).collect::<Vec<_>>().join("&")
}

/// A server's message without a secret of the request, whether plain or as [`query`] encodes it (invariant 12).
pub(super) fn without_secret(message: &str, secret: &str) -> String {
    if secret.len() < MIN_SECRET_LEN {
        return message.to_owned();
    }

    let encoded = utf8_percent_encode(secret, ESCAPED).to_string();
    message.replace(&encoded, HIDDEN).replace(secret, HIDDEN)
}

/// Reads a response to its end, or until it has more than `limit` bytes.
pub(super) async fn receive(
    mut response: reqwest::Response,
    limit: usize,
    progress: &Progress,
) -> reqwest::Result<Response<Vec<u8>>> {
    let mut body = Vec::new();
    while body.len() <= limit
        && let Some(chunk) = response.chunk().await?
    {
        progress.received.fetch_add(chunk.len() as u64, Ordering::Relaxed);
        body.extend_from_slice(&chunk);
    }
    Ok(Response::from(response).map(|_: reqwest::Body| body))
}
