//! Writes the rows of a table as Debezium's change events, with derived schemas.

use super::{
    Format, FormatError, Formats,
    schema::{Fields, Type, misfit},
    trace::{SchemaError, fields_of},
};
use levada_streams_protocol::Output;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

/// `source.connector` of the events.
const CONNECTOR: &str = "levada-streams";

/// The events of one topic. A row has the columns of the key, and then the other columns of the value.
pub(crate) struct ChangeWriter {
    /// The topic as a valid Avro namespace.
    namespace: String,
    /// `source.table`: the last part of the topic's name.
    table: String,
    key: Fields,
    value: Fields,
}

impl ChangeWriter {
    pub(crate) fn new<K: DeserializeOwned, V: DeserializeOwned>(topic: &str) -> Result<Self, SchemaError> {
        let namespace = topic.split('.').map(avro_name).collect::<Vec<_>>().join(".");
        Ok(Self {
            table: topic.rsplit('.').next().unwrap_or(topic).to_owned(),
            key: fields_of::<K>(&namespace)?,
            value: fields_of::<V>(&namespace)?,
            namespace,
        })
    }

    /// Adds the schemas of the key and of the envelope to the topic's formats.
    pub(crate) fn formats(&self, given: &Formats) -> Result<Formats, SchemaError> {
        let record = |name: &str, fields| Type::Struct { name: format!("{}.{name}", self.namespace), fields };

        // A deletion has only the key's columns, so the others are optional.
        let others = self.value.iter().filter(|(name, _)| self.key.iter().all(|(key, _)| key != name));
        let others = others.map(|(name, column)| (*name, column.clone().optional()));
        let row = record("Value", self.key.iter().cloned().chain(others).collect()).optional();

        let source =
            record("Source", vec![("connector", Type::String), ("table", Type::String), ("ts_ms", Type::Int64)]);
        let envelope = vec![
            ("before", row.clone()),
            ("after", row),
            ("source", source),
            ("op", Type::String),
            ("ts_ms", Type::Int64),
        ];

        let derived = |format: Option<&Format>, schema: Type| {
            format.and_then(|format| format.with_derived_schema(&schema)).ok_or(SchemaError::ExplicitSchema)
        };
        Ok(Formats {
            key: Some(derived(given.key.as_ref(), record("Key", self.key.clone()))?),
            value: Some(derived(given.value.as_ref(), record("Envelope", envelope))?),
            ..Formats::default()
        })
    }

    /// `None` if [`Self::formats`] fails.
    pub(crate) fn table(&self, given: &Formats) -> Option<ChangeTable> {
        let names = |fields: &Fields| fields.iter().map(|(name, _)| (*name).to_owned()).collect::<Vec<_>>();
        let key = names(&self.key);
        let others = names(&self.value).into_iter().filter(|name| !key.contains(name));
        let declared = Output { columns: key.iter().cloned().chain(others).collect(), key, first_offset: 0 };

        Some(ChangeTable { table: self.table.clone(), declared, format: self.formats(given).ok()?.value? })
    }

    /// The event that sets a key's row, or deletes it. Keys and values are JSON.
    pub(crate) fn event(
        &self,
        key: &[u8],
        value: Option<&[u8]>,
        changed_ms: i64,
        now_ms: i64,
    ) -> Result<Value, FormatError> {
        let mut row = columns(&self.key, key)?;
        let source = json!({"connector": CONNECTOR, "table": self.table, "ts_ms": changed_ms});
        let Some(value) = value else {
            return Ok(json!({"before": row, "after": null, "source": source, "op": "d", "ts_ms": now_ms}));
        };

        for (name, column) in columns(&self.value, value)? {
            if row.get(&name).is_some_and(|of_key| *of_key != column) {
                return Err(FormatError::Invalid(format!(
                    "the key and the value differ in `{name}`: rename one field"
                )));
            }
            row.insert(name, column);
        }
        Ok(json!({"before": null, "after": row, "source": source, "op": "u", "ts_ms": now_ms}))
    }
}

/// What is known of a topic's table without its types: its columns, and the event that removes all its rows.
#[derive(Clone, Debug)]
pub(crate) struct ChangeTable {
    table: String,
    format: Format,
    pub declared: Output,
}

impl ChangeTable {
    /// The value of a truncation's record, which has no key.
    pub(crate) fn truncation(&self, topic: &str, now_ms: i64) -> Result<Vec<u8>, FormatError> {
        let source = json!({"connector": CONNECTOR, "table": self.table, "ts_ms": now_ms});
        let event = json!({"before": null, "after": null, "source": source, "op": "t", "ts_ms": now_ms});
        self.format.write(topic, "value", event.to_string().as_bytes())
    }
}

fn columns(fields: &Fields, json: &[u8]) -> Result<Map<String, Value>, FormatError> {
    let columns = serde_json::from_slice(json).map_err(FormatError::invalid)?;
    if let Some(name) = misfit(fields, &columns) {
        return Err(FormatError::Invalid(format!("the field `{name}` does not fit the schema derived from its type")));
    }
    Ok(columns)
}

fn avro_name(part: &str) -> String {
    let prefix = if part.starts_with(|first: char| first.is_ascii_alphabetic()) { "" } else { "_" };
    format!("{prefix}{}", part.replace('-', "_"))
}
