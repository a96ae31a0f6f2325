//! Connectors: create, read, change, delete, pause, resume, stop, restart, topics.

use super::{
    RestState, auth, dto,
    entity_tag::{self, IfMatch},
    error::RestError,
    extract::{JsonBody, Params, Query},
    v1::FindingList,
};
pub(super) use crate::error::not_found;
use axum::{
    Extension, Json,
    extract::State,
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
};
use levada_connect::{
    herder::{ConnectorDescription, RestartRequest},
    validate::RawConfig,
};
use levada_connector_api::Diagnostic;
use levada_monitor::control::Cutover;
use levada_pipelines::{Context, leftovers};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value, json};

type Result<T, E = RestError> = std::result::Result<T, E>;

/// The characters that are percent-encoded in a path segment.
pub(crate) const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Maximum distinct `expand` values that are considered. Two are defined.
const EXPANSIONS: usize = 8;

/// `GET /connectors`.
pub(crate) async fn list(State(rest): State<RestState>, query: Query) -> Json<Value> {
    let view = rest.herder.view();
    let names = view.names();
    let mut expansions: Vec<&str> = Vec::new();
    for expansion in query.all("expand") {
        if !expansions.contains(&expansion) && expansions.len() < EXPANSIONS {
            expansions.push(expansion);
        }
    }
    if expansions.is_empty() {
        return Json(json!(names));
    }
    // As in Connect, a connector is omitted if it has no status yet or has just been deleted.
    let expanded = names.into_iter().filter_map(|name| {
        let mut one = Map::new();
        for expansion in &expansions {
            let value = match *expansion {
                "status" => dto::status(&view.status(&name)?),
                "info" => dto::connector(&rest.shown(view.describe(&name)?)),
                other => {
                    tracing::debug!(expansion = other, "unknown expansion ignored");
                    continue;
                }
            };
            one.insert((*expansion).to_owned(), value);
        }
        Some((name, Value::Object(one)))
    });
    Json(Value::Object(expanded.collect()))
}

/// `POST /connectors`.
pub(crate) async fn create(
    State(rest): State<RestState>,
    query: Query,
    headers: HeaderMap,
    JsonBody(body): JsonBody,
) -> Result<Response> {
    let request = dto::parse_create(body)?;
    let config = auth::reveal(&rest, &request.name, with_name(request.config, &request.name)?)?;
    let forecast = rest.repairs.forecast(&config).await;
    let info = rest.connectors.replacing(query.all("replaces")).create(&request.name, &config, request.target).await?;
    Ok(created(&rest, &headers, info, forecast))
}

/// The response to a request that has stored a configuration.
pub(crate) fn saved(rest: &RestState, info: ConnectorDescription) -> Response {
    saved_with(rest, info, Vec::new())
}

fn saved_with(rest: &RestState, info: ConnectorDescription, forecast: Vec<Diagnostic>) -> Response {
    let findings = crate::findings::headers(rest, &info.name, forecast);
    (findings, entity_tag::headers(&info.revision), Json(dto::connector(&rest.shown(info)))).into_response()
}

/// The URL under which the sender of these headers reaches this worker.
pub(crate) fn base_url(rest: &RestState, headers: &HeaderMap) -> String {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let scheme = rest.advertised_url.split(':').next().unwrap_or("http");
    host.map_or_else(|| rest.advertised_url.clone(), |host| format!("{scheme}://{host}"))
}

fn created(rest: &RestState, headers: &HeaderMap, info: ConnectorDescription, forecast: Vec<Diagnostic>) -> Response {
    let base = base_url(rest, headers);
    let location = format!("{base}/connectors/{}", utf8_percent_encode(&info.name, SEGMENT));
    let advice = crate::findings::advice(rest, &info);
    (StatusCode::CREATED, [(header::LOCATION, location)], advice, saved_with(rest, info, forecast)).into_response()
}

/// The configuration with the connector's name in it.
pub(crate) fn with_name(mut config: RawConfig, name: &str) -> Result<RawConfig> {
    match config.get("name") {
        Some(inside) if inside.as_deref() != Some(name) => {
            let inside = inside.as_deref().unwrap_or("null");
            Err(RestError::bad_request(format!(
                "Connector name configuration ({inside}) doesn't match connector name in the URL ({name})"
            )))
        }
        Some(_) => Ok(config),
        None => {
            config.insert("name".to_owned(), Some(name.to_owned()));
            Ok(config)
        }
    }
}

/// `GET /connectors/{connector}`.
pub(crate) async fn get(State(rest): State<RestState>, params: Params) -> Result<Response> {
    let name = params.get(0);
    let info = rest.herder.view().describe(name).ok_or_else(|| not_found(name))?;
    Ok((entity_tag::headers(&info.revision), Json(dto::connector(&rest.shown(info)))).into_response())
}

/// `GET /connectors/{connector}/config`.
pub(crate) async fn config(State(rest): State<RestState>, params: Params) -> Result<Response> {
    let name = params.get(0);
    let info = rest.herder.view().describe(name).ok_or_else(|| not_found(name))?;
    Ok((entity_tag::headers(&info.revision), Json(json!(auth::shown(&rest, info.config)))).into_response())
}

/// `GET /v1/connectors/{connector}/findings`.
pub(crate) async fn findings(
    State(rest): State<RestState>,
    params: Params,
    role: Option<Extension<auth::Role>>,
) -> Result<Json<FindingList>> {
    let name = params.get(0);
    let info = rest.herder.view().describe(name).ok_or_else(|| not_found(name))?;
    let config = info.config.into_iter().map(|(key, value)| (key, Some(value))).collect();
    let findings = match role {
        Some(Extension(auth::Role::Read)) => rest.herder.offline_findings(&config).await?,
        _ => rest.connectors.findings(&config).await?,
    };
    Ok(Json(auth::redact_findings(&rest, &config, findings)))
}

/// `PUT /connectors/{connector}/config`.
pub(crate) async fn put_config(
    State(rest): State<RestState>,
    params: Params,
    query: Query,
    headers: HeaderMap,
    IfMatch(expected): IfMatch,
    JsonBody(body): JsonBody,
) -> Result<Response> {
    let name = params.get(0);
    let config = auth::reveal(&rest, name, with_name(dto::parse_config(body)?, name)?)?;
    let forecast = rest.repairs.forecast(&config).await;
    let (new, info) = rest.connectors.replacing(query.all("replaces")).put_config(name, &config, expected).await?;
    Ok(if new { created(&rest, &headers, info, forecast) } else { saved(&rest, info) })
}

/// `PATCH /connectors/{connector}/config`.
pub(crate) async fn patch_config(
    State(rest): State<RestState>,
    params: Params,
    IfMatch(expected): IfMatch,
    JsonBody(body): JsonBody,
) -> Result<Response> {
    let name = params.get(0);
    let patch = auth::reveal(&rest, name, dto::parse_config(body)?)?;
    if patch.contains_key("name") {
        with_name(patch.clone(), name)?;
    }
    let info = rest.connectors.patch_config(name, &patch, expected).await?;
    Ok(saved(&rest, info))
}

/// `DELETE /connectors/{connector}`.
pub(crate) async fn delete(
    State(rest): State<RestState>,
    cx: Context,
    params: Params,
    query: Query,
    IfMatch(expected): IfMatch,
) -> Result<StatusCode> {
    let deletion = leftovers::Deletion::of(&cx, params.get(0));
    rest.connectors.delete(params.get(0), expected).await?;

    if let Some(deletion) = deletion {
        deletion.note(&cx, query.flag("slot_dropped", false)).await;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// `GET /connectors/{connector}/status`.
pub(crate) async fn status(State(rest): State<RestState>, params: Params) -> Result<Json<Value>> {
    let name = params.get(0);
    let status = rest.herder.view().status(name);
    let status = status.ok_or_else(|| RestError::not_found(format!("No status found for connector {name}")))?;
    Ok(Json(dto::status(&status)))
}

/// `PUT /connectors/{connector}/pause`.
pub(crate) async fn pause(State(rest): State<RestState>, params: Params) -> Result<StatusCode> {
    rest.herder.pause(params.get(0)).await?;
    Ok(StatusCode::ACCEPTED)
}

/// `PUT /connectors/{connector}/resume`.
pub(crate) async fn resume(State(rest): State<RestState>, params: Params) -> Result<StatusCode> {
    rest.herder.resume(params.get(0)).await?;
    Ok(StatusCode::ACCEPTED)
}

/// `PUT /connectors/{connector}/stop`.
pub(crate) async fn stop(State(rest): State<RestState>, params: Params) -> Result<StatusCode> {
    rest.herder.stop(params.get(0)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /connectors/{connector}/restart`.
pub(crate) async fn restart(State(rest): State<RestState>, params: Params, query: Query) -> Result<Response> {
    let request = RestartRequest {
        include_tasks: query.flag("includeTasks", false),
        only_failed: query.flag("onlyFailed", false),
    };
    let name = params.get(0);
    if request == RestartRequest::default() {
        rest.herder.restart_connector(name).await?;
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let plan = rest.herder.restart(name, request).await?;
    Ok((StatusCode::ACCEPTED, Json(dto::status(&plan))).into_response())
}

/// `GET /connectors/{connector}/topics`.
pub(crate) async fn topics(State(rest): State<RestState>, params: Params) -> Result<Json<Value>> {
    if !rest.topic_tracking {
        return Err(RestError::forbidden("Topic tracking is disabled."));
    }
    let name = params.get(0);
    let mut topics = Map::new();
    topics.insert(name.to_owned(), json!({ "topics": rest.herder.view().topics(name) }));
    Ok(Json(Value::Object(topics)))
}

/// `PUT /connectors/{connector}/topics/reset`.
pub(crate) async fn reset_topics(State(rest): State<RestState>, params: Params) -> Result<StatusCode> {
    if !rest.topic_tracking {
        return Err(RestError::forbidden("Topic tracking is disabled."));
    }
    if !rest.topic_reset {
        return Err(RestError::forbidden("Topic tracking reset is disabled."));
    }
    rest.herder.reset_topics(params.get(0)).await?;
    Ok(StatusCode::ACCEPTED)
}

/// `DELETE /v1/connectors/{connector}/lost-records`.
pub(crate) async fn acknowledge_lost_records(State(rest): State<RestState>, params: Params) -> Result<StatusCode> {
    Cutover::expire_checks(&rest.herder, params.get(0)).await?;
    rest.herder.acknowledge_lost_records(params.get(0))?;
    Ok(StatusCode::NO_CONTENT)
}
