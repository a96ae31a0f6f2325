//! `/v1/connectors/{connector}/table-changes`, `/files`, `/freshness` and `/resync`: the state of a source's copies,
//! and their correction.

use super::{
    RestState,
    auth::audit,
    body,
    connectors::not_found,
    error::RestError,
    extract::{OptionalJsonBody, Params, Query},
    pipelines::RoutedControl,
    v1::{ChangedTable, CopyFreshness, Dismissal, Resync, ResyncRequest},
};
use axum::{
    Json,
    extract::State,
    http::{HeaderMap, StatusCode},
};
use levada_monitor::{
    catalog::is_iceberg_sink,
    control::{Cutover, SinkFiles},
};
use levada_pipelines::ConnectorControl as _;

type Result<T, E = RestError> = std::result::Result<T, E>;

/// `GET /v1/connectors/{connector}/table-changes`.
pub(crate) async fn changes(State(rest): State<RestState>, params: Params) -> Result<Json<Vec<ChangedTable>>> {
    let (view, name) = (rest.herder.view(), params.get(0));
    view.contains(name).then(|| Json(rest.monitor.changed_tables(name))).ok_or_else(|| not_found(name))
}

/// `GET /v1/connectors/{connector}/files`.
pub(crate) async fn files(State(rest): State<RestState>, params: Params) -> Result<Json<SinkFiles>> {
    let name = params.get(0);
    if !rest.herder.view().contains(name) {
        return Err(not_found(name));
    }

    SinkFiles::of(&rest.monitor, name).await?.map(Json).ok_or_else(|| {
        RestError::not_found(format!(
            "Connector {name} is not a directory sink, a sink to a bucket or an Iceberg sink with a preset"
        ))
    })
}

/// `GET /v1/connectors/{connector}/freshness`.
pub(crate) async fn freshness(
    State(rest): State<RestState>,
    params: Params,
    query: Query,
    control: RoutedControl,
) -> Result<Json<Vec<CopyFreshness>>> {
    let (view, name) = (rest.herder.view(), params.get(0));
    let served = query.first("served").filter(|sink| is_iceberg_sink(view, sink));
    if view.describe(name).ok_or_else(|| not_found(name))?.kind != "sink" {
        if let Some(sink) = served {
            return Ok(Json(rest.repairs.served_freshness(name, sink).await));
        }
        return Ok(Json(rest.repairs.freshness(name).await));
    }

    // Only the owners of a sink's sources have the evidence.
    let mut copies = Vec::new();
    for source in &rest.monitor.sources_with_freshness(name) {
        let request = if served.is_some() { control.served_freshness(source, name) } else { control.freshness(source) };
        let mut found = request.await?;
        found.retain(|copy| copy.sink == name);

        // A list without this source's tables would look complete.
        if found.is_empty() {
            return Ok(Json(found));
        }
        copies.extend(found);
    }
    Ok(Json(copies))
}

/// `POST /v1/connectors/{connector}/table-changes/dismiss`.
pub(crate) async fn dismiss(
    State(rest): State<RestState>,
    params: Params,
    OptionalJsonBody(body): OptionalJsonBody,
) -> Result<Json<Dismissal>> {
    reject_sink(&rest, params.get(0))?;
    let request: Option<Dismissal> = body::typed(body.unwrap_or_default())?;
    Cutover::expire_checks(&rest.herder, params.get(0)).await?;
    let tables = rest.repairs.dismiss(params.get(0), &request.unwrap_or_default().tables).await?;
    Ok(Json(Dismissal { tables }))
}

/// `POST /v1/connectors/{connector}/resync`.
pub(crate) async fn start(
    State(rest): State<RestState>,
    params: Params,
    OptionalJsonBody(body): OptionalJsonBody,
) -> Result<(StatusCode, HeaderMap, Json<Resync>)> {
    reject_sink(&rest, params.get(0))?;
    let request = body::typed::<Option<ResyncRequest>>(body.unwrap_or_default())?.unwrap_or_default();
    let headers = audit::dry_run(request.dry_run);
    let status = if request.dry_run { StatusCode::OK } else { StatusCode::ACCEPTED };
    let mut resync = rest.repairs.resync(params.get(0), request).await?;
    match rest.admin.groups.readers_of(&resync.topics).await {
        Ok(groups) => {
            resync.consumer_groups.extend(groups.into_iter().filter(|group| !rest.herder.view().owns_group(group)));
        }
        Err(error) => {
            tracing::warn!(connector = resync.connector, %error, "the consumer groups of its topics are not known");
        }
    }
    Ok((status, headers, Json(resync)))
}

/// `GET /v1/connectors/{connector}/resync`.
pub(crate) async fn get(State(rest): State<RestState>, params: Params, query: Query) -> Result<Json<Resync>> {
    let (name, id) = (params.get(0), query.first("id"));
    rest.repairs.resync_of(name, id).map(Json).ok_or_else(|| no_resync(&rest, name, id))
}

/// `DELETE /v1/connectors/{connector}/resync`.
pub(crate) async fn cancel(
    State(rest): State<RestState>,
    params: Params,
    query: Query,
) -> Result<(StatusCode, Json<Resync>)> {
    let (name, id) = (params.get(0), query.first("id"));
    reject_sink(&rest, name)?;
    Ok((StatusCode::ACCEPTED, Json(rest.repairs.cancel_resync(name, id).ok_or_else(|| no_resync(&rest, name, id))?)))
}

/// Names the source to a user who has named its sink. The request is not passed on, because it would affect other sinks.
fn reject_sink(rest: &RestState, name: &str) -> Result<()> {
    let is_sink = rest.herder.view().describe(name).is_some_and(|connector| connector.kind == "sink");
    let sources = if is_sink { rest.monitor.profiles.known_sources(name) } else { Vec::new() };
    if sources.is_empty() {
        return Ok(());
    }

    Err(RestError::bad_request(format!(
        "Connector {name} is a sink, and a table is resynchronized for all sinks of its source. Name {} instead of {name}",
        sources.join(" or ")
    )))
}

fn no_resync(rest: &RestState, name: &str, id: Option<&str>) -> RestError {
    if !rest.herder.view().contains(name) {
        return not_found(name);
    }
    if let Some(id) = id {
        return RestError::not_found(format!(
            "Connector {name} has no resynchronization {id}; its worker may have restarted or changed, so request it again"
        ));
    }
    RestError::not_found(format!(
        "Connector {name} has not been resynchronized since its worker started or took it over"
    ))
}
