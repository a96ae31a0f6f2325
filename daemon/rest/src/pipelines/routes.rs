//! The handlers of `/v1/pipelines`.

use crate::{
    auth::audit,
    body,
    entity_tag::{IfMatch, Tagged, tagged},
    error::RestError,
    extract::{JsonBody, Params, Query},
    v1::{
        Pipeline, PipelineEdit, PipelineEditPlan, PipelineRemoval, PipelineRepair, PipelineSettings,
        PipelineStateChange, RepairRequest, TableSelection,
    },
};
use axum::{
    Json,
    http::{HeaderMap, StatusCode},
};
use levada_pipelines::{Context, overview, pipeline, repair};

type Result<T, E = RestError> = std::result::Result<T, E>;

/// The tables of an overview, if the request asks for one.
fn selection(query: &Query) -> Result<Option<TableSelection>> {
    let text = |name| query.first(name).map(str::to_owned);
    Ok(query.number("tables")?.map(|limit| TableSelection { limit, state: text("state"), find: text("find") }))
}

/// `GET /v1/pipelines`.
pub(crate) async fn list(cx: Context, query: Query) -> Result<Json<Vec<Pipeline>>> {
    Ok(Json(match selection(&query)? {
        Some(selection) => overview::list(&cx, &selection).await,
        None => pipeline::list(&cx).await,
    }))
}

/// `GET /v1/pipelines/{pipeline}`.
pub(crate) async fn get(cx: Context, params: Params, query: Query) -> Result<Tagged<Pipeline>> {
    Ok(tagged(match selection(&query)? {
        Some(selection) => overview::get(&cx, params.get(0), &selection).await?,
        None => pipeline::get(&cx, params.get(0)).await?,
    }))
}

/// `PUT /v1/pipelines/{pipeline}/pause`.
pub(crate) async fn pause(cx: Context, params: Params) -> Result<(StatusCode, Json<PipelineStateChange>)> {
    Ok((StatusCode::ACCEPTED, Json(pipeline::pause(cx, params.get(0).to_owned()).await?)))
}

/// `PUT /v1/pipelines/{pipeline}/resume`.
pub(crate) async fn resume(cx: Context, params: Params) -> Result<(StatusCode, Json<PipelineStateChange>)> {
    Ok((StatusCode::ACCEPTED, Json(pipeline::resume(cx, params.get(0).to_owned()).await?)))
}

/// `GET /v1/pipelines/{pipeline}/settings`.
pub(crate) async fn settings(cx: Context, params: Params) -> Result<Tagged<PipelineSettings>> {
    Ok(tagged(pipeline::settings(&cx, params.get(0)).await?))
}

/// `PATCH /v1/pipelines/{pipeline}`.
pub(crate) async fn edit(
    cx: Context,
    params: Params,
    IfMatch(expected): IfMatch,
    JsonBody(body): JsonBody,
) -> Result<(HeaderMap, Json<PipelineEditPlan>)> {
    let request: PipelineEdit = body::typed(body)?;
    let headers = audit::dry_run(request.dry_run);
    Ok((headers, Json(pipeline::edit(cx, params.get(0).to_owned(), request, expected).await?)))
}

/// `POST /v1/pipelines/{pipeline}/repair`.
pub(crate) async fn start_repair(
    cx: Context,
    params: Params,
    JsonBody(body): JsonBody,
) -> Result<(StatusCode, HeaderMap, Json<PipelineRepair>)> {
    let request: RepairRequest = body::typed(body)?;
    let headers = audit::dry_run(request.dry_run);
    let status = if request.dry_run { StatusCode::OK } else { StatusCode::ACCEPTED };

    Ok((status, headers, Json(repair::start(cx, params.get(0).to_owned(), request).await?)))
}

/// `GET /v1/pipelines/{pipeline}/repair`.
pub(crate) async fn get_repair(cx: Context, params: Params, query: Query) -> Result<Json<PipelineRepair>> {
    Ok(Json(repair::get(&cx, params.get(0), query.first("id"))?))
}

/// `GET /v1/pipelines/{pipeline}/removal`.
pub(crate) async fn removal(cx: Context, params: Params) -> Result<Json<PipelineRemoval>> {
    Ok(Json(pipeline::plan_removal(&cx, params.get(0)).await?))
}

/// `DELETE /v1/pipelines/{pipeline}`.
pub(crate) async fn remove(
    cx: Context,
    params: Params,
    query: Query,
    IfMatch(expected): IfMatch,
) -> Result<Json<PipelineRemoval>> {
    let discards_unread = query.flag("discard_unread", false);
    Ok(Json(pipeline::remove(cx, params.get(0).to_owned(), discards_unread, expected).await?))
}
