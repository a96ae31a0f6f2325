//! The keys of `PartitionRouting`, and how it finds the fields to hash.

use super::hash::HashFunction;
use crate::{
    ConnectRecord, Part, Plugin,
    debezium::envelope::{envelope, string},
    values::get,
};
use levada_connector_api::{ConnectorConfig, ConnectorError, Field, Result, Struct, Value, config::KeyError};

#[derive(Debug, ConnectorConfig)]
pub(in crate::debezium) struct Config {
    /// The fields to hash, such as `change.customer_id` or `source.table`. `change` is `before` in a delete and `after`
    /// otherwise. Fields that are missing or null are skipped.
    #[config(key = "partition.payload.fields", importance = "high", non_empty)]
    fields: Vec<String>,
    /// The number of partitions to use. The topic must have at least as many.
    #[config(key = "partition.topic.num", importance = "high", min = 1)]
    partitions: i32,
    /// The hash function that maps the fields to a partition: `java` or `murmur`.
    #[config(key = "partition.hash.function", default = "java", importance = "low")]
    function: HashFunction,
}

pub(in crate::debezium) struct PartitionRouting(Config);

impl Plugin for PartitionRouting {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        if config.fields.iter().any(String::is_empty) {
            return Err(KeyError::invalid(
                "partition.payload.fields",
                &config.fields.join(","),
                "remove the empty element",
            ));
        }
        Ok(Self(config))
    }

    fn required_fields(&self) -> Vec<Vec<String>> {
        // Only the row after a change has unavailable values.
        let name = |name: &str| if name.trim() == "change" { "after" } else { name.trim() }.to_owned();
        self.0.fields.iter().map(|path| path.split('.').map(name).collect()).collect()
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let Some(event) = envelope(&record).filter(|event| !matches!(string(event, "op"), Some("t" | "m"))) else {
            return Ok(Some(record));
        };
        if record.offset().is_some() {
            return Err(ConnectorError::data(
                "a sink cannot change a record's partition; move PartitionRouting to the source",
            ));
        }
        let mut sum = None;
        for path in &self.0.fields {
            if let Some((field, value)) = find(event, path)? {
                sum = Some(self.0.function.hash(value, &field.schema).wrapping_add(sum.unwrap_or(0)));
            }
        }
        if let Some(sum) = sum {
            record.set_partition(Some((sum & i32::MAX) % i32::MAX % self.0.partitions));
        }
        Ok(Some(record))
    }
}

/// Finds a field by its path. A null struct on the path is an error, because skipping the field would send a row's
/// delete event to another partition than its other events.
fn find<'a>(event: &'a Struct, path: &str) -> Result<Option<(&'a Field, &'a Value)>> {
    let mut names = path.split('.').map(str::trim);
    let last = names.next_back().unwrap_or_default();
    let mut parent = event;
    for name in names {
        let name = match name {
            "change" if string(event, "op") == Some("d") => "before",
            "change" => "after",
            name => name,
        };
        parent = match get(parent, name) {
            Some((_, Value::Struct(nested))) => nested,
            Some((_, Value::Null)) => {
                return Err(ConnectorError::data(format!(
                    "cannot read {path}, because {name} is null in this event; write change.{last} in partition.payload.fields"
                )));
            }
            _ => return Ok(None),
        };
    }
    Ok(get(parent, last).filter(|(_, value)| !value.is_null()))
}
