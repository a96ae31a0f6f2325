//! `KafkaMetadataTransform`: adds a sink record's topic, partition, offset and timestamp to its value.

use crate::{
    ConnectRecord, Part, Plugin,
    schemas::{SchemaCache, add_field, basics},
    values::{Taken, put, put_struct, take},
};
use levada_connector_api::{ConnectorConfig, ConnectorError, Result, Schema, SchemaType, Value, config::KeyError};
use std::sync::Arc;

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// The prefix of the new fields, or with `nested` the name of their struct.
    #[config(key = "field_name", default = "_kafka_metadata", importance = "low")]
    field_name: String,
    /// Whether to add one struct instead of top-level fields.
    #[config(default = "false", importance = "low")]
    nested: bool,
    /// One more constant string field, as `name,value`.
    #[config(key = "external_field", importance = "low")]
    external_field: Option<String>,
}

pub(super) struct KafkaMetadata {
    /// A struct of the new fields.
    added: Arc<Schema>,
    /// The name of that struct in the value, unless its fields are added one by one.
    nested_as: Option<String>,
    constant: Option<Value>,
    schemas: SchemaCache,
}

impl Plugin for KafkaMetadata {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        let mut fields = vec![
            ("topic", Schema::new(SchemaType::String)),
            ("partition", Schema::new(SchemaType::Int32)),
            ("offset", Schema::new(SchemaType::Int64)),
            ("timestamp", Schema::new(SchemaType::Int64).optional()),
        ];
        let mut constant = None;
        if let Some(text) = &config.external_field {
            let is_new = |name: &str| fields.iter().all(|(known, _)| *known != name);
            let (name, value) = text
                .split_once(',')
                .filter(|(name, value)| is_new(name) && !value.contains(','))
                .ok_or_else(|| KeyError::invalid("external_field", text, "write name,value with a name of its own"))?;
            fields.push((name, Schema::new(SchemaType::String)));
            constant = Some(Value::string(value));
        }
        let prefix = if config.nested { String::new() } else { format!("{}_", config.field_name) };
        let fields = fields.into_iter().map(|(name, schema)| (format!("{prefix}{name}"), Arc::new(schema)));
        let added = Arc::new(Schema::structure(fields));
        let nested_as = config.nested.then_some(config.field_name);
        Ok(Self { added, nested_as, constant, schemas: SchemaCache::default() })
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let (Some(partition), Some(offset)) = (record.partition(), record.offset()) else {
            return Err(ConnectorError::data("KafkaMetadataTransform needs offsets; use it in a sink connector"));
        };
        let timestamp = record.timestamp().map_or(Value::Null, Value::Int64);
        let mut added =
            vec![Value::string(&**record.topic()), Value::Int32(partition), Value::Int64(offset), timestamp];
        added.extend(self.constant.clone());
        match take(&mut record, Part::Value, "KafkaMetadata transform")? {
            Taken::Null => {}
            Taken::Map(mut map) => {
                let names = self.added.fields.iter().map(|field| field.name.as_str());
                let entries = names.zip(added).filter(|(_, value)| !value.is_null());
                match &self.nested_as {
                    Some(name) => {
                        let nested = entries.map(|(name, value)| (Value::string(name), value)).collect();
                        put(&mut map, name, Value::Map(nested));
                    }
                    None => entries.for_each(|(name, value)| put(&mut map, name, value)),
                }
                record.set_part(Part::Value, None, Value::Map(map));
            }
            Taken::Struct(mut value) => {
                let schema = self.schemas.get(&value.schema, (), |old| {
                    let mut schema = Schema { fields: old.fields.clone(), ..basics(old) };
                    if let Some(name) = &self.nested_as {
                        add_field(&mut schema, name, Arc::clone(&self.added))?;
                    } else {
                        for field in &self.added.fields {
                            add_field(&mut schema, &field.name, Arc::clone(&field.schema))?;
                        }
                    }
                    Ok(schema)
                })?;
                if self.nested_as.is_some() {
                    value.values.push(Value::structure(Arc::clone(&self.added), added));
                } else {
                    value.values.extend(added);
                }
                put_struct(&mut record, Part::Value, schema, value.values);
            }
        }
        Ok(Some(record))
    }
}
