//! What a catalog's error response means. Pure.

use crate::{
    catalog::client::{Effect, printable},
    catalog_error::CatalogError,
};
use levada_http::HttpResponse;
use serde_json::Value as Json;

/// The error for a response without a 2xx status. `operation` is what was requested, such as `loading a.b`.
pub(super) fn failure(operation: &str, effect: Effect, response: &HttpResponse) -> CatalogError {
    let body: Option<Json> = serde_json::from_slice(&response.body).ok().filter(Json::is_object);
    let field = |name: &str| body.as_ref().and_then(|body| body.get("error")?.get(name)?.as_str());
    let (kind, reason) = (field("type").unwrap_or_default(), field("message").unwrap_or_default());
    let detail = if reason.is_empty() { response.text() } else { format!("{}: {kind}: {reason}", response.status) };
    let message = format!("{operation} failed: the catalog responds with {}", printable(&detail));
    match response.status.as_u16() {
        // These 404s do not prove that the table is missing. A proxy returns 404 if its backend is down, and so do
        // Java's catalogs for an unreadable metadata file.
        404 if body.is_none() || kind == "NotFoundException" => effect.undecided(message),
        404 => CatalogError::NotFound(message),
        409 => CatalogError::Conflict(message),
        // Servers built on older versions of Java's library report a concurrent commit to another branch like this.
        400 if reason.contains("Cannot add snapshot with sequence number") => CatalogError::Conflict(message),
        // The table was upgraded to format version 3, or another commit has used the row ids.
        400 if reason.contains("first-row-id") => CatalogError::Conflict(message),
        401 | 419 => CatalogError::Config(format!(
            "{message}; check iceberg.catalog.credential, iceberg.catalog.token, Google's credentials or the keys \
             that sign requests"
        )),
        425 | 429 => CatalogError::Unavailable(message),
        300..=399 => effect.undecided(format!("{message}; check iceberg.catalog.uri")),
        408 | 499 | 500 | 502.. => effect.undecided(message),
        _ => CatalogError::Rejected(message),
    }
}

/// Whether a catalog rejected a new table because it has no location. The protocol has no error type for that.
pub(super) fn requires_location(rejection: &str) -> bool {
    rejection.to_ascii_lowercase().contains("location")
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_http::header::HeaderMap;

    #[test]
    fn a_commit_is_unknown_unless_the_catalog_has_decided() {
        let error = |kind: &str, message: &str| format!(r#"{{"error":{{"type":"{kind}","message":"{message}"}}}}"#);
        for (status, body, of_load, of_commit) in [
            (409, error("CommitFailedException", "changed"), "Conflict", "Conflict"),
            (400, error("ValidationException", "Cannot add snapshot with sequence number 2"), "Conflict", "Conflict"),
            (400, error("BadRequestException", "no"), "Rejected", "Rejected"),
            (401, String::new(), "Config", "Config"),
            (403, error("ForbiddenException", "no"), "Rejected", "Rejected"),
            (404, error("NoSuchTableException", "gone"), "NotFound", "NotFound"),
            (404, "default backend - 404".to_owned(), "Unavailable", "Unknown"),
            (429, String::new(), "Unavailable", "Unavailable"),
            (500, error("CommitStateUnknownException", "?"), "Unavailable", "Unknown"),
            (503, "<html>".to_owned(), "Unavailable", "Unknown"),
            (524, String::new(), "Unavailable", "Unknown"),
        ] {
            let status = status.try_into().unwrap();
            let response = HttpResponse { status, headers: HeaderMap::new(), body: body.into(), cut: false };
            for (effect, expected) in [(Effect::Repeatable, of_load), (Effect::Commit, of_commit)] {
                let found = format!("{:?}", failure("it", effect, &response));
                assert!(found.starts_with(&format!("{expected}(")), "{found}");
            }
        }
    }
}
