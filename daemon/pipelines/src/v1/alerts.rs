//! The bodies of `/v1/alerts`.

use serde::{Deserialize, Serialize};

/// The response to `GET /v1/alerts`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AlertStatus {
    /// Whether this worker or another one of its group has `worker.alerts.url`.
    pub enabled: bool,
    /// Whether this worker has `worker.alerts.heartbeat.url`.
    pub heartbeat: bool,
    /// When the receiver last accepted a message, in milliseconds since the epoch.
    pub last_delivered_ms: Option<i64>,
    /// Set while the receiver keeps failing.
    pub failure: Option<AlertFailure>,
}

/// Why messages do not arrive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AlertFailure {
    /// The time of the first failed attempt, in milliseconds since the epoch.
    pub since_ms: i64,
    /// The last response or error. Of the URL, it has only the host.
    pub error: String,
}

/// The response to `POST /v1/alerts/test`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AlertTest {
    /// Whether the receiver has accepted the message.
    pub delivered: bool,
    /// Its response, or why there is none.
    pub response: String,
}
