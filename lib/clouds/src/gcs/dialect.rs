//! The credentials and the errors of GCS.

use super::credentials;
use crate::{
    Cloud, GcsCredentials,
    backend::{Credential, Dialect, Rejection, TokenClient, classify_status},
};
use http::{HeaderMap, HeaderValue, Method, Response, header::AUTHORIZATION, request::Parts};
use levada_store::{Error, ErrorKind, Outage, Permission, Result, Watch};
use serde_json::Value;

#[derive(Debug)]
pub(super) struct GcsDialect(pub GcsCredentials);

impl Dialect for GcsDialect {
    fn load_credential(&self, tokens: &TokenClient, watch: &Watch<'_>) -> Result<Credential> {
        credentials::load(&self.0, tokens, watch)
    }

    fn authorize(&self, request: &mut Parts, credential: &Credential) -> Result<()> {
        let Credential::Bearer(token) = credential else { return Ok(()) };

        let mut value = HeaderValue::try_from(format!("Bearer {}", token.value.reveal().trim()))
            .map_err(|_| Error::credential_provider("the access token has invalid characters".to_owned(), false))?;
        value.set_sensitive(true);
        request.headers.insert(AUTHORIZATION, value);
        Ok(())
    }

    /// A document is JSON or empty. An emulator confirms a deletion with `null`.
    fn is_genuine(&self, _: &HeaderMap, document: &[u8]) -> bool {
        matches!(document.trim_ascii_start(), [] | [b'{', ..] | [b'n', b'u', b'l', b'l', ..])
    }

    fn explain(
        &self,
        method: &Method,
        permission: Permission,
        _: &Credential,
        response: &Response<Vec<u8>>,
    ) -> Rejection {
        let status = response.status().as_u16();
        let document: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        let code = document["error"]["errors"][0]["reason"].as_str().unwrap_or_default();

        // Downloads fail with plain text. That of another server is not shown, because it may repeat a secret URL.
        let text =
            response.headers().contains_key("x-guploader-uploadid").then(|| String::from_utf8_lossy(response.body()));
        let message = document["error"]["message"].as_str().or(text.as_deref());

        let kind = classify(method, permission, status, message.map(|_| code));
        Rejection {
            kind,
            status,
            code: code.to_owned(),
            message: message.and_then(|message| message.lines().next()).unwrap_or_default().to_owned(),
            remedy: matches!(kind, ErrorKind::Denied(_)).then(|| grant(permission)),
        }
    }
}

/// `reason` is `None` if the response is not in a form of GCS, and may be empty.
fn classify(method: &Method, permission: Permission, status: u16, reason: Option<&str>) -> ErrorKind {
    match (status, reason) {
        // Only the chunks of an upload are sent with PUT.
        (404 | 410 | 499, _) if method == Method::PUT => ErrorKind::UploadLost,
        (404, Some(_)) if matches!(permission, Permission::Read | Permission::Delete) => ErrorKind::NotFound,
        (404, Some(_)) => ErrorKind::NoBucket,
        (403, Some("rateLimitExceeded" | "userRateLimitExceeded")) => ErrorKind::Transient(Outage::Store),
        (403, Some("retentionPolicyNotMet" | "objectUnderActiveHold")) => ErrorKind::Immutable,
        (403, Some("" | "forbidden" | "insufficientPermissions")) => ErrorKind::Denied(permission),
        // These come with status 412, which otherwise says that the object exists.
        (_, Some("orgPolicyConstraintFailed" | "kmsOrgPolicyConstraintFailed")) => ErrorKind::Forbidden,
        _ => classify_status(status, permission, reason.is_some()),
    }
}

fn grant(permission: Permission) -> String {
    let name = Cloud::Gcs.permission_name(permission);
    let replacing = if permission == Permission::Write { " (replacing an object also needs to delete it)" } else { "" };
    format!("allow {name} to these credentials{replacing}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use Permission::{List, Read, Write};

    #[test]
    fn a_status_means_different_things_to_different_requests() {
        for (method, permission, status, reason, expected) in [
            (Method::GET, Read, 404, Some("notFound"), ErrorKind::NotFound),
            (Method::GET, Read, 404, None, ErrorKind::NoResource),
            (Method::GET, List, 404, Some("notFound"), ErrorKind::NoBucket),
            (Method::POST, Write, 404, Some("notFound"), ErrorKind::NoBucket),
            (Method::PUT, Write, 404, None, ErrorKind::UploadLost),
            (Method::PUT, Write, 412, Some("conditionNotMet"), ErrorKind::Exists),
            (Method::POST, Write, 412, Some("orgPolicyConstraintFailed"), ErrorKind::Forbidden),
            (Method::GET, Read, 412, Some(""), ErrorKind::Changed),
            (Method::GET, Read, 403, Some(""), ErrorKind::Denied(Read)),
            (Method::GET, Read, 403, Some("accountDisabled"), ErrorKind::Forbidden),
            (Method::GET, Read, 403, None, ErrorKind::Unexplained),
            (Method::POST, Write, 429, Some("rateLimitExceeded"), ErrorKind::Transient(Outage::Store)),
        ] {
            assert_eq!(classify(&method, permission, status, reason), expected, "{method} {status} {reason:?}");
        }
    }
}
