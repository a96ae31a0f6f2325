//! Single message transforms that a library provides.
//!
//! Implement [`Transform`] and list the type in [`crate::export_transforms!`]. Any connector can then name its class in
//! `transforms.ALIAS.type`. Each task gets its own instance, which sees the task's records in order.

use crate::{Config, ConfigDef, Headers, Result, Schema, Value};
use std::sync::Arc;

/// Changes, drops or rejects one record at a time, for sources and sinks alike.
pub trait Transform: Sized + Send + 'static {
    /// The class name, version and configuration keys.
    fn info() -> TransformInfo;

    /// Creates an instance from the keys below `transforms.ALIAS.`, without that prefix.
    ///
    /// Validation calls this too, and shows the error to the user.
    fn new(config: &Config) -> Result<Self>;

    /// Returns the record to pass on, or `None` to drop it.
    ///
    /// An error fails this record only, subject to `errors.tolerance`. After a retriable error the same record comes again
    /// while `errors.retry.timeout` lasts, before any later record. A panic fails the task.
    fn apply(&mut self, record: Record) -> Result<Option<Record>>;
}

/// Describes a transform class.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TransformInfo {
    /// The name for `transforms.ALIAS.type`. The part after its last dot also works, if it is unambiguous.
    pub class: String,
    /// Other names of the same class.
    pub aliases: Vec<String>,
    /// Version.
    pub version: String,
    /// Its keys, without a prefix.
    pub config_def: ConfigDef,
}

impl TransformInfo {
    /// A class without aliases.
    pub fn new(class: &str, version: &str, config_def: ConfigDef) -> Self {
        Self { class: class.to_owned(), aliases: Vec::new(), version: version.to_owned(), config_def }
    }
}

/// A source or sink record as a transform sees it.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Record {
    /// Topic.
    pub topic: Arc<str>,
    /// Partition, or `None` to let the partitioner choose. A change has no effect on a sink record.
    pub partition: Option<i32>,
    /// The offset of a sink record. A change has no effect.
    pub offset: Option<i64>,
    /// Milliseconds since the epoch.
    pub timestamp: Option<i64>,
    /// Schema of the key.
    pub key_schema: Option<Arc<Schema>>,
    /// Key.
    pub key: Value,
    /// Schema of the value.
    pub value_schema: Option<Arc<Schema>>,
    /// Value; null in a tombstone.
    pub value: Value,
    /// Headers.
    pub headers: Headers,
}

impl Record {
    /// A record with only a topic and a schemaless value.
    pub fn new(topic: impl Into<Arc<str>>, value: Value) -> Self {
        Self {
            topic: topic.into(),
            partition: None,
            offset: None,
            timestamp: None,
            key_schema: None,
            key: Value::Null,
            value_schema: None,
            value,
            headers: Headers::new(),
        }
    }
}
