//! Whether alerts arrive, and the test of their receiver.

use super::{
    RestState,
    error::RestError,
    v1::{AlertStatus, AlertTest},
};
use axum::{Json, extract::State};

/// `GET /v1/alerts`.
pub(crate) async fn status(State(rest): State<RestState>) -> Json<AlertStatus> {
    Json(rest.alerts.status())
}

/// `POST /v1/alerts/test`.
pub(crate) async fn test(State(rest): State<RestState>) -> Result<Json<AlertTest>, RestError> {
    let outcome = rest.alerts.test().await.map(Json);
    outcome.ok_or_else(|| RestError::bad_request("this node sends no alerts; set worker.alerts.url, and restart it"))
}
