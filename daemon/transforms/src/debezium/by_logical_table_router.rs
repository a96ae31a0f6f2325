//! `ByLogicalTableRouter`: sends the events of several tables to one topic, and keeps their keys distinct.

use super::{
    envelope::{ENVELOPE, envelope_mut, struct_mut},
    names::NameAdjustment,
};
use crate::{
    ConnectRecord, Part, Plugin,
    schemas::{SchemaCache, add_field},
    topics::Rename,
    values::{only, put_struct},
};
use levada_connector_api::{ConnectorConfig, Result, Schema, SchemaType, Str, Value, config::KeyError};
use std::sync::Arc;

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// A regular expression that the whole topic name must match.
    #[config(importance = "high", non_empty)]
    topic_regex: String,
    /// The new topic name, with groups such as `$1`.
    #[config(importance = "high", non_empty)]
    topic_replacement: String,
    /// Whether a field that identifies the original table is added to the key.
    #[config(default = "true")]
    key_enforce_uniqueness: bool,
    /// The name of the key field that identifies the original table.
    #[config(default = "__dbz__physicalTableIdentifier", non_empty)]
    key_field_name: String,
    /// A regular expression that is applied to the original topic name to derive the value of the `key.field.name`
    /// field. By default, the value is the original topic name.
    key_field_regex: Option<String>,
    /// The replacement for key.field.regex.
    key_field_replacement: Option<String>,
    /// How the new schema names are adjusted for Avro.
    #[config(default = "none", importance = "low")]
    schema_name_adjustment_mode: NameAdjustment,
    /// Has no effect: caches are sized automatically.
    #[config(key = "logical.table.cache.size", default = "16", importance = "low")]
    _cache_size: i32,
}

pub(super) struct ByLogicalTableRouter {
    config: Config,
    topic: Rename,
    identifier: Option<Rename>,
    /// By the new topic, as are the envelopes.
    keys: SchemaCache<Arc<str>>,
    envelopes: SchemaCache<Arc<str>>,
}

impl Plugin for ByLogicalTableRouter {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        let topic =
            Rename::new(("topic.regex", &config.topic_regex), ("topic.replacement", &config.topic_replacement))?;
        let identifier = match (config.key_field_regex.as_deref(), config.key_field_replacement.as_deref()) {
            (None | Some(""), _) => None,
            (_, None | Some("")) => return Err(KeyError::missing("key.field.replacement")),
            (Some(regex), Some(replacement)) => {
                Some(Rename::new(("key.field.regex", regex), ("key.field.replacement", replacement))?)
            }
        };
        Ok(Self { config, topic, identifier, keys: SchemaCache::default(), envelopes: SchemaCache::default() })
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let Some(topic) = self.topic.apply(record.topic())?.filter(|topic| !topic.is_empty()) else {
            return Ok(Some(record));
        };
        self.rewrite_key(&mut record, &topic)?;
        if let Some(envelope) = envelope_mut(&mut record) {
            let rename = |old: &Schema| Ok(renamed_envelope(old, &topic, self.config.schema_name_adjustment_mode));
            let schema = self.envelopes.get(&envelope.schema, Arc::clone(&topic), rename)?;
            for (field, value) in schema.fields.iter().zip(&mut envelope.values) {
                if is_row(&field.name)
                    && let Some(row) = struct_mut(value)
                {
                    row.schema = Arc::clone(&field.schema);
                }
            }
            envelope.schema = Arc::clone(&schema);
            *record.part_mut(Part::Value).0 = Some(schema);
        }
        record.set_topic(topic);
        Ok(Some(record))
    }
}

impl ByLogicalTableRouter {
    fn rewrite_key<R: ConnectRecord>(&mut self, record: &mut R, topic: &Arc<str>) -> Result<()> {
        let (schema, key) = record.part_mut(Part::Key);
        let mut key = match std::mem::take(key) {
            Value::Null => {
                *schema = None;
                return Ok(());
            }
            Value::Struct(key) => Arc::unwrap_or_clone(key),
            other => return Err(only("Struct objects", "the key of a routed table", &other)),
        };
        let config = &self.config;
        let schema = self.keys.get(&key.schema, Arc::clone(topic), |old| {
            let mut schema = renamed(old, config.schema_name_adjustment_mode.schema(&format!("{topic}.Key")));
            if config.key_enforce_uniqueness {
                add_field(&mut schema, &config.key_field_name, Arc::new(Schema::new(SchemaType::String)))?;
            }
            Ok(schema)
        })?;
        if config.key_enforce_uniqueness {
            let derived = self.identifier.as_mut().map(|rename| rename.apply(record.topic())).transpose()?.flatten();
            key.values.push(Value::String(Str::from(derived.as_deref().unwrap_or(record.topic()))));
        }
        put_struct(record, Part::Key, schema, key.values);
        Ok(())
    }
}

fn is_row(field: &str) -> bool {
    matches!(field, "before" | "after")
}

fn renamed(schema: &Schema, name: String) -> Schema {
    Schema { name: Some(name), default: None, ..schema.clone() }
}

fn renamed_envelope(old: &Schema, topic: &str, adjustment: NameAdjustment) -> Schema {
    let mut envelope = renamed(old, adjustment.schema(&format!("{topic}{ENVELOPE}")));
    for field in
        envelope.fields.iter_mut().filter(|field| is_row(&field.name) && field.schema.kind == SchemaType::Struct)
    {
        field.schema = Arc::new(renamed(&field.schema, adjustment.schema(&format!("{topic}.Value"))));
    }
    envelope
}
