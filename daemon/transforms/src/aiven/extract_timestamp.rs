//! `ExtractTimestamp`: takes the record's timestamp from a field.

use crate::{ConnectRecord, Part, Plugin, values::member};
use levada_connector_api::{ConfigEnum, ConnectorConfig, ConnectorError, Result, Value, config::KeyError};
use levada_expressions::epoch_millis;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
enum Resolution {
    Milliseconds,
    Seconds,
}

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// The field that holds the timestamp: a 64-bit integer, or a Connect or Debezium timestamp or date.
    #[config(importance = "high", non_empty)]
    field_name: String,
    /// The unit of an integer that has no logical type.
    #[config(default = "milliseconds", importance = "low")]
    timestamp_resolution: Resolution,
}

pub(super) struct ExtractTimestamp(Part, Config);

impl Plugin for ExtractTimestamp {
    type Config = Config;

    fn new(part: Part, config: Config) -> Result<Self, KeyError> {
        Ok(Self(part, config))
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let Self(part, Config { field_name, timestamp_resolution }) = self;
        let millis = member(record.part(*part).1, field_name).and_then(|(schema, value)| {
            schema.and_then(|schema| epoch_millis(value, schema)).or(match (value, *timestamp_resolution) {
                (Value::Int64(millis), Resolution::Milliseconds) => Some(*millis),
                (Value::Int64(seconds), Resolution::Seconds) => seconds.checked_mul(1000),
                _ => None,
            })
        });
        let millis = millis.ok_or_else(|| {
            ConnectorError::data(format!(
                "field {field_name}, which field.name names, must be a 64-bit integer or a timestamp"
            ))
        })?;
        record.set_timestamp(Some(millis));
        Ok(Some(record))
    }
}
