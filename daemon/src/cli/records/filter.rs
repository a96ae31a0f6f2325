//! `consume --filter`: a CEL condition over records, with the variables of `CelFilter`.

use super::decode::Operands;
use crate::cli::{CliError, output::say};
use bytes::Bytes;
use levada_expressions::{Condition, RecordView};
use levada_kafka_wire::records::Record;
use levada_rest::admin::JsonReader;
use levada_telemetry::plural::counted;
use serde_json::Value as Json;

/// A compiled condition. It reports the records that it could not evaluate, which do not match.
pub(super) struct Filter {
    condition: Condition,
    json: JsonReader,
    failures: u64,
}

impl Filter {
    pub(super) fn compile(expression: &str) -> Result<Self, CliError> {
        let condition =
            Condition::compile(expression).map_err(|error| CliError::config(format!("--filter: {error}")))?;
        Ok(Self { condition, json: JsonReader::default(), failures: 0 })
    }

    pub(super) fn matches(
        &mut self,
        topic: &str,
        partition: i32,
        record: &Record,
        operands: Option<&Operands>,
    ) -> bool {
        let key = as_json(&self.json, operands.and_then(|operands| operands.key.as_ref()).or(record.key.as_ref()));
        let value =
            as_json(&self.json, operands.and_then(|operands| operands.value.as_ref()).or(record.value.as_ref()));
        let headers = record.headers.iter().map(|header| {
            let text = header.value.as_ref().map(|value| String::from_utf8_lossy(value).into_owned());
            (String::from_utf8_lossy(&header.key).into_owned(), Json::from(text))
        });
        let headers: Vec<_> = headers.collect();
        let timestamp = Some(record.timestamp).filter(|millis| *millis >= 0);
        let view =
            RecordView { topic, partition: Some(partition), timestamp, key: &key, value: &value, headers: &headers };
        self.condition.matches(&view).unwrap_or_else(|error| {
            // A tombstone has no fields. In any other record, a missing one may be a typo.
            if record.value.is_some() {
                if self.failures == 0 {
                    let hint = if value.is_string() { "; the value is not a JSON object, see --values-as" } else { "" };
                    say(&format!("--filter skips {topic}/{partition}@{}: {error}{hint}", record.offset));
                }
                self.failures += 1;
            }
            false
        })
    }

    /// Reports how many records were skipped, if there were more than the first, which was already reported.
    pub(super) fn finish(self) {
        if self.failures > 1 {
            say(&format!("--filter could not be evaluated for {}", counted(self.failures, "record", "records")));
        }
    }
}

/// JSON without `JsonConverter`'s envelope; anything else is a string.
fn as_json(reader: &JsonReader, bytes: Option<&Bytes>) -> Json {
    let Some(bytes) = bytes else { return Json::Null };
    reader.read(bytes).unwrap_or_else(|| String::from_utf8_lossy(bytes).into())
}
