//! Requests, notifications and results, decoded from their frames.

use bytes::Bytes;
use levada_connector_api::{ConnectorError, Result};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};
use std::time::Duration;

/// A request or a notification that has arrived.
#[derive(Debug, Deserialize)]
pub(crate) struct Message {
    pub(crate) method: String,
    #[serde(default)]
    pub(crate) object: u32,
    #[serde(default)]
    pub(crate) params: Json,
    #[serde(skip)]
    pub(crate) data: Bytes,
    /// The id for the response; `None` in a notification.
    #[serde(skip)]
    pub(crate) id: Option<u32>,
    /// The size of its frame.
    #[serde(skip)]
    pub(crate) bytes: usize,
}

impl Message {
    /// Takes a parameter; a missing one is null.
    pub(crate) fn take_json(&mut self, name: &str) -> Json {
        self.params.get_mut(name).map(Json::take).unwrap_or_default()
    }

    /// Takes a parameter of a type.
    pub(crate) fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<T> {
        let value = self.take_json(name);
        serde_json::from_value(value).map_err(|_| invalid(&format!("parameter {name} of {}", self.method)))
    }

    /// Takes a parameter in milliseconds.
    pub(crate) fn take_millis(&mut self, name: &str) -> Result<Duration> {
        self.take(name).map(Duration::from_millis)
    }
}

/// The result of a request.
#[derive(Debug, Default)]
pub(crate) struct Reply {
    pub(crate) result: Json,
    pub(crate) data: Bytes,
}

impl Reply {
    /// A result without data. `()` is null.
    pub(crate) fn of(result: impl Serialize) -> Self {
        json!(result).into()
    }
}

impl From<Json> for Reply {
    fn from(result: Json) -> Self {
        Self { result, data: Bytes::new() }
    }
}

/// Reads the result of `method`, or a part of it.
pub(crate) fn decode<T: DeserializeOwned>(value: Json, method: &str) -> Result<T> {
    serde_json::from_value(value).map_err(|_| invalid(&format!("result of {method}")))
}

/// The parser's message is left out, since it may quote a secret (invariant 12).
fn invalid(what: &str) -> ConnectorError {
    ConnectorError::fatal(format!("the {what} does not have the form that the plugin protocol requires"))
}

/// Rounded up, so that a short wait does not become a busy loop, and within Java's `long`.
pub(crate) fn millis(time: Duration) -> u64 {
    time.as_nanos().div_ceil(1_000_000).min(i64::MAX as u128) as u64
}

pub(crate) fn unknown_method(message: &Message) -> ConnectorError {
    ConnectorError::fatal(format!(
        "object {} of the plugin protocol has no method {}; use the node and the plugin host of one release",
        message.object, message.method
    ))
}
