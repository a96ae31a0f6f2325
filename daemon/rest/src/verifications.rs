//! `/v1/connectors/{connector}/verifications`: starts, follows and cancels the comparison of a sink's target with its source.

use super::{
    RestState, body,
    connectors::not_found,
    error::RestError,
    extract::{OptionalJsonBody, Params},
};
use axum::{Json, extract::State, http::StatusCode};
use levada_connect::schemas::for_converters;
use levada_verify::{Control, Report, Request};
use std::sync::Arc;

/// `POST`.
pub(crate) async fn start(
    State(rest): State<RestState>,
    params: Params,
    OptionalJsonBody(body): OptionalJsonBody,
) -> Result<(StatusCode, Json<Report>), RestError> {
    let request: Option<Request> = body::typed(body.unwrap_or_default())?;
    let schemas = for_converters(Arc::clone(&rest.schemas), tokio::runtime::Handle::current());
    let run = rest.herder.verify(params.get(0), request.unwrap_or_default(), schemas)?;
    Ok((StatusCode::ACCEPTED, Json(run.report())))
}

/// `GET`.
pub(crate) async fn get(State(rest): State<RestState>, params: Params) -> Result<Json<Report>, RestError> {
    Ok(Json(latest(&rest, params.get(0))?.report()))
}

/// `DELETE`.
pub(crate) async fn cancel(
    State(rest): State<RestState>,
    params: Params,
) -> Result<(StatusCode, Json<Report>), RestError> {
    let run = latest(&rest, params.get(0))?;
    run.cancel();
    Ok((StatusCode::ACCEPTED, Json(run.report())))
}

fn latest(rest: &RestState, sink: &str) -> Result<Arc<Control>, RestError> {
    if !rest.herder.view().contains(sink) {
        return Err(not_found(sink));
    }
    let none = || {
        RestError::not_found(format!("Connector {sink} has not been verified since its worker started or took it over"))
    };
    rest.herder.verification(sink).ok_or_else(none)
}
