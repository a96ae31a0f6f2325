//! `HeaderToValue`: copies or moves headers into fields of the value, which may be nested.

use crate::{
    ConnectRecord, Part, Plugin,
    schemas::{SchemaCache, primitive_schema, set_field},
    values::{only, put_struct},
};
use levada_connector_api::{
    ConfigEnum, ConnectorConfig, ConnectorError, Result, Schema, SchemaType, Struct, Value, config::KeyError,
};
use std::sync::Arc;

/// Levels that a field's path may have.
const MAX_DEPTH: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
enum Operation {
    Move,
    Copy,
}

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// The names of the headers to move or copy into the record value.
    #[config(importance = "high", non_empty)]
    headers: Vec<String>,
    /// The destination field for each entry of `headers`, in the same order. Use dots for nested fields, as in
    /// `after.tenant`.
    #[config(importance = "high", non_empty)]
    fields: Vec<String>,
    /// Whether the headers are removed from the record (`move`) or kept (`copy`).
    #[config(importance = "high")]
    operation: Operation,
}

/// One level of a field's path.
struct Step {
    name: String,
    /// The struct at this level with the field set, by the field's schema and by whether the struct is optional.
    schemas: SchemaCache<(Arc<Schema>, bool)>,
}

pub(super) struct HeaderToValue {
    headers: Vec<String>,
    paths: Vec<Vec<Step>>,
    operation: Operation,
    /// The schema of a struct that a path creates.
    empty: Arc<Schema>,
}

impl Plugin for HeaderToValue {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        let invalid = |reason: &str| KeyError::invalid("fields", &config.fields.join(","), reason);
        if config.fields.len() != config.headers.len() {
            return Err(invalid("it must have as many elements as headers"));
        }
        let step = |name: &str| Step { name: name.to_owned(), schemas: SchemaCache::default() };
        let paths: Vec<Vec<_>> = config.fields.iter().map(|field| field.split('.').map(step).collect()).collect();
        if paths.iter().any(|path| path.len() > MAX_DEPTH || path.iter().any(|step| step.name.is_empty())) {
            return Err(invalid(&format!("a field is 1 to {MAX_DEPTH} names with dots between them")));
        }
        let empty = Arc::new(Schema::new(SchemaType::Struct).optional());
        Ok(Self { headers: config.headers, paths, operation: config.operation, empty })
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let original = match record.part(Part::Value).1 {
            Value::Null => return Ok(Some(record)),
            Value::Struct(value) => Arc::clone(&value.schema),
            other => return Err(only("Struct objects", "header field insertion", other)),
        };
        let mut entries = Vec::new();
        for header in record.headers() {
            if let Some(index) = self.headers.iter().position(|name| header.key == *name.as_str()) {
                let schema = header.schema.clone().or_else(|| primitive_schema(&header.value)).ok_or_else(|| {
                    ConnectorError::data(format!(
                        "header {} has no schema; only a primitive can do without",
                        header.key
                    ))
                })?;
                entries.push((index, schema, header.value.clone()));
            }
        }
        if entries.is_empty() {
            return Ok(Some(record));
        }
        // Debezium adds new structs after the other new fields.
        entries.sort_by_key(|(index, ..)| self.paths[*index].len() > 1);
        if let Value::Struct(value) = std::mem::take(record.part_mut(Part::Value).1) {
            let mut value = Arc::unwrap_or_clone(value);
            for (index, schema, entry) in entries {
                insert(&mut value, Some(&original), &mut self.paths[index], (schema, entry), &self.empty)?;
            }
            put_struct(&mut record, Part::Value, value.schema, value.values);
        }
        if self.operation == Operation::Move {
            record
                .headers_mut()
                .to_mut()
                .retain(|header| !self.headers.iter().any(|name| header.key == *name.as_str()));
        }
        Ok(Some(record))
    }
}

/// Sets the field at `path` of `target`, whose schema in the incoming record was `original`. As in Debezium, an
/// existing struct on the path becomes required. A null struct, such as `after` in a delete event, stays null and
/// optional.
fn insert(
    target: &mut Struct,
    original: Option<&Schema>,
    path: &mut [Step],
    entry: (Arc<Schema>, Value),
    empty: &Arc<Schema>,
) -> Result<()> {
    let Some((step, rest)) = path.split_first_mut() else { return Ok(()) };
    let existing = target.schema.field(&step.name).map(|(index, field)| (index, Arc::clone(&field.schema)));
    let index = existing.as_ref().map_or(target.values.len(), |(index, _)| *index);
    target.values.resize(target.values.len().max(index + 1), Value::Null);
    let (schema, value) = match existing.map(|(_, schema)| schema) {
        Some(current) if rest.is_empty() && holds(&current, &entry) => (current, entry.1),
        _ if rest.is_empty() => entry,
        Some(current) if current.kind != SchemaType::Struct => {
            return Err(ConnectorError::data(format!("field {} is not a struct; correct the key fields", step.name)));
        }
        current => {
            let (mut child, is_null) = match (std::mem::take(&mut target.values[index]), current) {
                (Value::Struct(child), _) => (Arc::unwrap_or_clone(child), false),
                (_, Some(schema)) => (Struct { values: vec![Value::Null; schema.fields.len()], schema }, true),
                (_, None) => (Struct { schema: Arc::clone(empty), values: Vec::new() }, false),
            };
            let original = original.and_then(|schema| schema.field(&step.name)).filter(|_| !is_null);
            insert(&mut child, original.map(|(_, field)| &*field.schema), rest, entry, empty)?;
            (
                Arc::clone(&child.schema),
                if is_null { Value::Null } else { Value::structure(child.schema, child.values) },
            )
        }
    };
    target.values[index] = value;
    let optional = original.is_none();
    target.schema = step.schemas.get(&target.schema, (Arc::clone(&schema), optional), |old| {
        let mut extended = Schema { optional, default: None, ..old.clone() };
        set_field(&mut extended, &step.name, schema);
        Ok(extended)
    })?;
    Ok(())
}

/// Whether a field can keep its schema when it takes the header's value.
fn holds(current: &Schema, (schema, value): &(Arc<Schema>, Value)) -> bool {
    match value {
        Value::Null => current.optional,
        Value::Array(_) | Value::Map(_) | Value::Struct(_) => false,
        _ => current.kind == schema.kind && current.scale() == schema.scale(),
    }
}
