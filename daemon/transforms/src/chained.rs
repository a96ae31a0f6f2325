//! The operations in which chains of source records and of sink records differ.

use super::{Class, ConnectRecord, Transform};
use levada_connector_api::{Config, Result, SinkRecord, SourceRecord, abi::stage::BatchRecord};

/// A record type to which a chain can be applied.
pub trait Chained: ConnectRecord + BatchRecord {
    /// An instance of `class` for records of this kind.
    fn instance(class: &Class, config: &Config) -> Result<Box<dyn Transform<Self>>>;

    /// Restores the position of `before` in the record that a plugin's transform returned, because a transform must not
    /// change it.
    fn keep_position_of(&mut self, before: &Self);
}

impl Chained for SourceRecord {
    fn instance(class: &Class, config: &Config) -> Result<Box<dyn Transform<Self>>> {
        class.source(config)
    }

    fn keep_position_of(&mut self, _: &Self) {}
}

impl Chained for SinkRecord {
    fn instance(class: &Class, config: &Config) -> Result<Box<dyn Transform<Self>>> {
        class.sink(config)
    }

    fn keep_position_of(&mut self, before: &Self) {
        let topic = std::mem::replace(&mut self.topic, before.topic.clone());
        (self.partition, self.offset, self.timestamp_type) = (before.partition, before.offset, before.timestamp_type);
        self.original_topic.clone_from(&before.original_topic);
        self.set_topic(topic);
    }
}
