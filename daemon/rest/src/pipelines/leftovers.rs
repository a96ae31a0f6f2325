//! The handlers for what deleted connectors leave behind.

use crate::{
    auth::Role,
    error::RestError,
    extract::Params,
    v1::{ConnectorLeftovers, DeletedConnector},
};
use axum::{Extension, Json, http::StatusCode};
use levada_pipelines::{Context, leftovers};

type Result<T, E = RestError> = std::result::Result<T, E>;

/// `GET /v1/connectors/{connector}/leftovers`.
pub(crate) async fn of_connector(cx: Context, params: Params) -> Result<Json<ConnectorLeftovers>> {
    Ok(Json(leftovers::of_connector(&cx, params.get(0))?))
}

/// `GET /v1/leftovers`.
pub(crate) async fn list(cx: Context, role: Option<Extension<Role>>) -> Result<Json<Vec<DeletedConnector>>> {
    // A reader must not make the node connect to a database.
    let may_connect = !matches!(role, Some(Extension(Role::Read)));
    Ok(Json(leftovers::list(&cx, may_connect).await?))
}

/// `DELETE /v1/leftovers/{connector}`.
pub(crate) async fn forget(cx: Context, params: Params) -> Result<StatusCode> {
    leftovers::forget(&cx, params.get(0)).await?;
    Ok(StatusCode::NO_CONTENT)
}
