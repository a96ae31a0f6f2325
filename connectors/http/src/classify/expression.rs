//! The CEL conditions with which users override how responses are classified.

use levada_connector_api::ConnectorConfig;
use levada_expressions::{Condition, RecordView};
use levada_formats::{ReadLimits, json_read};
use levada_http::{HttpResponse, SettingsError};
use serde_json::{Value as Json, json};

/// The keys of the conditions, in the order in which they are evaluated.
#[derive(Clone, Debug, ConnectorConfig)]
pub(crate) struct ResponseKeys {
    /// CEL condition over `value.status`, `value.body` and `headers`. A response for which it is true is retried.
    #[config(key = "response.retry.if", importance = "low", group = "Errors")]
    pub retry: Option<String>,
    /// Like `response.retry.if`, and evaluated after it: the response is a permanent error.
    #[config(key = "response.error.if", importance = "low", group = "Errors")]
    pub error: Option<String>,
    /// Like `response.error.if`, and evaluated after it: the response is a success, whatever its body reports.
    #[config(key = "response.success.if", importance = "low", group = "Errors")]
    pub success: Option<String>,
}

/// A condition over a response.
#[derive(Clone, Debug)]
pub(crate) struct ResponseCondition(Condition);

impl ResponseCondition {
    /// Compiles the value of `key`, if it has one.
    pub(crate) fn of_key(key: &str, source: Option<&String>) -> Result<Option<Self>, SettingsError> {
        let Some(source) = source.filter(|source| !source.trim().is_empty()) else { return Ok(None) };
        let condition = Condition::compile(source).map_err(|error| SettingsError::new(key, error))?;
        Ok(Some(Self(condition)))
    }

    /// Responses differ in their members, so a condition that cannot be evaluated is false.
    pub(crate) fn matches(&self, response: &HttpResponse) -> bool {
        let string = |bytes: &[u8]| Json::from(String::from_utf8_lossy(bytes));
        let mut value = json!({"status": response.status.as_u16()});
        value["body"] = if json_read::has_too_many_values(&response.body, ReadLimits::default()) {
            string(&response.body)
        } else {
            serde_json::from_slice(&response.body).unwrap_or_else(|_| string(&response.body))
        };

        let headers: Vec<_> =
            response.headers.iter().map(|(name, value)| (name.to_string(), string(value.as_bytes()))).collect();
        let view = RecordView {
            topic: "",
            partition: None,
            timestamp: None,
            key: &Json::Null,
            value: &value,
            headers: &headers,
        };
        self.0.matches(&view).unwrap_or(false)
    }
}
