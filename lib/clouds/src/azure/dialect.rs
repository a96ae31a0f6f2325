//! The signatures and the errors of Azure.

use super::credentials;
use crate::{
    AzureCredentials, Cloud,
    backend::{Credential, Dialect, Rejection, TokenClient, classify_status},
};
use futures_util::FutureExt;
use http::{HeaderMap, Method, Response, request::Parts};
use levada_store::{CredentialFault, Error, ErrorKind, Outage, Permission, Result, Watch};
use opendal_core::raw::Timestamp;
use percent_encoding::percent_decode_str;
use reqsign_azure_storage::{Credential as Signing, RequestSigner};
use reqsign_core::{Context, SignRequest};
use serde::Deserialize;

#[derive(Debug)]
pub(super) struct AzureDialect {
    pub account: String,
    pub credentials: AzureCredentials,
}

/// The fields of an error that never repeat a signature.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ErrorDocument {
    code: String,
    message: String,
}

impl Dialect for AzureDialect {
    fn load_credential(&self, tokens: &TokenClient, watch: &Watch<'_>) -> Result<Credential> {
        credentials::load(&self.credentials, &self.account, tokens, watch)
    }

    fn authorize(&self, request: &mut Parts, credential: &Credential) -> Result<()> {
        let signing = match credential {
            Credential::Anonymous => return Ok(()),
            Credential::Bearer(token) => Signing::with_bearer_token(token.value.reveal().trim(), None),
            Credential::Sas(token) => Signing::with_sas_token(token.value.reveal().trim().trim_start_matches('?')),
            Credential::AccountKey(key) => Signing::with_shared_key(&self.account, key.reveal().trim()),
        };

        // Signing a header needs no I/O, so the future is ready at once.
        let signed = RequestSigner::new().sign_request(&Context::new(), request, Some(&signing), None).now_or_never();
        let unusable =
            || Error::credential_provider("the SAS or token is empty, or has invalid characters".to_owned(), false);
        signed.and_then(Result::ok).ok_or_else(unusable)
    }

    fn is_genuine(&self, headers: &HeaderMap, _: &[u8]) -> bool {
        headers.contains_key("x-ms-request-id")
    }

    fn explain(
        &self,
        _: &Method,
        permission: Permission,
        credential: &Credential,
        response: &Response<Vec<u8>>,
    ) -> Rejection {
        let status = response.status().as_u16();
        let document: ErrorDocument = quick_xml::de::from_reader(response.body().as_slice()).unwrap_or_default();

        // A response to HEAD has only the header.
        let code = response.headers().get("x-ms-error-code").and_then(|code| code.to_str().ok());
        let code = code.map_or(document.code, str::to_owned);

        let kind = classify(status, &code, permission);
        // Azure has the same code for an expired signature as for a wrong one.
        if let (ErrorKind::Unauthenticated(_), Credential::Sas(sas)) = (kind, credential)
            && let Some(expiry) = sas_expiry(sas.value.reveal()).filter(|expiry| *expiry <= Timestamp::now())
        {
            let kind = ErrorKind::Unauthenticated(CredentialFault::Expired);
            return Rejection { kind, status, code, message: format!("the SAS expired at {expiry}"), remedy: None };
        }

        let remedy = match (kind, code.as_str()) {
            (ErrorKind::Denied(_), _) => Some(grant(permission)),
            (_, "AuthorizationFailure") => Some("check the credentials, and the account's network rules".to_owned()),
            _ => None,
        };

        // The further lines have the request's id and time, which would make each repetition look like a new error.
        let message = document.message.trim().lines().next().unwrap_or_default().to_owned();
        Rejection { kind, status, code, message, remedy }
    }
}

/// The expiry that a SAS states, as a time or as a day.
fn sas_expiry(sas: &str) -> Option<Timestamp> {
    let stated = sas.trim().split(['?', '&']).find_map(|pair| pair.strip_prefix("se="))?;
    let stated = percent_decode_str(stated).decode_utf8_lossy();
    stated.parse().or_else(|_| format!("{stated}T00:00:00Z").parse()).ok()
}

fn classify(status: u16, code: &str, permission: Permission) -> ErrorKind {
    match code {
        "BlobNotFound" | "PathNotFound" => ErrorKind::NotFound,
        "ContainerNotFound" | "FilesystemNotFound" | "ContainerBeingDeleted" => ErrorKind::NoBucket,
        "BlobAlreadyExists" => ErrorKind::Exists,
        "BlobImmutableDueToPolicy" | "BlobImmutableDueToLegalHold" => ErrorKind::Immutable,
        "BlobArchived" | "BlobBeingRehydrated" => ErrorKind::Archived,
        // Another writer has completed the blob, which discards all other uncommitted blocks.
        "InvalidBlockList" => ErrorKind::UploadLost,
        "AuthorizationPermissionMismatch"
        | "AuthorizationResourceTypeMismatch"
        | "InsufficientAccountPermissions"
        | "UnauthorizedBlobOverwrite" => ErrorKind::Denied(permission),
        "AuthenticationFailed"
        | "AuthorizationFailure"
        | "InvalidAuthenticationInfo"
        | "KeyBasedAuthenticationNotPermitted"
        | "PublicAccessNotPermitted" => ErrorKind::Unauthenticated(CredentialFault::Unstated),
        "OperationTimedOut" | "ServerBusy" => ErrorKind::Transient(Outage::Store),
        // A lease also causes status 412.
        _ if status == 412 && !matches!(code, "" | "ConditionNotMet") => ErrorKind::Rejected,
        _ => classify_status(status, permission, !code.is_empty()),
    }
}

fn grant(permission: Permission) -> String {
    let role = if matches!(permission, Permission::Read | Permission::List) { "Reader" } else { "Contributor" };
    let name = Cloud::Azure.permission_name(permission);
    format!("allow {name} to these credentials, as the role Storage Blob Data {role} does")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_code_decides_where_statuses_are_equal() {
        for (status, code, expected) in [
            (409, "BlobAlreadyExists", ErrorKind::Exists),
            (409, "BlobArchived", ErrorKind::Archived),
            (409, "BlobImmutableDueToPolicy", ErrorKind::Immutable),
            (412, "ConditionNotMet", ErrorKind::Exists),
            (412, "LeaseIdMissing", ErrorKind::Rejected),
            (403, "AuthorizationPermissionMismatch", ErrorKind::Denied(Permission::Write)),
            (403, "AccountIsDisabled", ErrorKind::Forbidden),
            (403, "", ErrorKind::Unexplained),
            (404, "ResourceNotFound", ErrorKind::NoResource),
        ] {
            assert_eq!(classify(status, code, Permission::Write), expected, "{code}");
        }
    }
}
