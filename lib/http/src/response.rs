//! A response, up to the size limit.

use bytes::Bytes;
use reqwest::{StatusCode, header::HeaderMap};

/// The maximum number of body bytes that an error message quotes.
const SHOWN_BODY: usize = 300;

/// An HTTP response.
#[derive(Clone, Debug)]
pub struct HttpResponse {
    /// Status.
    pub status: StatusCode,
    /// Headers.
    pub headers: HeaderMap,
    /// The decompressed body, up to the caller's limit.
    pub body: Bytes,
    /// Whether the body was truncated at the limit.
    pub cut: bool,
}

impl HttpResponse {
    /// The status and the start of the body in one line: `422 Unprocessable Entity: {"error":"no name"}`.
    pub fn text(&self) -> String {
        let mut text = self.status.to_string();
        let begin = self.body.get(..SHOWN_BODY).unwrap_or(&self.body);
        let shown = String::from_utf8_lossy(begin);
        let shown = shown.trim().replace(|c: char| c.is_control() || c == '\u{fffd}', " ");
        if !shown.is_empty() {
            text.push_str(": ");
            text.push_str(&shown);
            if begin.len() < self.body.len() || self.cut {
                text.push_str("...");
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_has_the_start_of_the_body_in_one_line() {
        let response = |body: &str| HttpResponse {
            status: StatusCode::UNPROCESSABLE_ENTITY,
            headers: HeaderMap::new(),
            body: Bytes::copy_from_slice(body.as_bytes()),
            cut: false,
        };
        assert_eq!(response("").text(), "422 Unprocessable Entity");
        assert_eq!(response("no\nname\n").text(), "422 Unprocessable Entity: no name");
        let long = response(&"x".repeat(1000)).text();
        assert!(long.ends_with("x...") && long.len() < 400, "{long}");
    }
}
