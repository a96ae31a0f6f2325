//! `/v1/connectors/{connector}/dead-letters`: lists and resends the records that a sink could not process.

use super::{
    RestState,
    auth::audit,
    body,
    connectors::not_found,
    dto,
    error::RestError,
    extract::{JsonBody, Params, Query},
    v1::{ConnectorDeadLetters, ResendBody},
};
use crate::admin::{CdcSource, Choice, DeadLetterQuery, KeyOrder, RecordEdit, Resend, ResendRequest, queue_of};
use axum::{
    Json,
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use levada_monitor::kept_topics::tables_by_topic;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

type Result<T, E = RestError> = std::result::Result<T, E>;

/// Maximum records in a page.
const PAGE: usize = 500;

/// The topic of the connector's dead letter queue.
fn queue(rest: &RestState, name: &str) -> Result<String> {
    if !rest.herder.view().contains(name) {
        return Err(not_found(name));
    }
    let missing = || {
        let fix = "set errors.tolerance=all and errors.deadletterqueue.topic.name in its configuration";
        RestError::not_found(format!("Connector {name} has no dead letter queue; {fix}"))
    };
    queue_of(rest.herder.view(), name).ok_or_else(missing)
}

/// The other connectors that write to the same queue. Records from a connector that was deleted, or that now uses
/// another queue, are attributed to all remaining connectors.
fn sharers(rest: &RestState, name: &str, queue: &str) -> BTreeSet<String> {
    let shares = |other: &String| other != name && queue_of(rest.herder.view(), other).as_deref() == Some(queue);
    rest.herder.view().names().into_iter().filter(shares).collect()
}

/// Determines from the connectors' declarations in which topics resending an old record would overwrite a newer one.
async fn key_order(rest: &RestState, sink: &str) -> KeyOrder {
    let view = rest.herder.view();
    let upsert_key = rest.monitor.profiles.upsert_key(sink);
    let own_sources = rest.monitor.profiles.known_sources(sink);

    let mut cdc_sources = Vec::new();
    for name in view.names() {
        let Some(prefix) = rest.monitor.profiles.cdc_prefix(&name) else { continue };
        let tables =
            if own_sources.contains(&name) { tables_by_topic(&rest.monitor, &name).await } else { BTreeMap::new() };
        cdc_sources.push(CdcSource { prefix, topics: view.topics(&name), tables, name });
    }

    KeyOrder { sink_overwrites: upsert_key.is_some(), value_key: upsert_key.unwrap_or_default(), cdc_sources }
}

/// `GET /v1/connectors/{connector}/dead-letters`.
pub(crate) async fn list(
    State(rest): State<RestState>,
    params: Params,
    query: Query,
) -> Result<Json<ConnectorDeadLetters>> {
    let name = params.get(0);
    let queue = queue(&rest, name)?;
    let wanted = DeadLetterQuery {
        sharers: sharers(&rest, name, &queue),
        error: query.first("error").map(str::to_owned),
        sent: query.first("sent").map(|sent| sent.eq_ignore_ascii_case("true")),
        limit: query.number("limit")?.unwrap_or(50).clamp(1, PAGE),
        before: query.first("before").map(str::parse).transpose()?,
        max_chars: query.number("max_chars")?.unwrap_or(2000).min(64 * 1024),
    };
    let page = rest.admin.dead_letters.page(&queue, &wanted).await?;
    Ok(Json(ConnectorDeadLetters { connector: name.to_owned(), page }))
}

/// `POST /v1/connectors/{connector}/dead-letters/resend`.
pub(crate) async fn resend(
    State(rest): State<RestState>,
    params: Params,
    JsonBody(body): JsonBody,
) -> Result<Response> {
    let name = params.get(0);
    let queue = queue(&rest, name)?;
    let body: ResendBody<Map<String, Value>> = body::typed(Value::Object(dto::object(body)?))?;
    let choice = match (body.all, body.error, body.letters) {
        (true, None, None) => Choice::All,
        (false, Some(error), None) => Choice::Error(error),
        (false, None, Some(letters)) => {
            let mut changes = Vec::new();
            for letter in letters {
                changes.push(change(&rest, &queue, letter).await?);
            }
            Choice::Records(changes)
        }
        _ => {
            let text = "select the records with one of \"all\": true, \"error\": ID, \"letters\": [{\"partition\", \"offset\"}]";
            return Err(RestError::bad_request(text));
        }
    };
    if body.rate == Some(0) {
        return Err(RestError::bad_request("\"rate\" must be at least 1 record per second; leave it out for no limit"));
    }
    let sharers = sharers(&rest, name, &queue);
    let request = ResendRequest {
        choice,
        sharers,
        dry_run: body.dry_run,
        rate: body.rate,
        topic: body.topic,
        include_superseded: body.include_superseded,
        order: key_order(&rest, name).await,
        old_values: rest.herder.view().status_records.old_values.all(),
    };
    let (status, dry_run) = if request.dry_run { (StatusCode::OK, true) } else { (StatusCode::ACCEPTED, false) };
    let resend = rest.admin.resender.start(name, &queue, request).await?;
    if !dry_run {
        let text = format!("resending dead letter records, id {}", resend.id);
        rest.herder.view().events().add(name, "dead letters", None, text);
    }
    Ok((status, audit::dry_run(dry_run), Json(resend)).into_response())
}

async fn change(rest: &RestState, queue: &str, mut letter: Map<String, Value>) -> Result<RecordEdit> {
    let mut change = RecordEdit::default();
    let number = |value: Option<Value>, name: &str| {
        let number = value.as_ref().and_then(Value::as_i64);
        number.ok_or_else(|| RestError::bad_request(format!("each of \"letters\" needs a number \"{name}\"")))
    };
    change.partition = i32::try_from(number(letter.remove("partition"), "partition")?).unwrap_or(-1);
    change.offset = number(letter.remove("offset"), "offset")?;
    change.key = letter.remove("key").as_ref().map(body::bytes).transpose()?;
    change.value = letter.remove("value").as_ref().map(body::bytes).transpose()?;

    if let Some(edited) = letter.remove("decoded_value") {
        let edited = edited.as_str().filter(|_| change.value.is_none());
        let edited = edited.ok_or_else(|| {
            RestError::bad_request("\"decoded_value\" must be JSON in a string, and replaces \"value\"")
        })?;
        let bytes = rest.admin.dead_letters.corrected_value(queue, change.partition, change.offset, edited).await?;
        change.value = Some(Some(bytes));
    }

    match letter.keys().next() {
        Some(unknown) => {
            let known = "partition, offset, key, value, decoded_value";
            Err(RestError::bad_request(format!(
                "Unrecognized field \"{unknown}\" in \"letters\"; expected one of {known}"
            )))
        }
        None => Ok(change),
    }
}

fn last(name: &str, resend: Option<Resend>) -> Result<Json<Resend>> {
    let missing =
        || RestError::not_found(format!("No dead letter records of {name} were resent since this node started"));
    Ok(Json(resend.ok_or_else(missing)?))
}

/// `GET /v1/connectors/{connector}/dead-letters/resend`.
pub(crate) async fn progress(State(rest): State<RestState>, params: Params) -> Result<Json<Resend>> {
    last(params.get(0), rest.admin.resender.last(params.get(0)))
}

/// `DELETE /v1/connectors/{connector}/dead-letters/resend`.
pub(crate) async fn stop(State(rest): State<RestState>, params: Params) -> Result<Json<Resend>> {
    last(params.get(0), rest.admin.resender.stop(params.get(0)))
}
