//! The settings of a sink: its topic, formats and partitioner.

use crate::{
    format::{Format, Formats},
    operator::sink::Partitioner,
};
use std::{fmt, sync::Arc};

/// A topic for results. A name is enough: `stream.to("totals")`.
pub struct Produced<K, V> {
    pub(crate) topic: Arc<str>,
    pub(crate) partitioner: Option<Partitioner<K, V>>,
    pub(crate) formats: Formats,
}

impl<K, V> Produced<K, V> {
    /// A topic; records go to the partition of their key, as with Kafka's own producer.
    pub fn topic(name: &str) -> Self {
        Self { topic: name.into(), partitioner: None, formats: Formats::default() }
    }

    /// Writes [`crate::Json`] keys in the format of a sink's `key.converter`.
    pub fn with_key_format(mut self, format: Format) -> Self {
        self.formats.key = Some(format);
        self
    }

    /// Writes [`crate::Json`] values in the format of a sink's `value.converter`.
    pub fn with_value_format(mut self, format: Format) -> Self {
        self.formats.value = Some(format);
        self
    }

    /// Chooses the partition by key and value; `None` selects the default partitioner.
    pub fn with_partitioner(self, partitioner: impl Fn(&K, &V) -> Option<i32> + Send + Sync + 'static) -> Self {
        Self { partitioner: Some(Arc::new(partitioner)), ..self }
    }
}

impl<K, V> From<&str> for Produced<K, V> {
    fn from(topic: &str) -> Self {
        Self::topic(topic)
    }
}

impl<K, V> From<String> for Produced<K, V> {
    fn from(topic: String) -> Self {
        Self::topic(&topic)
    }
}

impl<K, V> fmt::Debug for Produced<K, V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Produced({})", self.topic)
    }
}
