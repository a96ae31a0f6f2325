//! The signals that the worker supplies, from its REST interface and from the signal topic.

use super::parse::Signal;
use crate::config::SnapshotConfig;
use levada_connector_api::{self as api, ConnectorError, SignalTopic, SourceTaskContext};
use levada_table_sync::Resumption;
use serde_json::Value;
use std::{collections::BTreeMap, sync::Arc};

/// A signal in the form that the worker and the file supply.
#[derive(Debug)]
pub struct JsonSignal {
    /// Its id, if it has one.
    pub id: Option<String>,
    /// Its type.
    pub kind: String,
    /// Its data, as JSON text.
    pub data: Option<String>,
}

impl JsonSignal {
    /// `None` unless the text is an object with a type.
    pub fn parse(text: &str) -> Option<Self> {
        let value: Value = serde_json::from_str(text).ok()?;
        let data = match value.get("data") {
            None | Some(Value::Null) => None,
            // In Debezium's documentation, this is an object in the file and a string in the table.
            Some(Value::String(text)) => Some(text.clone()),
            Some(data) => Some(data.to_string()),
        };
        let id = value.get("id").and_then(Value::as_str).map(str::to_owned);
        Some(Self { id, kind: value.get("type")?.as_str()?.to_owned(), data })
    }
}

/// Validates a signal, as far as that is possible without the database.
pub fn check_signal(text: &str) -> Result<(), String> {
    let Some(JsonSignal { kind, data, .. }) = JsonSignal::parse(text) else {
        return Err("it is not a signal, which has the form {\"type\": ..., \"data\": {...}}".to_owned());
    };
    match Signal::parse(&kind, data.as_deref())? {
        Some(_) => Ok(()),
        None if kind == Resumption::SIGNAL_TYPE => Ok(()),
        None => Err(format!("signals of type {kind} do not exist")),
    }
}

/// Registers the signals that a task accepts. `from` has the next offset in each partition of the signal topic. A runtime
/// without signals is fine unless a channel needs them.
pub fn accept_signals(
    context: &dyn SourceTaskContext,
    config: &SnapshotConfig,
    prefix: &str,
    from: Option<&BTreeMap<i32, i64>>,
) -> api::Result<()> {
    let topic = config.channel("kafka").then(|| {
        let named = config.signal_topic.clone().filter(|topic| !topic.trim().is_empty());
        SignalTopic {
            topic: named.unwrap_or_else(|| format!("{prefix}-signal")),
            key: prefix.to_owned(),
            from: from.into_iter().flatten().map(|(partition, next)| (*partition, *next)).collect(),
        }
    });
    context.check_signals(Arc::new(|signal| check_signal(&signal.text).map_err(ConnectorError::data)));
    match context.accept_signals(topic.as_ref()) {
        Err(error) if topic.is_some() => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::check_signal;

    #[test]
    fn validation_rejects_invalid_signals() {
        let of = |kind: &str, data: &str| check_signal(&format!(r#"{{"type": "{kind}", "data": {data}}}"#));
        assert_eq!(of("execute-snapshot", r#"{"data-collections": ["public.t"]}"#), Ok(()));
        assert_eq!(of("pause-snapshot", "null"), Ok(()));
        let keyed = of("execute-snapshot", r#"{"data-collections": ["public.t"], "surrogate-key": "id"}"#);
        assert!(keyed.unwrap_err().contains("message.key.columns"));
        assert!(of("dance", "{}").unwrap_err().contains("dance"));
        assert!(check_signal("{").unwrap_err().contains("not a signal"));
    }
}
