//! Bodies of `/v1/mirrors/{mirror}/cutover`.

use levada_connector_api::Remedy;
use levada_table_sync::cutover::Finding;
use serde::{Deserialize, Serialize};

/// The request of `POST /v1/mirrors/{mirror}/cutover/check`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CutoverCheckRequest {
    /// The id of a finished verification of the mirror's sink.
    pub verification: String,
}

/// What a check has found.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CutoverPlan {
    /// The mirror's name.
    pub name: String,
    /// The mirrored tables.
    pub tables: usize,
    /// The sequences that a cutover sets.
    pub sequences: usize,
    /// The differences that a user can accept.
    pub findings: Vec<Finding>,
    /// The differences that fail no check, such as owners, comments and unrelated tables.
    pub notes: Vec<Finding>,
    /// What prevents a cutover, each with its fix.
    pub obstacles: Vec<String>,
}

/// The request of `POST /v1/mirrors/{mirror}/cutover`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CutoverRequest {
    /// Whether the findings of the last check are accepted.
    pub accept: bool,
    /// How long to wait for the sink.
    pub timeout_ms: Option<u64>,
}

/// Its response.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CutoverResult {
    /// The mirror's name.
    pub name: String,
    /// The target's address, without credentials.
    pub target: String,
    /// When the sink was retired, in milliseconds since the epoch.
    pub retired_ms: i64,
    /// Whether an earlier request has retired it.
    pub was_retired: bool,
    /// The sequences that were set.
    pub sequences: usize,
    /// What is left to do.
    pub next_steps: Vec<Remedy>,
}
