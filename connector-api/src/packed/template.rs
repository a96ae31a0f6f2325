//! What packed records share.

use super::Row;
use crate::{Headers, Schema, SourceRecord, Value};
use std::sync::Arc;

/// A key, a value or a field in a template.
#[derive(Clone, Debug, PartialEq)]
pub enum Part {
    /// The same value in every record.
    Constant(Value),
    /// The cell of the record's row with this index. Several parts may name the same cell.
    Cell(usize),
    /// A struct of this schema, with one part for each field.
    Struct(Arc<Schema>, Vec<Part>),
}

impl Part {
    /// Null in every record.
    pub const NULL: Self = Self::Constant(Value::Null);

    /// A struct whose fields are consecutive cells, beginning with the cell `first`.
    pub fn cells(schema: &Arc<Schema>, first: usize) -> Self {
        Self::Struct(Arc::clone(schema), (first..first + schema.fields.len()).map(Self::Cell).collect())
    }

    /// The value of the part with the cells of `row`.
    pub fn value(&self, row: &Row) -> Value {
        self.build(&|index| row.value(index))
    }

    fn build(&self, cell: &impl Fn(usize) -> Value) -> Value {
        match self {
            Self::Constant(value) => value.clone(),
            Self::Cell(index) => cell(*index),
            Self::Struct(schema, parts) => {
                Value::structure(Arc::clone(schema), parts.iter().map(|part| part.build(cell)).collect())
            }
        }
    }

    fn schema(&self) -> Option<Arc<Schema>> {
        match self {
            Self::Struct(schema, _) => Some(Arc::clone(schema)),
            Self::Constant(_) | Self::Cell(_) => None,
        }
    }
}

/// A [`SourceRecord`] with cells in place of some values. The partitioner chooses the partition, and the timestamp is
/// the time of the append.
///
/// The worker recognizes a template by the address of its `Arc`. So build it once, and use it for many records.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RecordTemplate {
    /// Topic.
    pub topic: Arc<str>,
    /// Schema of the key.
    pub key_schema: Option<Arc<Schema>>,
    /// Key.
    pub key: Part,
    /// Schema of the value.
    pub value_schema: Option<Arc<Schema>>,
    /// Value.
    pub value: Part,
    /// Headers.
    pub headers: Headers,
}

impl RecordTemplate {
    /// A template without key and headers. If `value` is a [`Part::Struct`], its schema is that of the value.
    pub fn new(topic: impl Into<Arc<str>>, value: Part) -> Self {
        let (topic, value_schema) = (topic.into(), value.schema());
        Self { topic, key_schema: None, key: Part::NULL, value_schema, value, headers: Headers::new() }
    }

    /// The same template with a key. If `key` is a [`Part::Struct`], its schema is that of the key.
    pub fn with_key(self, key: Part) -> Self {
        Self { key_schema: key.schema(), key, ..self }
    }

    /// The same template with headers.
    pub fn with_headers(self, headers: Headers) -> Self {
        Self { headers, ..self }
    }

    /// The record with the values of `row`.
    pub fn record(&self, row: Row) -> SourceRecord {
        let cell = row.into_values();
        SourceRecord {
            topic: Arc::clone(&self.topic),
            partition: None,
            key_schema: self.key_schema.clone(),
            key: self.key.build(&cell),
            value_schema: self.value_schema.clone(),
            value: self.value.build(&cell),
            timestamp: None,
            headers: self.headers.clone(),
        }
    }
}
