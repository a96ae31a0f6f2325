//! Errors in the form of Iceberg's specification.

use axum::{
    Json,
    body::{Body, to_bytes},
    http::{HeaderValue, Method, StatusCode, Uri, header},
    response::{IntoResponse, Response},
};
use levada_monitor::catalog::CatalogError;
use serde_json::{Value, json};

const READ_ONLY: &str = "This catalog is read-only. Its tables follow their source, so write to the database instead";
/// Where clients request a token if they are configured with a client id and a secret.
const TOKEN_PATH: &str = "/iceberg/v1/oauth/tokens";
const ISSUES_NO_TOKENS: &str = "This catalog issues no tokens, so remove the client id, secret or credential. If the node has \
    REST users, create a token with `levada users add NAME --rest read --token`, and pass it as a bearer token: TOKEN '...' \
    in DuckDB, or the property token in PyIceberg and Spark. Otherwise pass none: AUTHORIZATION_TYPE 'none' in DuckDB";
const MAX_ERROR_BYTES: usize = 1 << 20;

/// The specification's `IcebergErrorResponse`.
pub(crate) struct Failure {
    status: StatusCode,
    kind: &'static str,
    message: String,
}

impl Failure {
    pub(super) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        let kind = match status {
            StatusCode::BAD_REQUEST => "BadRequestException",
            StatusCode::UNAUTHORIZED => "NotAuthorizedException",
            StatusCode::FORBIDDEN => "ForbiddenException",
            StatusCode::NOT_FOUND => "NotFoundException",
            StatusCode::SERVICE_UNAVAILABLE => "ServiceUnavailableException",
            _ => "RESTException",
        };
        Self { status, kind, message: message.into() }
    }

    fn body(&self) -> Value {
        json!({ "error": { "message": self.message, "type": self.kind, "code": self.status.as_u16() } })
    }
}

impl From<CatalogError> for Failure {
    fn from(error: CatalogError) -> Self {
        let message = error.to_string();
        let missing = |kind| Self { status: StatusCode::NOT_FOUND, kind, message: message.clone() };

        match error {
            CatalogError::NoWarehouse { .. } => missing("NoSuchWarehouseException"),
            CatalogError::NoNamespace(_) => missing("NoSuchNamespaceException"),
            CatalogError::NoTable(_) => missing("NoSuchTableException"),
            CatalogError::NoMoment(_) => Self::new(StatusCode::BAD_REQUEST, message),
            CatalogError::Unavailable(_) => Self::new(StatusCode::SERVICE_UNAVAILABLE, message),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.status, Json(self.body())).into_response()
    }
}

/// Whether a path belongs to the catalog.
pub(crate) fn has_path(path: &str) -> bool {
    path.starts_with("/iceberg/")
}

/// Rewrites the errors that the router has produced in Connect's form. No route changes anything, so it has rejected
/// every write.
pub(crate) async fn in_specified_form(method: &Method, uri: &Uri, response: Response) -> Response {
    // Clients expect OAuth's own form here, and have no credentials that the node would accept.
    if method == Method::POST && uri.path() == TOKEN_PATH {
        let error = json!({ "error": "unsupported_grant_type", "error_description": ISSUES_NO_TOKENS });
        return (StatusCode::BAD_REQUEST, Json(error)).into_response();
    }

    if response.status().is_success() {
        return response;
    }
    if !method.is_safe() && response.status() != StatusCode::UNAUTHORIZED {
        return Failure::new(StatusCode::FORBIDDEN, READ_ONLY).into_response();
    }

    let (mut parts, body) = response.into_parts();
    let bytes = to_bytes(body, MAX_ERROR_BYTES).await.unwrap_or_default();
    let error: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let Some(message) = error["message"].as_str() else { return Response::from_parts(parts, bytes.into()) };

    let body = Body::from(Failure::new(parts.status, message).body().to_string());
    parts.headers.remove(header::CONTENT_LENGTH);
    parts.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Response::from_parts(parts, body)
}
