//! Calls Glue's JSON API with signed requests, and classifies its errors.

use super::settings::GlueSettings;
use crate::{
    catalog::client::{CatalogClient, Effect, Request, printable},
    catalog_error::CatalogError,
    storage::Observer,
};
use levada_http::{
    Auth, ClientSettings, HttpResponse, Method, Redirects, TlsSettings, Url,
    header::{CONTENT_TYPE, HeaderMap, HeaderValue},
};
use serde_json::Value as Json;
use std::{sync::Arc, time::Duration};

/// Limits a listing, whatever its page tokens say.
const MAX_PAGES: usize = 10_000;

#[derive(Debug)]
pub(super) struct Api {
    client: CatalogClient,
    endpoint: Url,
    catalog_id: Option<String>,
}

impl Api {
    pub(super) fn new(
        settings: &GlueSettings,
        observer: Arc<dyn Observer + Send + Sync>,
    ) -> Result<Self, CatalogError> {
        let http = ClientSettings {
            connect_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(60),
            proxy: settings.proxy.clone(),
            tls: TlsSettings { trust_all: false, truststore: None, keystore: None },
            auth: Auth::None,
            redirects: Redirects::None,
        };
        let client = CatalogClient::new(&http, Some(settings.signing.clone()), None, failure, observer)?;
        Ok(Self { client, endpoint: settings.endpoint.clone(), catalog_id: settings.catalog_id.clone() })
    }

    /// Calls an action, such as `GetTable`. `subject` names its table or database in messages.
    pub(super) fn call(
        &self,
        action: &str,
        subject: &str,
        effect: Effect,
        mut input: Json,
    ) -> Result<Json, CatalogError> {
        if let Some(id) = &self.catalog_id {
            input["CatalogId"] = id.as_str().into();
        }
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-amz-json-1.1"));
        if let Ok(target) = HeaderValue::try_from(format!("AWSGlue.{action}")) {
            headers.insert("x-amz-target", target);
        }
        let (operation, body) = (&format!("{action} of {subject}"), input.to_string().into());
        let request = Request { operation, effect, method: Method::POST, url: self.endpoint.clone(), body };
        let body = self.client.send(&request, &headers)?;
        if body.is_empty() && effect != Effect::Read {
            return Ok(Json::Null);
        }
        serde_json::from_slice(&body).map_err(|_| {
            effect
                .undecided(format!("{operation} failed: the response is not JSON; check iceberg.catalog.glue.endpoint"))
        })
    }

    /// The items in `field` of all pages.
    pub(super) fn list(
        &self,
        action: &str,
        subject: &str,
        mut input: Json,
        field: &str,
    ) -> Result<Vec<Json>, CatalogError> {
        let mut items = Vec::new();
        for _ in 0..MAX_PAGES {
            let page = self.call(action, subject, Effect::Read, input.clone())?;
            items.extend(page[field].as_array().into_iter().flatten().cloned());
            match page["NextToken"].as_str().filter(|next| !next.is_empty()) {
                None => return Ok(items),
                Some(next) if input["NextToken"] == next => break,
                Some(next) => input["NextToken"] = next.into(),
            }
        }
        Err(CatalogError::Rejected(format!("{action} of {subject} failed: Glue's pages do not end")))
    }
}

fn failure(operation: &str, effect: Effect, response: &HttpResponse) -> CatalogError {
    let body: Json = serde_json::from_slice(&response.body).unwrap_or_default();
    let header = response.headers.get("x-amzn-errortype").and_then(|value| value.to_str().ok());
    // The protocol allows a namespace before the type, and a URL after it.
    let kind = body["__type"].as_str().or(header).and_then(|kind| kind.split(':').next()?.rsplit('#').next());
    let kind = kind.unwrap_or_default();
    let summary = printable(&format!("{operation} failed: Glue responds with {} {kind}", response.status));
    let message = match body["Message"].as_str().or(body["message"].as_str()) {
        Some(reason) => format!("{summary}: {}", printable(reason)),
        None => summary.clone(),
    };
    match (kind, response.status.as_u16()) {
        ("EntityNotFoundException", _) => CatalogError::NotFound(message),
        ("ConcurrentModificationException" | "AlreadyExistsException", _) => CatalogError::Conflict(message),
        ("ThrottlingException" | "ExpiredTokenException", _) | (_, 429) => CatalogError::Unavailable(message),
        // These messages can repeat the signed request, which has the session token (invariant 12).
        ("UnrecognizedClientException" | "InvalidSignatureException" | "IncompleteSignatureException", _) => {
            CatalogError::Config(format!("{summary}; check the AWS credentials and iceberg.catalog.client.region"))
        }
        ("OperationTimeoutException" | "InternalServiceException" | "", _) | (_, 408 | 500..) => {
            effect.undecided(message)
        }
        ("AccessDeniedException", _) => {
            let action = operation.split(' ').next().unwrap_or_default();
            CatalogError::Rejected(format!("{message}; allow glue:{action} to these credentials"))
        }
        _ => CatalogError::Rejected(message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_is_unknown_unless_glue_has_decided() {
        for (status, kind, expected) in [
            (400, "com.amazonaws.glue#ConcurrentModificationException", "Conflict"),
            (400, "EntityNotFoundException", "NotFound"),
            (400, "ThrottlingException", "Unavailable"),
            (400, "AccessDeniedException", "Rejected"),
            (400, "InvalidSignatureException", "Config"),
            (400, "OperationTimeoutException", "Unknown"),
            (500, "InternalFailure", "Unknown"),
            (404, "", "Unknown"),
        ] {
            let (status, body) = (status.try_into().unwrap(), format!(r#"{{"__type":"{kind}"}}"#).into());
            let response = HttpResponse { status, headers: HeaderMap::new(), body, cut: false };
            let found = format!("{:?}", failure("it", Effect::Commit, &response));
            assert!(found.starts_with(expected), "{found}");
        }
    }
}
