//! `CopyValue`: copies a field of the value to a new field.

use crate::{
    ConnectRecord, Part, Plugin,
    schemas::{SchemaCache, add_field, basics},
    unavailable,
    values::{Taken, entry, put, put_struct, take},
};
use levada_connector_api::{ConnectorConfig, ConnectorError, Result, Schema, Value, config::KeyError};
use std::sync::Arc;

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// The top-level field to copy.
    #[config(importance = "high", non_empty)]
    source_field: String,
    /// The name of the new field that receives the copy.
    #[config(importance = "high", non_empty)]
    target_field: String,
}

pub(super) struct CopyValue {
    config: Config,
    schemas: SchemaCache,
}

impl Plugin for CopyValue {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        Ok(Self { config, schemas: SchemaCache::default() })
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let Config { source_field, target_field } = &self.config;
        unavailable::rename_listed(&mut record, |name| {
            [name.to_owned()].into_iter().chain((name == source_field).then(|| target_field.clone())).collect()
        });
        match take(&mut record, Part::Value, "copy value")? {
            Taken::Null => {}
            Taken::Map(mut map) => {
                let copy = entry(&map, source_field).cloned().unwrap_or_default();
                put(&mut map, target_field, copy);
                record.set_part(Part::Value, None, Value::Map(map));
            }
            Taken::Struct(mut value) => {
                let (index, field) = value.schema.field(source_field).ok_or_else(|| {
                    ConnectorError::data(format!("the value has no field {source_field}; correct source.field"))
                })?;
                let schema = self.schemas.get(&value.schema, (), |old| {
                    let mut schema = Schema { fields: old.fields.clone(), ..basics(old) };
                    add_field(&mut schema, target_field, Arc::clone(&field.schema))?;
                    Ok(schema)
                })?;
                value.values.push(value.values.get(index).cloned().unwrap_or_default());
                put_struct(&mut record, Part::Value, schema, value.values);
            }
        }
        Ok(Some(record))
    }
}
