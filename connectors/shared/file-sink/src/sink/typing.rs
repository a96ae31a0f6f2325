//! Decides for each record whether it has a schema, gets one now, or gets one when its file closes.

use super::{Settings, writers::WriterContext};
use levada_connector_api::{Result, Schema, SinkRecord, Value};
use levada_connector_support::plain_json::{omitted_finding, with_value};
use levada_formats::{
    FormatError,
    typing::{Given, Rules, is_flat_row},
};
use std::{borrow::Cow, sync::Arc};

/// Deeper values could not wait on disk for the end of their file.
const MAX_DEPTH: u32 = 100;

/// A schema of the current batch.
struct Declared {
    topic: Arc<str>,
    schema: Arc<Schema>,
    /// Whether its rows are written as they are. Otherwise the topic's columns have other types.
    is_kept: bool,
}

pub(super) struct Typing {
    given: Option<Given>,
    rules: Option<Rules>,
    declared: Vec<Declared>,
}

impl Typing {
    pub(super) fn new(settings: &Settings) -> Result<Self> {
        Ok(Self { given: settings.typing.given()?, rules: settings.inference_rules(), declared: Vec::new() })
    }

    /// Under `preset=json`, compares the schemas of imported rows with their topics' columns. It may be retried.
    pub(super) fn prepare(&mut self, records: &[SinkRecord], shared: &WriterContext) -> Result<()> {
        let Some(rules) = self.rules.filter(|rules| rules.is_flat) else { return Ok(()) };
        self.declared.drain(..self.declared.len().saturating_sub(1));

        for record in records {
            let Some(schema) = &record.value_schema else { continue };
            if self.find(&record.topic, schema).is_some() {
                continue;
            }

            let is_kept = match record.value {
                Value::Struct(_) if is_flat_row(schema) => {
                    shared.shared_columns(&record.topic, &|columns| columns.declare(schema, rules))?.matches(schema)
                }
                Value::Null => continue,
                Value::Struct(_) => true,
                _ => false,
            };
            self.declared.push(Declared { topic: Arc::clone(&record.topic), schema: Arc::clone(schema), is_kept });
        }
        Ok(())
    }

    fn find(&self, topic: &Arc<str>, schema: &Arc<Schema>) -> Option<&Declared> {
        self.declared.iter().rfind(|known| known.topic == *topic && known.schema == *schema)
    }

    /// The record for a file. If it has no schema, the file's columns are inferred.
    pub(super) fn apply<'r>(&mut self, record: &'r SinkRecord) -> levada_formats::Result<Cow<'r, SinkRecord>> {
        match (&record.value_schema, &mut self.given, self.rules) {
            _ if record.value.is_null() => {}
            (Some(schema), ..) => {
                if self.find(&record.topic, schema).is_some_and(|known| !known.is_kept) {
                    return Ok(Cow::Owned(with_value(record, (None, record.value.clone()))));
                }
            }
            (None, Some(given), _) => return Ok(Cow::Owned(with_value(record, given.apply(&record.value)?))),
            (None, None, Some(rules)) => {
                rules.check(&record.value)?;
                if is_deeper(&record.value, MAX_DEPTH) {
                    return Err(FormatError::record(format!("the value is nested deeper than {MAX_DEPTH} levels")));
                }
            }
            (None, None, None) => {}
        }
        Ok(Cow::Borrowed(record))
    }

    /// Reports what the schema file has left out.
    pub(super) fn report(&self, shared: &WriterContext) {
        if let Some(finding) = self.given.as_ref().and_then(omitted_finding) {
            shared.problems.raise(finding);
        }
    }
}

fn is_deeper(value: &Value, levels: u32) -> bool {
    match value {
        Value::Array(items) => levels == 0 || items.iter().any(|item| is_deeper(item, levels - 1)),
        Value::Map(members) => levels == 0 || members.iter().any(|(_, member)| is_deeper(member, levels - 1)),
        _ => false,
    }
}
