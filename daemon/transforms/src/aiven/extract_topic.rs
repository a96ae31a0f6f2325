//! `ExtractTopic`: takes the topic from the key, the value, or one of their fields.

use crate::{
    ConnectRecord, Part, Plugin,
    topics::TopicExtractor,
    values::{member, only},
};
use levada_connector_api::{ConnectorConfig, Result, Value, config::KeyError};

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// The field that holds the topic. By default, it is the whole key or value.
    #[config(default = "")]
    field_name: String,
    /// Whether a record in which the topic name is missing or null keeps its topic. Otherwise such a record is an
    /// error.
    #[config(default = "false")]
    skip_missing_or_null: bool,
}

pub(super) struct ExtractTopic {
    part: Part,
    field: String,
    extractor: TopicExtractor,
}

impl Plugin for ExtractTopic {
    type Config = Config;

    fn new(part: Part, config: Config) -> Result<Self, KeyError> {
        Ok(Self {
            part,
            field: config.field_name,
            extractor: TopicExtractor::new("field.name", config.skip_missing_or_null),
        })
    }

    fn required_fields(&self) -> Vec<Vec<String>> {
        let path = Vec::from_iter((!self.field.is_empty()).then(|| self.field.clone()));
        Vec::from_iter((self.part == Part::Value).then_some(path))
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let (schema, value) = match record.part(self.part) {
            (schema, whole) if self.field.is_empty() => (schema.as_ref(), whole),
            (_, parent @ (Value::Struct(_) | Value::Map(_))) => {
                member(parent, &self.field).unwrap_or((None, &Value::Null))
            }
            (_, other) => return Err(only("Struct and Map objects", "extracting the topic", other)),
        };
        let topic = self.extractor.topic(value, schema.map(|schema| &**schema), &record)?;
        record.set_topic(topic);
        Ok(Some(record))
    }
}
