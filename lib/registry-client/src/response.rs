//! Decodes a response, and distinguishes the registry's own response from a failure of a proxy or of the connection.

use crate::Route;
use serde_json::Value as Json;

/// Maximum size of a response body (invariant 9).
pub const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// A response of the registry, or of a proxy in front of it.
#[derive(Debug)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// The body, if it is valid JSON.
    pub json: Option<Json>,
}

impl Response {
    /// Parses the body.
    pub fn new(status: u16, body: &[u8]) -> Self {
        Self { status, json: serde_json::from_slice(body).ok() }
    }

    /// The registry's error code.
    pub fn error_code(&self) -> Option<&Json> {
        self.json.as_ref()?.get("error_code")
    }

    /// The registry's error message.
    pub fn message(&self) -> Option<&str> {
        self.json.as_ref()?.get("message")?.as_str()
    }

    /// Whether the registry reports that the requested schema does not exist.
    pub fn is_missing_schema(&self) -> bool {
        self.status == 404 && self.error_code().is_some_and(|code| code == 40403)
    }

    /// Whether the server timed out, is overloaded or has failed.
    pub fn is_unavailable(&self) -> bool {
        matches!(self.status, 408 | 429 | 500..)
    }

    /// Whether another server or a retry would give the same response. Rejected credentials are not final, because an
    /// operator can fix them. A response that does not come from a registry is not final either; an example is the 404
    /// of a proxy whose registry is down.
    pub fn is_final(&self, route: Route<'_>) -> bool {
        match (self.status, route) {
            _ if self.is_unavailable() => false,
            (401 | 403 | 407 | 425, _) => false,
            (200..300, _) => self.json.is_some(),
            // Some registries lack these two routes.
            (_, Route::VersionsOfId(_)) => true,
            (_, Route::ByGuid(_)) => self.error_code().is_some(),
            // A missing subject or schema has a five-digit code. A plain 404 means a wrong path or a disabled registry.
            _ => self.error_code().is_some_and(|code| code != 404),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rejection_by_the_registry_itself_is_final() {
        for (status, body, expected) in [
            (200, r#"{"schema": "{}"}"#, true),
            (404, r#"{"error_code": 40403}"#, true),
            (409, r#"{"error_code": 409}"#, true),
            (404, "404 page not found", false),
            (404, r#"{"error_code": 404}"#, false),
            (200, "<html>maintenance</html>", false),
            (401, r#"{"error_code": 40101}"#, false),
            (500, r#"{"error_code": 50001}"#, false),
        ] {
            assert_eq!(Response::new(status, body.as_bytes()).is_final(Route::ById(1)), expected, "{status} {body}");
        }
        assert!(Response::new(404, b"").is_final(Route::VersionsOfId(1)));
    }
}
