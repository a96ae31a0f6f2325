//! `DebeziumTransform`: replaces a change event with its row, and adds the metadata of the change.

use super::CDC_FIELD;
use crate::{
    ConnectRecord, Part, Plugin,
    schemas::{SchemaCache, add_field, basics, logical},
    values::{member, only, put, put_struct},
};
use levada_connector_api::{
    ConnectorConfig, ConnectorError, Result, Schema, SchemaType, Value, config::KeyError, logical::TIMESTAMP,
};
use std::sync::Arc;

/// The fields of `_cdc`, without `key`.
const METADATA: [&str; 5] = ["op", "ts", "offset", "source", "target"];

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// The value of `_cdc.target`, in which `{db}` and `{table}` are replaced. By default `{db}.{table}`. If the event's source
    /// has a schema, as in PostgreSQL, `{db}` is that schema.
    cdc_target_pattern: Option<String>,
}

pub(super) struct DebeziumTransform {
    target_pattern: Option<String>,
    /// By the key's schema.
    schemas: SchemaCache<Option<Arc<Schema>>>,
}

impl Plugin for DebeziumTransform {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        let target_pattern = config.cdc_target_pattern.filter(|pattern| !pattern.is_empty());
        Ok(Self { target_pattern, schemas: SchemaCache::default() })
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let (schema, event) = record.part(Part::Value);
        match (schema, event) {
            (_, Value::Null) => return Ok(Some(record)),
            (Some(_), Value::Struct(_)) | (None, Value::Map(_)) => {}
            (_, other) => return Err(only("Struct and Map objects", "Debezium transform", other)),
        }
        let (op, row_field) = match string(event, "op")? {
            "u" => ("U", "after"),
            "d" => ("D", "before"),
            _ => ("I", "after"),
        };
        let (key_schema, key) = record.part(Part::Key);
        match field(event, row_field) {
            Value::Struct(row) => {
                let mut metadata = self.metadata(op, event, record.offset())?.to_vec();
                if !matches!(field(event, "ts_ms"), Value::Int64(_)) {
                    return Err(not_an_event("ts_ms"));
                }
                metadata.extend(key_schema.as_ref().map(|_| key.clone()));
                let schema = self.schemas.get(&row.schema, key_schema.clone(), |row| {
                    let mut schema = Schema { fields: row.fields.clone(), ..basics(row) };
                    add_field(&mut schema, CDC_FIELD, metadata_schema(key_schema.as_ref()))?;
                    Ok(schema)
                })?;
                let cdc = schema.fields.last().map(|cdc| Value::structure(Arc::clone(&cdc.schema), metadata));
                let values = row.values.iter().cloned().chain(cdc).collect();
                put_struct(&mut record, Part::Value, schema, values);
            }
            Value::Map(row) if schema.is_none() => {
                let metadata = METADATA.into_iter().zip(self.metadata(op, event, record.offset())?);
                let metadata = metadata.filter(|(name, value)| *name != "offset" || !value.is_null());
                let key = matches!(key, Value::Map(_)).then(|| ("key", key.clone()));
                let metadata = metadata.chain(key).map(|(name, value)| (Value::string(name), value)).collect();
                let mut row = row.clone();
                put(&mut row, CDC_FIELD, Value::Map(metadata));
                record.set_part(Part::Value, None, Value::Map(row));
            }
            _ if schema.is_none() => return Ok(None),
            _ => {
                return Err(ConnectorError::data(format!(
                    "the change event has no row in {row_field}, as for a truncation or a message; drop such events with \
                     skipped.operations or a predicate"
                )));
            }
        }
        Ok(Some(record))
    }
}

impl DebeziumTransform {
    /// The values of [`METADATA`].
    fn metadata(&self, op: &'static str, event: &Value, offset: Option<i64>) -> Result<[Value; 5]> {
        let source = field(event, "source");
        let (db, table) = (string(source, "schema").or_else(|_| string(source, "db"))?, string(source, "table")?);
        let name = Value::string(format!("{db}.{table}"));
        let target = match &self.target_pattern {
            Some(pattern) => Value::string(pattern.replace("{db}", db).replace("{table}", table)),
            None => name.clone(),
        };
        Ok([Value::string(op), field(event, "ts_ms").clone(), offset.map_or(Value::Null, Value::Int64), name, target])
    }
}

fn metadata_schema(key: Option<&Arc<Schema>>) -> Arc<Schema> {
    let string = || Schema::new(SchemaType::String);
    let (ts, offset) = (logical(SchemaType::Int64, TIMESTAMP, false), Schema::new(SchemaType::Int64).optional());
    let fields = METADATA.into_iter().zip([string(), ts, offset, string(), string()].map(Arc::new));
    Arc::new(Schema::structure(fields.chain(key.map(|key| ("key", Arc::clone(key))))))
}

fn field<'a>(parent: &'a Value, name: &str) -> &'a Value {
    member(parent, name).map_or(&Value::Null, |(_, value)| value)
}

fn string<'a>(parent: &'a Value, name: &str) -> Result<&'a str> {
    if let Value::String(text) = field(parent, name) { Ok(text) } else { Err(not_an_event(name)) }
}

fn not_an_event(missing: &str) -> ConnectorError {
    ConnectorError::data(format!(
        "the value is not a Debezium change event: it has no {missing}; restrict the transform to change events with a predicate"
    ))
}
