//! Reads the `source` of an event in Debezium's envelope, so that errors can name its table.

use levada_connector_api::{ConnectorError, Value};

/// The field of a struct with this name.
pub(crate) fn member<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    let Value::Struct(fields) = value else { return None };
    fields.values.get(fields.schema.field(name)?.0)
}

/// An event's `source`. It is shared with the event, and outlasts a transform that consumes that.
pub(crate) struct EventSource(Value);

impl EventSource {
    /// `None` for a value that is no change event.
    pub(crate) fn of(event: &Value) -> Option<Self> {
        member(event, "source").filter(|source| member(source, "connector").is_some()).cloned().map(Self)
    }

    /// A member that is a string or a number.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        match member(&self.0, name)? {
            Value::String(text) => Some(text.to_string()),
            Value::Int32(number) => Some(number.to_string()),
            Value::Int64(number) => Some(number.to_string()),
            _ => None,
        }
    }

    /// The table's qualified name.
    pub(crate) fn table(&self) -> Option<String> {
        Some(format!("{}.{}", self.text("schema").or_else(|| self.text("db"))?, self.text("table")?))
    }
}

/// Adds the table to a transform's error, because a topic can have another name, or several tables.
pub(crate) fn with_table(mut error: ConnectorError, source: Option<&EventSource>) -> ConnectorError {
    if let Some(table) = source.and_then(EventSource::table) {
        error.message = format!("a transform has failed for table {table}: {}", error.message);
    }
    error
}
