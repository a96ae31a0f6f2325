//! `KeyToValue`: copies the key, or fields of it, into the value.

use crate::{
    ConnectRecord, Part, Plugin,
    schemas::{SchemaCache, primitive_schema, set_field},
    values::{Taken, member, only, put, put_struct, take},
};
use levada_connector_api::{ConnectorConfig, ConnectorError, Result, Schema, Value, config::KeyError};
use std::sync::Arc;

const WHOLE_KEY: &str = "*";

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// The fields of the key to copy. `*` is the whole key.
    #[config(importance = "high", non_empty)]
    key_fields: Vec<String>,
    /// The names that the fields of `key.fields` get in the value, in the same order. By default, they keep their
    /// names, and the whole key is named `_key`.
    #[config(default = "")]
    value_fields: Vec<String>,
}

pub(super) struct KeyToValue {
    /// Names in the key and in the value.
    names: Vec<(String, String)>,
    /// By the schemas of the copied fields.
    schemas: SchemaCache<Vec<Arc<Schema>>>,
}

impl Plugin for KeyToValue {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        let mut names: Vec<(String, String)> = Vec::new();
        for (index, from) in config.key_fields.iter().enumerate() {
            let to = config.value_fields.get(index).unwrap_or(from);
            let to = if to == WHOLE_KEY { "_key" } else { to };
            if names.iter().any(|(_, taken)| taken == to) {
                return Err(KeyError::invalid("value.fields", to, "two fields get this name; rename one"));
            }
            names.push((from.clone(), to.to_owned()));
        }
        Ok(Self { names, schemas: SchemaCache::default() })
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let (key_schema, key) = record.part(Part::Key);
        let copy = |(name, _): &(String, String)| {
            let (schema, value) = match (key, member(key, name)) {
                _ if name == WHOLE_KEY => (key_schema.as_ref(), key),
                (_, Some(found)) => found,
                (Value::Map(_), None) => (None, &Value::Null),
                (Value::Struct(_), None) => {
                    return Err(ConnectorError::data(format!("the key has no field {name}; correct key.fields")));
                }
                (other, None) => return Err(only("Struct and Map objects", "copying fields of the key", other)),
            };
            Ok((schema.cloned(), value.clone()))
        };
        let copies = self.names.iter().map(copy).collect::<Result<Vec<_>>>()?;
        let targets = self.names.iter().map(|(_, name)| name);
        match take(&mut record, Part::Value, "copying the key")? {
            Taken::Null => return Err(only("Struct and Map objects", "copying the key", &Value::Null)),
            Taken::Map(mut map) => {
                targets.zip(copies).for_each(|(name, (_, value))| put(&mut map, name, value));
                record.set_part(Part::Value, None, Value::Map(map));
            }
            Taken::Struct(mut value) => {
                let schemas = copies.iter().map(|(schema, value)| schema.clone().or_else(|| primitive_schema(value)));
                let schemas: Vec<_> = schemas.collect::<Option<_>>().ok_or_else(|| {
                    ConnectorError::data(
                        "the value has a schema and the key has none; use a key converter with schemas",
                    )
                })?;
                let schema = self.schemas.get(&value.schema, schemas.clone(), |old| {
                    let mut merged = Schema { default: None, ..old.clone() };
                    targets.clone().zip(schemas).for_each(|(name, schema)| set_field(&mut merged, name, schema));
                    Ok(merged)
                })?;
                value.values.resize(schema.fields.len(), Value::Null);
                for (name, (_, copy)) in targets.zip(copies) {
                    if let Some((index, _)) = schema.field(name) {
                        value.values[index] = copy;
                    }
                }
                put_struct(&mut record, Part::Value, schema, value.values);
            }
        }
        Ok(Some(record))
    }
}
