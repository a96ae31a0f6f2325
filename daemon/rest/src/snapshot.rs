//! `/v1/connectors/{connector}/snapshot`: requests a snapshot from a running source, with a signal in Debezium's
//! format.

use super::{
    RestState,
    connectors::not_found,
    dto,
    error::RestError,
    extract::{JsonBody, OptionalJsonBody, Params},
    v1::SignalAccepted,
};
use axum::{
    Json,
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use levada_connect::task::SignalError;
use levada_connector_api::TaskSignal;
use serde_json::{Map, Value};

/// `POST /v1/connectors/{connector}/snapshot`.
pub(crate) async fn execute(
    State(rest): State<RestState>,
    params: Params,
    JsonBody(body): JsonBody,
) -> Result<Response, RestError> {
    let known = &["data-collections", "additional-conditions", "type", "surrogate-key"];
    let mut data = checked(dto::object(body)?, known)?;
    if data.get("data-collections").is_none_or(|tables| tables.as_array().is_some_and(Vec::is_empty)) {
        return Err(wrong("data-collections", "it must name the tables to read, as [\"schema.table\"]"));
    }
    data.entry("type").or_insert_with(|| "incremental".into());
    signal(&rest, params.get(0), "execute-snapshot", data).await
}

/// `POST /v1/connectors/{connector}/snapshot/{action}`.
pub(crate) async fn action(
    State(rest): State<RestState>,
    params: Params,
    OptionalJsonBody(body): OptionalJsonBody,
) -> Result<Response, RestError> {
    let action = params.get(1);
    if !matches!(action, "pause" | "resume" | "stop") {
        return Err(RestError::not_found(format!("A snapshot has no action {action}; it has pause, resume and stop.")));
    }
    let data = match body {
        None | Some(Value::Null) => Map::new(),
        Some(body) => checked(dto::object(body)?, &["data-collections", "type"])?,
    };
    if data.get("type").is_some_and(|kind| is_word(kind, "blocking")) {
        return Err(wrong("type", "a blocking snapshot cannot be paused or stopped, only incremental ones"));
    }
    if action != "stop" && data.contains_key("data-collections") {
        return Err(wrong("data-collections", "only stop accepts it; omit it"));
    }
    signal(&rest, params.get(0), &format!("{action}-snapshot"), data).await
}

fn wrong(key: &str, fix: &str) -> RestError {
    RestError::bad_request(format!("Invalid value for {key}: {fix}."))
}

/// Validates the keys of the body and their types.
fn checked(body: Map<String, Value>, known: &[&str]) -> Result<Map<String, Value>, RestError> {
    let text = |value: &Value| value.as_str().is_some_and(|text| !text.trim().is_empty());
    let each = |value: &Value, is: &dyn Fn(&Value) -> bool| value.as_array().is_some_and(|all| all.iter().all(is));
    for (key, value) in &body {
        let fix = match key.as_str() {
            unknown if !known.contains(&unknown) => {
                return Err(RestError::bad_request(format!(
                    "Unknown key {key}; expected one of {}.",
                    known.join(", ")
                )));
            }
            "data-collections" if !each(value, &text) => "it must be an array of names, as [\"schema.table\"]",
            "additional-conditions" if !each(value, &|one| text(&one["data-collection"]) && text(&one["filter"])) => {
                "it must be an array of {\"data-collection\", \"filter\"}"
            }
            "type" if !["incremental", "blocking"].iter().any(|kind| is_word(value, kind)) => {
                "it must be incremental or blocking"
            }
            "surrogate-key" if !text(value) => "it must be the name of a column",
            _ => continue,
        };
        return Err(wrong(key, fix));
    }
    Ok(body)
}

fn is_word(value: &Value, word: &str) -> bool {
    value.as_str().is_some_and(|text| text.eq_ignore_ascii_case(word))
}

/// Passes the signal to the connector's tasks, and returns its id once a crash can no longer lose it.
async fn signal(rest: &RestState, name: &str, kind: &str, data: Map<String, Value>) -> Result<Response, RestError> {
    let view = rest.herder.view();
    if !view.contains(name) {
        return Err(not_found(name));
    }
    let id = uuid::Uuid::new_v4().to_string();
    let signal = [("type".to_owned(), kind.into()), ("data".to_owned(), data.into())].into_iter().collect();
    let text = Value::Object(signal).to_string();
    let (mut taken, mut rejection) = (false, SignalError::NotRunning);
    for (_, task) in view.running_tasks().into_iter().filter(|(id, _)| &*id.connector == name) {
        match task.signal_once(&TaskSignal { id: id.clone(), text: text.clone(), next: None }) {
            Ok(()) => taken = true,
            Err(error) => rejection = error,
        }
    }
    if !taken {
        if let SignalError::Rejected(reason) = rejection {
            return Err(RestError::bad_request(format!("Connector {name} rejected the request: {reason}.")));
        }
        let (status, fix) = match rejection {
            SignalError::NotTaken => (StatusCode::NOT_IMPLEMENTED, "only sources that read tables do"),
            SignalError::NotRunning => (StatusCode::CONFLICT, "resume or restart it first"),
            SignalError::Full | SignalError::Rejected(_) => (StatusCode::CONFLICT, "try again later"),
        };
        return Err(RestError::new(status, format!("Connector {name} can't be signalled: {rejection}; {fix}.")));
    }
    view.events().add(name, "signal", None, format!("{kind} requested, id {id}"));
    view.flush_reports().await;
    Ok((StatusCode::ACCEPTED, Json(SignalAccepted { id, connector: name.to_owned(), kind: kind.to_owned() }))
        .into_response())
}
