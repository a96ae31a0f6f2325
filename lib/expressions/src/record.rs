//! A source or sink record as expressions, transforms and predicates see it.

use levada_connector_api::{Headers, Schema, SinkRecord, SourceRecord, Value};
use std::sync::Arc;

/// The part of a record that a `$Key` or `$Value` transform works on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

/// What source and sink records have in common.
pub trait ConnectRecord: Clone + Send + 'static {
    /// Topic.
    fn topic(&self) -> &Arc<str>;

    /// The topic that a sink record was read from.
    fn original_topic(&self) -> &Arc<str> {
        self.topic()
    }

    /// Changes the topic. A sink record remembers the one it was read from.
    fn set_topic(&mut self, topic: Arc<str>);

    /// Partition; `None` where the partitioner is to choose.
    fn partition(&self) -> Option<i32>;

    /// Changes the partition of a source record. A sink record keeps its own, because its offset belongs to it.
    fn set_partition(&mut self, partition: Option<i32>);

    /// Offset, which only a sink's record has.
    fn offset(&self) -> Option<i64>;

    /// Milliseconds since the epoch; `None` where there is none.
    fn timestamp(&self) -> Option<i64>;

    /// Changes the timestamp.
    fn set_timestamp(&mut self, timestamp: Option<i64>);

    /// Headers.
    fn headers(&self) -> &Headers;

    /// The headers, for modification.
    fn headers_mut(&mut self) -> &mut Headers;

    /// The schema and content of the key or the value.
    fn part(&self, part: Part) -> (&Option<Arc<Schema>>, &Value);

    /// The schema and content of the key or the value, for modification.
    fn part_mut(&mut self, part: Part) -> (&mut Option<Arc<Schema>>, &mut Value);

    /// Whether the value is null.
    fn is_tombstone(&self) -> bool {
        self.part(Part::Value).1.is_null()
    }

    /// Replaces the key or the value.
    fn set_part(&mut self, part: Part, schema: Option<Arc<Schema>>, value: Value) {
        let (old_schema, old_value) = self.part_mut(part);
        (*old_schema, *old_value) = (schema, value);
    }
}

macro_rules! halves {
    () => {
        #[inline]
        fn headers(&self) -> &Headers {
            &self.headers
        }

        #[inline]
        fn headers_mut(&mut self) -> &mut Headers {
            &mut self.headers
        }

        #[inline]
        fn topic(&self) -> &Arc<str> {
            &self.topic
        }

        #[inline]
        fn part(&self, part: Part) -> (&Option<Arc<Schema>>, &Value) {
            match part {
                Part::Key => (&self.key_schema, &self.key),
                Part::Value => (&self.value_schema, &self.value),
            }
        }

        #[inline]
        fn part_mut(&mut self, part: Part) -> (&mut Option<Arc<Schema>>, &mut Value) {
            match part {
                Part::Key => (&mut self.key_schema, &mut self.key),
                Part::Value => (&mut self.value_schema, &mut self.value),
            }
        }
    };
}

impl ConnectRecord for SourceRecord {
    halves!();

    #[inline]
    fn set_topic(&mut self, topic: Arc<str>) {
        self.topic = topic;
    }

    #[inline]
    fn partition(&self) -> Option<i32> {
        self.partition
    }

    #[inline]
    fn offset(&self) -> Option<i64> {
        None
    }

    #[inline]
    fn timestamp(&self) -> Option<i64> {
        self.timestamp
    }

    #[inline]
    fn set_partition(&mut self, partition: Option<i32>) {
        self.partition = partition;
    }

    #[inline]
    fn set_timestamp(&mut self, timestamp: Option<i64>) {
        self.timestamp = timestamp;
    }
}

impl ConnectRecord for SinkRecord {
    halves!();

    #[inline]
    fn original_topic(&self) -> &Arc<str> {
        self.original_topic.as_ref().unwrap_or(&self.topic)
    }

    #[inline]
    fn set_topic(&mut self, topic: Arc<str>) {
        if topic != self.topic {
            let read_from = std::mem::replace(&mut self.topic, topic);
            self.original_topic.get_or_insert(read_from);
        }
    }

    #[inline]
    fn partition(&self) -> Option<i32> {
        Some(self.partition)
    }

    #[inline]
    fn offset(&self) -> Option<i64> {
        Some(self.offset)
    }

    #[inline]
    fn timestamp(&self) -> Option<i64> {
        Some(self.timestamp).filter(|timestamp| *timestamp >= 0)
    }

    #[inline]
    fn set_partition(&mut self, _: Option<i32>) {}

    #[inline]
    fn set_timestamp(&mut self, timestamp: Option<i64>) {
        self.timestamp = timestamp.unwrap_or(-1);
    }
}
