//! `DmsTransform`: replaces a message of AWS Database Migration Service with its row, and adds the metadata of the change.

use super::CDC_FIELD;
use crate::{
    ConnectRecord, Part, Plugin,
    values::{entry, only, put},
};
use levada_connector_api::{ConnectorConfig, ConnectorError, Result, Value, config::KeyError};

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {}

pub(super) struct DmsTransform;

impl Plugin for DmsTransform {
    type Config = Config;

    fn new(_: Part, _: Config) -> Result<Self, KeyError> {
        Ok(Self)
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let message = match record.part(Part::Value) {
            (_, Value::Null) => return Ok(Some(record)),
            (None, Value::Map(message)) => message,
            (_, other) => return Err(only("Map objects in absence of a schema", "DMS transform", other)),
        };
        // Control messages have no data.
        let (Some(Value::Map(row)), Some(Value::Map(metadata))) = (entry(message, "data"), entry(message, "metadata"))
        else {
            return Ok(None);
        };
        let string = |name: &str| match entry(metadata, name) {
            Some(Value::String(text)) => Some(text.as_str()),
            _ => None,
        };
        let op = match string("operation") {
            Some("update") => "U",
            Some("delete") => "D",
            Some(_) => "I",
            None => return Err(ConnectorError::data("the value is not a DMS message: it has no metadata.operation")),
        };
        let [schema, table] = ["schema-name", "table-name"].map(|name| string(name).unwrap_or("null"));
        let cdc = vec![
            (Value::string("op"), Value::string(op)),
            (Value::string("ts"), entry(metadata, "timestamp").cloned().unwrap_or_default()),
            (Value::string("source"), Value::string(format!("{schema}.{table}"))),
        ];
        let mut row = row.clone();
        put(&mut row, CDC_FIELD, Value::Map(cdc));
        record.set_part(Part::Value, None, Value::Map(row));
        Ok(Some(record))
    }
}
