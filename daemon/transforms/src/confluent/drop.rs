//! `Drop`: sets the key or the value to null.

use crate::{ConnectRecord, Part, Plugin, schemas::SchemaCache};
use levada_connector_api::{ConfigEnum, ConnectorConfig, ConnectorError, Result, Value, config::KeyError};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
enum SchemaBehavior {
    Nullify,
    Retain,
    Validate,
    #[config(name = "force_optional")]
    ForceOptional,
}

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// What happens to the schema of the dropped key or value: `nullify` removes it, `retain` keeps it, `validate`
    /// requires it to be optional, and `force_optional` makes it optional.
    #[config(default = "nullify")]
    schema_behavior: SchemaBehavior,
}

pub(super) struct DropPart {
    part: Part,
    behavior: SchemaBehavior,
    schemas: SchemaCache,
}

impl Plugin for DropPart {
    type Config = Config;

    fn new(part: Part, config: Config) -> Result<Self, KeyError> {
        Ok(Self { part, behavior: config.schema_behavior, schemas: SchemaCache::default() })
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let schema = match (self.behavior, record.part(self.part).0) {
            (SchemaBehavior::Nullify, _) => None,
            (SchemaBehavior::Validate, Some(schema)) if !schema.optional => {
                return Err(ConnectorError::data(
                    "the schema is not optional; set schema.behavior=force_optional or nullify",
                ));
            }
            (SchemaBehavior::ForceOptional, Some(schema)) if !schema.optional => {
                Some(self.schemas.get(schema, (), |schema| Ok(schema.clone().optional()))?)
            }
            (_, schema) => schema.clone(),
        };
        record.set_part(self.part, schema, Value::Null);
        Ok(Some(record))
    }
}
