//! Finds the rows that their topics would reject. The worker fails the whole task at such a record, so a source with a
//! preset holds it back first. Pure.

use levada_connector_api::{
    Config, Value,
    packed::{Cell, PolledRecord},
};
use std::{collections::HashMap, sync::Arc};

/// The size from which a row is checked.
pub const LARGE_ROW_BYTES: usize = 8 << 10;
/// The size of a record besides its values.
const RECORD_OVERHEAD: usize = 4096;
/// What JSON adds for each column: its name, and its schemas in the old and the new row.
const JSON_COLUMN_BYTES: usize = 1024;
/// The longest number in JSON, with its separator.
const JSON_NUMBER_BYTES: usize = 25;

/// A record that its topic would reject.
#[derive(Debug, thiserror::Error)]
#[error(
    "a row has about {size} bytes, and topic {topic} has max.message.bytes={limit}; shorten the row, exclude its large \
     column, or raise that limit and restart the task"
)]
pub struct Oversized {
    topic: String,
    size: usize,
    limit: usize,
}

/// The limits of the topics that have had large rows. Like the task's producer, it keeps each one.
#[derive(Debug)]
pub struct RecordLimits {
    by_topic: HashMap<Arc<str>, usize>,
    /// The limit of new topics, which applies if the worker does not know a topic's own.
    default: usize,
    is_json: bool,
}

impl RecordLimits {
    /// The limits for a task with this configuration.
    pub fn new(raw: &Config) -> Self {
        let default = raw.get("topic.creation.default.max.message.bytes").and_then(|bytes| bytes.trim().parse().ok());
        let is_json = raw.get("value.converter").is_some_and(|class| class.to_ascii_lowercase().contains("json"));
        Self { by_topic: HashMap::new(), default: default.unwrap_or(usize::MAX), is_json }
    }

    /// Whether the topic's limit has to be looked up before a row of these `bytes` can be checked.
    pub fn is_missing(&self, topic: &str, bytes: usize) -> bool {
        bytes >= LARGE_ROW_BYTES && !self.by_topic.contains_key(topic)
    }

    /// Takes the result of that lookup.
    pub fn found(&mut self, topic: Arc<str>, limit: Option<usize>) {
        self.by_topic.insert(topic, limit.unwrap_or(self.default));
    }

    /// Checks the result of [`Self::row_size`] or [`Self::record_size`].
    pub fn check(&self, topic: &str, size: usize) -> Result<(), Oversized> {
        let (size, limit) = (size + RECORD_OVERHEAD, self.by_topic.get(topic).copied().unwrap_or(usize::MAX));
        if size <= limit { Ok(()) } else { Err(Oversized { topic: topic.to_owned(), size, limit }) }
    }

    /// An upper estimate of a row's serialized size.
    pub fn row_size(&self, row: &[Value]) -> usize {
        row.iter().map(|value| self.column_size() + self.value_size(value)).sum()
    }

    /// The same for a record.
    pub fn record_size(&self, record: &PolledRecord) -> usize {
        match record {
            PolledRecord::Plain(record) => {
                let headers = record.headers.iter().map(|header| &header.value);
                headers.chain([&record.key, &record.value]).map(|value| self.value_size(value)).sum()
            }
            PolledRecord::Packed(template, row) => {
                let size = |index| self.column_size() + row.with_cell(index, |cell| self.cell_size(cell));
                let cells = (0..row.len()).map(size);
                cells.sum::<usize>() + self.value_size(&template.key.value(row))
            }
        }
    }

    fn column_size(&self) -> usize {
        if self.is_json { JSON_COLUMN_BYTES } else { 0 }
    }

    fn cell_size(&self, cell: Cell<'_>) -> usize {
        let escaped = |byte: u8| match byte {
            b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
            ..b' ' => 6,
            _ => 1,
        };
        let length = match cell {
            Cell::Value(value) => return self.value_size(value),
            Cell::Text(text) if self.is_json => text.bytes().map(escaped).sum(),
            Cell::Bytes(bytes) if self.is_json => bytes.len().div_ceil(3) * 4,
            Cell::Text(text) => text.len(),
            Cell::Bytes(bytes) => bytes.len(),
        };
        length + self.integer_size(length as i64)
    }

    /// With a sign and a separator in JSON, and with the index of a union in Avro.
    fn integer_size(&self, number: i64) -> usize {
        let magnitude = number.unsigned_abs().max(1);
        (if self.is_json { magnitude.ilog10() + 3 } else { (magnitude.ilog2() + 1) / 7 + 2 }) as usize
    }

    fn value_size(&self, value: &Value) -> usize {
        match value {
            Value::String(text) => self.cell_size(Cell::Text(text)),
            Value::Bytes(bytes) => self.cell_size(Cell::Bytes(bytes)),
            Value::Struct(fields) => self.row_size(&fields.values),
            Value::Array(items) => items.iter().map(|item| self.value_size(item)).sum(),
            Value::Map(entries) => {
                entries.iter().map(|(key, value)| self.value_size(key) + self.value_size(value)).sum()
            }
            Value::Int8(number) => self.integer_size((*number).into()),
            Value::Int16(number) => self.integer_size((*number).into()),
            Value::Int32(number) => self.integer_size((*number).into()),
            Value::Int64(number) => self.integer_size(*number),
            _ if self.is_json => JSON_NUMBER_BYTES,
            Value::Null | Value::Boolean(_) => 2,
            Value::Float32(_) => 5,
            Value::Float64(_) => 9,
        }
    }
}
