//! The record of a request, and how large it may become in the log.

use super::{config::WebhookConfig, portable};
use crate::{
    pointer::Pointer,
    source::{BodyError, Format, Reading, Row, ValueForm, value_form},
};
use levada_connector_api::{Config, Header, SourceRecord, Str, Value, java_text::Double};
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName};
use serde_json::value::{RawValue, to_raw_value};
use std::sync::Arc;

/// Builds records from requests.
pub(super) struct RecordBuilder {
    topic: Arc<str>,
    headers: Vec<(HeaderName, Str)>,
    reading: Reading,
    max_bytes: usize,
    is_json_only: bool,
}

/// The status and message of a rejected request.
pub(super) type Rejection = (u16, String);

impl RecordBuilder {
    pub(super) fn new(keys: &WebhookConfig, config: &Config) -> Result<Self, String> {
        let header = |name: &String| {
            let parsed = HeaderName::try_from(name.as_str());
            parsed
                .map(|header| (header, Str::from(name.as_str())))
                .map_err(|_| format!("webhook.headers: {name:?} is not a valid header name"))
        };
        let key = keys.key.as_deref().filter(|key| !key.trim().is_empty()).map(Pointer::parse).transpose()?;
        Ok(Self {
            topic: keys.topic.as_str().into(),
            headers: keys.headers.iter().map(header).collect::<Result<_, _>>()?,
            reading: Reading {
                format: Format::Json,
                list: Pointer::default(),
                value: Pointer::default(),
                key,
                timestamp: None,
                marks: None,
                form: value_form(keys.value_format, config),
            },
            max_bytes: usize::try_from(keys.max_bytes).unwrap_or(usize::MAX),
            is_json_only: keys.is_json_only,
        })
    }

    pub(super) fn form(&self) -> &ValueForm {
        &self.reading.form
    }

    /// The record of a request.
    pub(super) fn record(&self, headers: &HeaderMap, body: &[u8]) -> Result<SourceRecord, Rejection> {
        let kind = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let kind = kind.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        let is_declared_json = kind == "application/json" || kind.ends_with("+json");

        let mut record = if self.is_json_only {
            self.json_record(body, is_declared_json)?
        } else if is_declared_json {
            let text = std::str::from_utf8(body).map_err(|_| bad(BodyError::InvalidText("UTF-8")))?;
            let root = serde_json::from_str(text).map_err(BodyError::InvalidJson).map_err(bad)?;
            self.reading.record(&self.topic, Row::Json(root)).map_err(bad)?
        } else {
            match std::str::from_utf8(body) {
                // An empty body becomes an empty string, because a record without a value would be a tombstone for its
                // key.
                Ok(text) => {
                    self.reading.record(&self.topic, Row::Text(text)).map_err(|reason| (400, reason.to_string()))?
                }
                Err(_) => SourceRecord::new(Arc::clone(&self.topic), Value::Bytes(body.to_vec().into())),
            }
        };
        for (name, key) in &self.headers {
            if let Some(value) = headers.get(name).and_then(|value| value.to_str().ok()) {
                record.headers.push(Header { key: key.clone(), schema: None, value: Value::string(value) });
            }
        }
        let plain = matches!(self.reading.form, ValueForm::Text);
        let size = size(&record, plain);
        if size > self.max_bytes {
            return Err((
                413,
                format!("it takes {size} bytes as a record, and webhook.max.bytes is {}", self.max_bytes),
            ));
        }
        Ok(record)
    }

    /// A record that no sink of plain JSON rejects. Many senders never resend, so an odd body is kept as a string.
    fn json_record(&self, body: &[u8], is_declared_json: bool) -> Result<SourceRecord, Rejection> {
        let text = std::str::from_utf8(body).map_err(|_| (415, "the body is not text in UTF-8".to_owned()))?;
        let portable = match serde_json::from_str::<&RawValue>(text) {
            Err(error) if is_declared_json => return Err(bad(BodyError::InvalidJson(error))),
            parsed => parsed.ok().filter(|root| portable::is_portable(root)),
        };

        let quoted;
        let root = match portable {
            Some(root) => root,
            None => {
                quoted = to_raw_value(text).map_err(BodyError::InvalidJson).map_err(bad)?;
                &*quoted
            }
        };
        let mut record = self.reading.record(&self.topic, Row::Json(root)).map_err(bad)?;

        // Sinks would take this for JsonConverter's envelope, and keep only its payload.
        if matches!(self.reading.form, ValueForm::Text) && root.get().starts_with(r#"{"schema":"#) {
            record.value = Value::string(format!(" {}", root.get()));
        }
        Ok(record)
    }
}

fn bad(reason: BodyError) -> Rejection {
    (400, format!("the body can't be read: {reason}"))
}

/// An upper bound of a record's size in the log. A record above the topic's limit would fail the task, which a sender
/// must not be able to cause.
fn size(record: &SourceRecord, plain: bool) -> usize {
    let value = match &record.value {
        Value::String(text) if plain => text.len(),
        Value::Bytes(bytes) if plain => bytes.len(),
        other => written(other),
    };
    let headers = record.headers.iter().map(|header| header.key.len() + written(&header.value) + 10);
    value + written(&record.key) + headers.sum::<usize>()
}

/// Length of a value of [`Reading`] as JSON.
fn written(value: &Value) -> usize {
    match value {
        Value::Float64(number) => Double(*number).to_string().len(),
        Value::String(text) => 2 + text.bytes().map(escaped).sum::<usize>(),
        Value::Bytes(bytes) => bytes.len() / 3 * 4 + 6,
        Value::Array(items) => 2 + items.iter().map(|item| written(item) + 1).sum::<usize>(),
        Value::Map(entries) => 2 + entries.iter().map(|(key, value)| written(key) + written(value) + 2).sum::<usize>(),
        Value::Int64(number) => number.unsigned_abs().checked_ilog10().unwrap_or_default() as usize + 2,
        _ => 5,
    }
}

fn escaped(byte: u8) -> usize {
    match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
        0..0x20 => 6,
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_value_is_longer_than_its_bound_and_few_are_much_shorter() {
        for text in [r#"{"a":[1,-20,300,true,null],"b":"x\"y\n","c":-1.25,"d":{}}"#, "[]", "7", r#""\u0001é""#] {
            let json: serde_json::Value = serde_json::from_str(text).unwrap();
            let (length, bound) = (json.to_string().len(), written(&crate::source::from_json(json)));
            assert!(bound >= length && bound <= length + length / 2 + 6, "{text}: {length}, {bound}");
        }
    }
}
