//! `GET /v1/diagnostics`: the parts of a support bundle that no other route has.

use crate::RestState;
use axum::{Json, extract::State};
use serde_json::{Value, json};

/// The node's settings and recent log lines. Both are already free of secrets (invariant 12).
pub(crate) async fn get(State(rest): State<RestState>) -> Json<Value> {
    let lines = rest.logs.recent().all().into_iter().map(|line| {
        json!({
            "timestamp": line.timestamp, "level": line.level, "target": line.target, "connector": line.connector, "task": line.task,
            "text": line.text,
        })
    });
    Json(json!({ "settings": *rest.settings, "log": lines.collect::<Vec<_>>() }))
}
