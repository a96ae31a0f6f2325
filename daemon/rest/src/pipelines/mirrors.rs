//! The handlers of `/v1/mirrors`.

use crate::{
    auth::audit,
    body,
    entity_tag::{IfMatch, Tagged, tagged},
    error::RestError,
    extract::{JsonBody, OptionalJsonBody, Params},
    v1::{
        CutoverCheckRequest, CutoverPlan, CutoverRequest, CutoverResult, Mirror, MirrorEdit, MirrorEditPlan,
        MirrorMigration, MirrorPlan, MirrorRemoval, MirrorRequest, MirrorSettings, MirrorSource,
    },
};
use axum::{
    Json,
    http::{HeaderMap, StatusCode},
};
use levada_pipelines::{Context, MirrorName, PipelineError, mirror};

type Result<T, E = RestError> = std::result::Result<T, E>;

fn name(params: &Params) -> Result<MirrorName, PipelineError> {
    Ok(MirrorName::new(params.get(0))?)
}

/// `GET /v1/mirrors`.
pub(crate) async fn list(cx: Context) -> Json<Vec<Mirror>> {
    Json(mirror::list(&cx).await)
}

/// `POST /v1/mirrors`.
pub(crate) async fn create(cx: Context, JsonBody(body): JsonBody) -> Result<(StatusCode, HeaderMap, Json<MirrorPlan>)> {
    let request: MirrorRequest = body::typed(body)?;
    let plan = mirror::create(cx, &request).await?;

    let status = if request.dry_run || plan.exists { StatusCode::OK } else { StatusCode::CREATED };
    Ok((status, audit::dry_run(request.dry_run), Json(plan)))
}

/// `GET /v1/mirrors/{mirror}`.
pub(crate) async fn get(cx: Context, params: Params) -> Result<Tagged<Mirror>> {
    Ok(tagged(mirror::get(&cx, &name(&params)?).await?))
}

/// `PATCH /v1/mirrors/{mirror}`.
pub(crate) async fn edit(
    cx: Context,
    params: Params,
    IfMatch(expected): IfMatch,
    JsonBody(body): JsonBody,
) -> Result<(HeaderMap, Json<MirrorEditPlan>)> {
    let request: MirrorEdit = body::typed(body)?;
    let headers = audit::dry_run(request.dry_run);
    Ok((headers, Json(mirror::edit(cx, name(&params)?, request, expected).await?)))
}

/// `DELETE /v1/mirrors/{mirror}`.
pub(crate) async fn remove(cx: Context, params: Params, IfMatch(expected): IfMatch) -> Result<Json<MirrorRemoval>> {
    Ok(Json(mirror::remove(cx, name(&params)?, expected).await?))
}

/// `PUT /v1/mirrors/{mirror}/pause`.
pub(crate) async fn pause(cx: Context, params: Params) -> Result<StatusCode> {
    mirror::pause(cx, name(&params)?).await?;
    Ok(StatusCode::ACCEPTED)
}

/// `PUT /v1/mirrors/{mirror}/resume`.
pub(crate) async fn resume(cx: Context, params: Params) -> Result<StatusCode> {
    mirror::resume(cx, name(&params)?).await?;
    Ok(StatusCode::ACCEPTED)
}

/// `GET /v1/mirrors/{mirror}/settings`.
pub(crate) async fn settings(cx: Context, params: Params) -> Result<Tagged<MirrorSettings>> {
    Ok(tagged(mirror::settings(&cx, &name(&params)?)?))
}

/// `GET /v1/mirrors/{mirror}/migrations`.
pub(crate) async fn migrations(cx: Context, params: Params) -> Result<Json<Vec<MirrorMigration>>> {
    Ok(Json(mirror::migrations(&cx, &name(&params)?).await?))
}

/// `GET /v1/mirrors/{mirror}/source`.
pub(crate) async fn source(cx: Context, params: Params) -> Result<Json<MirrorSource>> {
    Ok(Json(mirror::source(&cx, &name(&params)?).await?))
}

/// `GET /v1/mirrors/{mirror}/cutover`.
pub(crate) async fn cutover_plan(cx: Context, params: Params) -> Result<Json<CutoverPlan>> {
    Ok(Json(mirror::plan_cutover(cx, name(&params)?, None).await?))
}

/// `POST /v1/mirrors/{mirror}/cutover/check`.
pub(crate) async fn check_cutover(cx: Context, params: Params, JsonBody(body): JsonBody) -> Result<Json<CutoverPlan>> {
    let request: CutoverCheckRequest = body::typed(body)?;
    Ok(Json(mirror::plan_cutover(cx, name(&params)?, Some(&request.verification)).await?))
}

/// `POST /v1/mirrors/{mirror}/cutover`.
pub(crate) async fn cut_over(
    cx: Context,
    params: Params,
    OptionalJsonBody(body): OptionalJsonBody,
) -> Result<Json<CutoverResult>> {
    let request = body::typed::<Option<CutoverRequest>>(body.unwrap_or_default())?.unwrap_or_default();
    Ok(Json(mirror::cut_over(cx, name(&params)?, request).await?))
}
