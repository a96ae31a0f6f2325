//! The catalog's routes.

use super::{
    error::Failure,
    prefix::{self, Prefix},
};
use crate::{RestState, connectors::base_url, extract::Query};
use axum::{
    Json,
    extract::{FromRequestParts, State},
    http::{HeaderMap, Method, StatusCode, Uri, header, request::Parts},
    response::{IntoResponse, Response},
};
use levada_monitor::{
    catalog::{CatalogError, Listing, Reading, Wanted, is_iceberg_sink},
    repair::RepairError,
};
use levada_status::time::MomentError;
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde_json::{Value, json};
use std::sync::Arc;

type Result<T> = std::result::Result<T, Failure>;

const ENDPOINTS: [&str; 6] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
];

/// `GET /iceberg/v1/config`.
pub(crate) async fn config(State(rest): State<RestState>, query: Query) -> Result<Json<Value>> {
    let view = rest.herder.view();
    view.catch_up_statuses().await;

    // A sink's own name may have an `@`.
    let warehouse = query.first("warehouse").unwrap_or_default();
    let pin = warehouse.rsplit_once('@').filter(|_| !is_iceberg_sink(view, warehouse));
    let sink = pin.map_or(warehouse, |(sink, _)| sink);

    // DuckDB would make a secret without keys of these properties if a table's response had them.
    let mut defaults = rest.catalogs.store_properties(sink).await?;
    defaults.insert("rest-metrics-reporting-enabled".to_owned(), "false".to_owned());

    let reading = match pin {
        Some((_, word)) if word.eq_ignore_ascii_case("stale") => Reading::Stale,
        Some((_, time)) => Reading::Pinned(pinned_ms(&rest, sink, time).await?),
        None => Reading::Newest,
    };
    let prefix = Prefix { sink: sink.to_owned(), reading }.text();
    Ok(Json(json!({ "defaults": defaults, "overrides": { "prefix": prefix }, "endpoints": ENDPOINTS })))
}

/// The time of the moment that a warehouse pins.
async fn pinned_ms(rest: &RestState, sink: &str, time: &str) -> Result<i64> {
    let invalid = |message: String| Failure::new(StatusCode::BAD_REQUEST, message);
    let time_ms = prefix::time_ms(time).ok_or_else(|| {
        invalid(format!("Invalid time {time} in the warehouse: write now, stale, or 2026-03-01T12:00:00Z"))
    })?;

    if let Some(pinned_ms) = rest.catalogs.moment_at(sink, time_ms).await? {
        return Ok(pinned_ms);
    }

    if !rest.catalogs.has_current_tables(sink) {
        return Err(invalid(format!(
            "Sink {sink} has no moment: only current tables have one. Use the warehouse {sink}, or add a sink with \
             preset=changes and iceberg.tables.upsert-mode-enabled=true"
        )));
    }

    let waiting = RepairError::NoMoment { sink: sink.to_owned(), reason: MomentError::Waiting };
    Err(invalid(rest.repairs.source_of_moment(sink, None).await.err().unwrap_or(waiting).to_string()))
}

/// What the path of a request names.
pub(crate) struct Subject {
    prefix: Prefix,
    listing: Arc<Listing>,
    /// The namespace and the table, as far as the path has them. They are still encoded.
    names: [String; 2],
}

impl FromRequestParts<RestState> for Subject {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, rest: &RestState) -> Result<Self> {
        // The path is `/iceberg/v1/PREFIX/namespaces/NAMESPACE/tables/TABLE`.
        let segment = |index: usize| parts.uri.path().split('/').nth(index).unwrap_or_default();
        let prefix = Prefix::parse(segment(3))
            .ok_or_else(|| Failure::new(StatusCode::NOT_FOUND, "Unknown prefix: take it from /iceberg/v1/config"))?;

        // A moment that was announced before this request must be known here.
        rest.herder.view().catch_up_statuses().await;

        let listing = rest.catalogs.listing(&prefix.sink).await?;
        Ok(Self { prefix, listing, names: [5, 7].map(|index| segment(index).to_owned()) })
    }
}

impl Subject {
    fn namespace(&self) -> Result<String> {
        Ok(decoded(&self.names[0], |name| self.listing.tables(name).is_some()).map_err(CatalogError::NoNamespace)?)
    }

    /// The namespace and the name of a listed table.
    fn table(&self, rest: &RestState) -> std::result::Result<[String; 2], CatalogError> {
        // The specification has no other error for a missing namespace here.
        let namespace = decoded(&self.names[0], |name| self.listing.tables(name).is_some());
        let namespace = namespace.unwrap_or_else(|missing| missing);

        let name = decoded(&self.names[1], |name| self.listing.contains(&namespace, name)).map_err(|name| {
            let table = format!("{namespace}.{name}");
            rest.catalogs.check_unlisted(&self.prefix.sink, &table).err().unwrap_or(CatalogError::NoTable(table))
        })?;
        Ok([namespace, name])
    }
}

/// The name in a segment of a path, as an error unless it `exists`. Older Java clients encode a space as a plus sign.
fn decoded(segment: &str, exists: impl Fn(&str) -> bool) -> std::result::Result<String, String> {
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();

    let readings = [decode(&segment.replace('+', " ")), decode(segment)];
    readings.into_iter().find(|name| exists(name)).ok_or_else(|| decode(segment))
}

/// `GET /iceberg/v1/{prefix}/namespaces`.
pub(crate) async fn namespaces(subject: Subject, query: Query) -> Result<Json<Value>> {
    let namespaces: Vec<_> = match query.first("parent").filter(|parent| !parent.is_empty()) {
        None => subject.listing.namespaces().map(|name| [name]).collect(),
        Some(parent) if subject.listing.tables(parent).is_some() => Vec::new(),
        Some(parent) => return Err(CatalogError::NoNamespace(parent.to_owned()).into()),
    };
    Ok(Json(json!({ "namespaces": namespaces })))
}

/// `GET /iceberg/v1/{prefix}/namespaces/{namespace}`.
pub(crate) async fn namespace(method: Method, subject: Subject) -> Result<Response> {
    let namespace = subject.namespace()?;
    if method == Method::HEAD {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    Ok(Json(json!({ "namespace": [namespace], "properties": {} })).into_response())
}

/// The specification's `ListTablesResponse`.
#[derive(Serialize)]
struct Tables<'a> {
    identifiers: Vec<Identifier<'a>>,
}

#[derive(Serialize)]
struct Identifier<'a> {
    namespace: [&'a str; 1],
    name: &'a str,
}

/// `GET /iceberg/v1/{prefix}/namespaces/{namespace}/tables`.
pub(crate) async fn tables(subject: Subject) -> Result<Response> {
    let namespace = subject.namespace()?;

    let names = subject.listing.tables(&namespace).into_iter().flatten();
    let identifiers = names.map(|name| Identifier { namespace: [&namespace], name }).collect();
    Ok(Json(Tables { identifiers }).into_response())
}

/// `GET /iceberg/v1/{prefix}/namespaces/{namespace}/tables/{table}`.
pub(crate) async fn table(
    State(rest): State<RestState>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    subject: Subject,
) -> Result<Response> {
    // A table that fails exists, so a reader then loads it, and gets the reason.
    let table = subject.table(&rest);
    if method == Method::HEAD && matches!(table, Ok(_) | Err(CatalogError::NoMoment(_))) {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let table = table?;

    let wanted = if needs_metadata_log(&headers) {
        Wanted::TableWithLog(format!("{}{}/metadata", base_url(&rest, &headers), uri.path()))
    } else {
        Wanted::Table
    };
    load(&rest, &subject.prefix, &table, wanted).await
}

/// Whether the client is DuckDB 2 or later. DuckDB 1 would read the substitutes too, for which it lacks the token, whereas
/// it is content with `snapshot-log`.
fn needs_metadata_log(headers: &HeaderMap) -> bool {
    let agent = headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok());
    let version = agent.and_then(|agent| agent.strip_prefix("duckdb/v"));
    version.is_some_and(|version| !version.starts_with("1."))
}

/// `GET /iceberg/v1/{prefix}/namespaces/{namespace}/tables/{table}/metadata/{file}`.
pub(crate) async fn file(
    State(rest): State<RestState>,
    method: Method,
    uri: Uri,
    subject: Subject,
) -> Result<Response> {
    let table = subject.table(&rest)?;
    let name = uri.path().rsplit('/').next().unwrap_or_default();
    let wanted = Wanted::file(name).ok_or_else(|| Failure::new(StatusCode::NOT_FOUND, "Unknown metadata file"))?;

    // The file is derived for each request, and DuckDB fails if its size differs from an announced one.
    if method == Method::HEAD {
        return Ok(StatusCode::OK.into_response());
    }
    load(&rest, &subject.prefix, &table, wanted).await
}

async fn load(rest: &RestState, prefix: &Prefix, [namespace, name]: &[String; 2], wanted: Wanted) -> Result<Response> {
    let body = rest.catalogs.load(&prefix.sink, [namespace, name], prefix.reading, wanted).await?;
    Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
}
