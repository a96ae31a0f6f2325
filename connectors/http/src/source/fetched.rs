//! A response that has been accepted as a page, as both kinds of progress see it. Pure.

use super::{
    config::Settings,
    paging::Page,
    response::{Found, Row, Span},
    signs::Signs,
};
use levada_http::{Auth, HttpResponse};
use reqwest::Url;

/// The query parameter for a bearer token (RFC 6750).
const ACCESS_TOKEN: &str = "access_token";

/// A page with its request.
pub(super) struct Fetched<'a> {
    pub url: &'a Url,
    /// When it was requested, in milliseconds since 1970.
    pub now: i64,
    pub response: &'a HttpResponse,
    /// The decoded body.
    pub body: &'a str,
    pub found: Found<'a>,
    /// Whether the body seems to report an error.
    pub has_error: bool,
}

impl<'a> Fetched<'a> {
    /// What paging needs to know, if these are the page's `rows`.
    pub(super) fn page(&self, settings: &'a Settings, rows: &[Span]) -> Page<'a> {
        let last = match rows.last().map(|span| settings.reading.row(self.body, *span)) {
            Some(Row::Json(raw)) => Some(raw),
            _ => None,
        };
        let secret = match &settings.client.auth {
            Auth::Parameter(name, _) => Some(name.as_str()),
            // Facebook copies the header's token into the next page's URL. The header is sent there too.
            Auth::Oauth(_) | Auth::Header(..) if self.url.query_pairs().all(|(name, _)| name != ACCESS_TOKEN) => {
                Some(ACCESS_TOKEN)
            }
            _ => None,
        };

        let signs = Signs::new(&self.response.headers, self.found.root, &settings.reading.list);
        Page {
            url: self.url,
            headers: &self.response.headers,
            root: self.found.root,
            signs: signs.with_records(rows.len() as u64, self.url),
            count: rows.len() as u64,
            last,
            now: self.now,
            secret,
            is_last: settings.last_page.as_ref().is_some_and(|condition| condition.matches(self.response)),
        }
    }
}
