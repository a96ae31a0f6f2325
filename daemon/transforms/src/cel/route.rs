//! `CelRoute`: sets the topic to the result of an expression.

use super::{NullHandling, compile, record_error};
use crate::{ConnectRecord, Part, Plugin, topics::TopicNames, unavailable::Placeholder};
use levada_connector_api::{ConnectorConfig, Result, config::KeyError};
use levada_expressions::{Dialect, Expression, Kind};
use std::sync::Arc;

#[derive(Debug, ConnectorConfig)]
pub(crate) struct Config {
    /// A CEL expression that returns the topic, such as `'orders.' + value.country`. Null leaves the topic unchanged.
    #[config(importance = "high", width = "long")]
    topic: String,
    /// Whether tombstones keep their topic, are dropped, or are evaluated with a null `value`.
    #[config(key = "null.handling.mode", default = "keep")]
    tombstones: NullHandling,
}

pub(crate) struct CelRoute {
    /// The configuration key of the expression.
    key: &'static str,
    topic: Expression,
    tombstones: NullHandling,
    names: TopicNames,
}

impl CelRoute {
    pub(crate) fn compile(
        key: &'static str,
        source: &str,
        dialect: Dialect,
        tombstones: NullHandling,
    ) -> Result<Self, KeyError> {
        Ok(Self {
            key,
            topic: compile(key, source, dialect, Some(Kind::String))?,
            tombstones,
            names: TopicNames::default(),
        })
    }
}

impl Plugin for CelRoute {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        Self::compile("topic", &config.topic, Dialect::Cel, config.tombstones)
    }

    fn set_placeholder(&mut self, placeholder: &Arc<Placeholder>) {
        self.topic.set_placeholder(placeholder);
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        if record.is_tombstone() && self.tombstones != NullHandling::Evaluate {
            return Ok((self.tombstones == NullHandling::Keep).then_some(record));
        }
        if let Some(name) = self.topic.string(&record).map_err(|error| record_error(self.key, &error))? {
            let topic = self.names.get(&name, &record, self.key)?;
            record.set_topic(topic);
        }
        Ok(Some(record))
    }
}
