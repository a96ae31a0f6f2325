//! The handlers of `/v1/mirrors`.

use super::{
    api::Api, checks, definition::Definition, endpoint::SourceKind, lifecycle, name::MirrorName, status,
    url::InvalidMirror,
};
use crate::{
    RestState, body,
    error::RestError,
    extract::{JsonBody, Params},
    v1::{Mirror, MirrorPlan, MirrorRemoval, MirrorRequest, MirrorSource},
};
use axum::{
    Json,
    extract::State,
    http::{HeaderMap, StatusCode},
};
use levada_client::BoxFuture;

type Result<T, E = RestError> = std::result::Result<T, E>;

fn invalid(error: InvalidMirror) -> RestError {
    RestError::bad_request(error.to_string())
}

fn name(params: &Params) -> Result<MirrorName> {
    MirrorName::new(params.get(0)).map_err(invalid)
}

/// Runs a change to its end, also if the request times out or its client leaves.
async fn uninterrupted<T: Send + 'static>(change: BoxFuture<'static, Result<T>>) -> Result<T> {
    tokio::spawn(change).await.map_err(|_| RestError::http(StatusCode::INTERNAL_SERVER_ERROR))?
}

/// `POST /v1/mirrors`.
pub(crate) async fn create(
    State(rest): State<RestState>,
    headers: HeaderMap,
    JsonBody(body): JsonBody,
) -> Result<(StatusCode, Json<MirrorPlan>)> {
    let request: MirrorRequest = body::typed(body)?;
    let definition = Definition::new(&request).map_err(invalid)?;
    if request.dry_run {
        return Ok((StatusCode::OK, Json(Box::pin(checks::examine(&rest, &definition)).await?)));
    }
    uninterrupted(Box::pin(async move {
        let _changing = rest.mirrors.changing.lock().await;
        let plan = checks::examine(&rest, &definition).await?;
        let errors: Vec<_> = plan.errors().map(ToString::to_string).collect();
        if !errors.is_empty() {
            return Err(RestError::bad_request(errors.join("\n")));
        }
        if plan.exists {
            return Ok((StatusCode::OK, Json(plan)));
        }
        lifecycle::create(&rest, &Api::new(&rest, &headers), &definition).await?;
        Ok((StatusCode::CREATED, Json(plan)))
    }))
    .await
}

/// `DELETE /v1/mirrors/{mirror}`.
pub(crate) async fn remove(
    State(rest): State<RestState>,
    params: Params,
    headers: HeaderMap,
) -> Result<Json<MirrorRemoval>> {
    let name = name(&params)?;
    uninterrupted(Box::pin(async move {
        let _changing = rest.mirrors.changing.lock().await;
        lifecycle::remove(&rest, &Api::new(&rest, &headers), &name).await.map(Json)
    }))
    .await
}

/// `GET /v1/mirrors`.
pub(crate) async fn list(State(rest): State<RestState>, headers: HeaderMap) -> Json<Vec<Mirror>> {
    let (connectors, api, mut mirrors) = (rest.herder.view().names(), Api::new(&rest, &headers), Vec::new());
    for name in connectors.iter().filter_map(|connector| MirrorName::new(connector.strip_suffix("-source")?).ok()) {
        mirrors.extend(Box::pin(status::describe(&rest, &api, &name)).await.ok());
    }
    Json(mirrors)
}

/// `GET /v1/mirrors/{mirror}`.
pub(crate) async fn get(State(rest): State<RestState>, params: Params, headers: HeaderMap) -> Result<Json<Mirror>> {
    Box::pin(status::describe(&rest, &Api::new(&rest, &headers), &name(&params)?)).await.map(Json)
}

/// `GET /v1/mirrors/{mirror}/source`. It asks the database, so it also has the slot's size while the source is not running.
pub(crate) async fn source(State(rest): State<RestState>, params: Params) -> Result<Json<MirrorSource>> {
    let name = name(&params)?;
    let config = lifecycle::stored(&rest, &name)?.0.ok_or_else(|| crate::connectors::not_found(&name.source()))?;
    let survey = rest.herder.inspect(&config, rest.mirrors.source(SourceKind::of(&config))?).await?;
    Ok(Json(MirrorSource {
        slot_bytes: survey.slot_bytes,
        tables: survey.tables.iter().map(checks::planned).collect(),
    }))
}
