//! The handlers of `/v1/pipelines`.

use super::{
    api::{Api, uninterrupted},
    checks::reject_errors,
    edit::{self, Edit},
    members::Members,
    pause,
    removal::{self, Terms},
    revision, status,
};
use crate::{
    RestState,
    auth::audit,
    body,
    entity_tag::{IfMatch, TagHeaders},
    error::RestError,
    extract::{JsonBody, Params, Query},
    v1::{Pipeline, PipelineEdit, PipelineEditPlan, PipelineRemoval, PipelineSettings, PipelineStateChange},
};
use axum::{
    Json,
    extract::State,
    http::{HeaderMap, StatusCode},
};
use levada_connect::herder::Precondition;
use levada_connector_api::Remedy;

type Result<T, E = RestError> = std::result::Result<T, E>;

/// The pipeline of a change, which must not miss a connector that was just created.
async fn current(rest: &RestState, name: &str) -> Result<Members> {
    rest.monitor.profiles.update().await;
    Members::find(rest, name)
}

/// `GET /v1/pipelines`.
pub(crate) async fn list(State(rest): State<RestState>, headers: HeaderMap) -> Json<Vec<Pipeline>> {
    let api = Api::new(&rest, &headers);

    // The healths report a cluster that is unavailable.
    let topics = rest.admin.usage.topics().await.unwrap_or_default();
    let mut pipelines = Vec::new();
    for members in Members::all(&rest) {
        pipelines.push(Box::pin(status::of_pipeline(&rest, &api, &members, &topics)).await);
    }
    Json(pipelines)
}

/// `GET /v1/pipelines/{pipeline}`.
pub(crate) async fn get(
    State(rest): State<RestState>,
    params: Params,
    headers: HeaderMap,
) -> Result<(TagHeaders, Json<Pipeline>)> {
    let members = Members::find(&rest, params.get(0))?;
    let topics = rest.admin.usage.topics().await.unwrap_or_default();
    let mut pipeline = Box::pin(status::of_pipeline(&rest, &Api::new(&rest, &headers), &members, &topics)).await;

    let mut paused = members.sink_names();
    paused.retain(|sink| pause::is_paused(&rest, sink));
    pipeline.notes = Box::pin(pause::consequences(&rest, &members, &paused)).await.1;
    Ok((revision::headers(&members), Json(pipeline)))
}

/// `PUT /v1/pipelines/{pipeline}/pause`. The source keeps running, so that its database need not retain a log.
pub(crate) async fn pause(
    State(rest): State<RestState>,
    params: Params,
    headers: HeaderMap,
) -> Result<(StatusCode, Json<PipelineStateChange>)> {
    let members = current(&rest, params.get(0)).await?;
    let connectors: Vec<_> = members.sinks.iter().map(|sink| sink.name.clone()).collect();
    if connectors.is_empty() {
        let remedy = Remedy::levada("To pause its source, run", "connectors pause", &[&members.source_name()], &[]);
        return Err(RestError::bad_request(format!("{members} has no sink to pause. {remedy}")));
    }

    uninterrupted(Box::pin(async move {
        pause::pause(&Api::new(&rest, &headers), &connectors).await?;
        let (history_until_ms, notes) = pause::consequences(&rest, &members, &connectors).await;
        Ok((
            StatusCode::ACCEPTED,
            Json(PipelineStateChange { name: members.name, connectors, history_until_ms, notes }),
        ))
    }))
    .await
}

/// `PUT /v1/pipelines/{pipeline}/resume`.
pub(crate) async fn resume(
    State(rest): State<RestState>,
    params: Params,
    headers: HeaderMap,
) -> Result<(StatusCode, Json<PipelineStateChange>)> {
    let members = current(&rest, params.get(0)).await?;
    uninterrupted(Box::pin(async move {
        pause::resume(&Api::new(&rest, &headers), &members).await?;
        let connectors = members.connector_names();
        Ok((StatusCode::ACCEPTED, Json(PipelineStateChange { name: members.name, connectors, ..Default::default() })))
    }))
    .await
}

/// `GET /v1/pipelines/{pipeline}/settings`.
pub(crate) async fn settings(
    State(rest): State<RestState>,
    params: Params,
) -> Result<(TagHeaders, Json<PipelineSettings>)> {
    let members = Members::find(&rest, params.get(0))?;
    let source = &members.existing_source()?.config;
    let with_password = members.connectors().filter(|member| edit::password_key(&rest, &member.config).is_some());
    let mut settings = PipelineSettings {
        name: members.name.clone(),
        has_tables: rest.databases().source(source).is_ok(),
        passwords: with_password.map(|member| member.name.clone()).collect(),
        ..PipelineSettings::default()
    };

    // An expired password must remain editable.
    if settings.has_tables {
        match Box::pin(edit::table_choices(&rest, source)).await {
            Ok(tables) => settings.tables = tables,
            Err(cause) => settings.tables_error = Some(cause.message().to_owned()),
        }
    }
    Ok((revision::headers(&members), Json(settings)))
}

async fn examined(
    rest: &RestState,
    name: &str,
    request: &PipelineEdit,
    expected: &Precondition,
) -> Result<(Edit, PipelineEditPlan)> {
    let members = current(rest, name).await?;
    revision::check(&members, expected)?;

    let edit = Box::pin(Edit::of_request(rest, members, request)).await?;
    let plan = Box::pin(edit.examine(rest)).await?;
    Ok((edit, plan))
}

/// `PATCH /v1/pipelines/{pipeline}`.
pub(crate) async fn edit(
    State(rest): State<RestState>,
    params: Params,
    headers: HeaderMap,
    IfMatch(expected): IfMatch,
    JsonBody(body): JsonBody,
) -> Result<(HeaderMap, Json<PipelineEditPlan>)> {
    let name = params.get(0).to_owned();
    let request: PipelineEdit = body::typed(body)?;
    if request.dry_run {
        return Ok((audit::dry_run(true), Json(examined(&rest, &name, &request, &expected).await?.1)));
    }

    uninterrupted(Box::pin(async move {
        let _changing = rest.mirrors.changing.lock().await;
        let (edit, plan) = examined(&rest, &name, &request, &expected).await?;
        reject_errors(&plan.findings)?;
        if let Some(open) = plan.confirmations.iter().find(|needed| !request.confirm.contains(&needed.kind)) {
            let kind = serde_json::json!([open.kind]);
            return Err(RestError::bad_request(format!(
                "{} To accept that, add \"confirm\": {kind} to the request",
                open.message
            )));
        }

        edit.apply(&rest, &Api::new(&rest, &headers)).await?;
        Ok((HeaderMap::new(), Json(plan)))
    }))
    .await
}

/// `GET /v1/pipelines/{pipeline}/removal`.
pub(crate) async fn removal(State(rest): State<RestState>, params: Params) -> Result<Json<PipelineRemoval>> {
    let members = current(&rest, params.get(0)).await?;
    Ok(Json(Box::pin(removal::plan(&rest, &members)).await?.shown(&members)))
}

/// `DELETE /v1/pipelines/{pipeline}`.
pub(crate) async fn remove(
    State(rest): State<RestState>,
    params: Params,
    headers: HeaderMap,
    query: Query,
    IfMatch(expected): IfMatch,
) -> Result<Json<PipelineRemoval>> {
    let name = params.get(0).to_owned();
    let terms = if query.flag("discard_unread", false) { Terms::DiscardUnread } else { Terms::KeepUnread };
    uninterrupted(Box::pin(async move {
        let _changing = rest.mirrors.changing.lock().await;
        let members = current(&rest, &name).await?;
        revision::check(&members, &expected)?;

        let done = Box::pin(removal::remove(&rest, &Api::new(&rest, &headers), &members, terms)).await?;
        Ok(Json(done.shown(&members)))
    }))
    .await
}
