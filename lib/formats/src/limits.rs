//! Limits that all schema languages share (invariant 9).
//!
//! Names and references let a small schema expand into a huge one, and a schema lets a few bytes expand into many
//! values.

use levada_connector_api::Value;
use std::cell::Cell;

/// Levels of a schema, counted through its names and references.
const MAX_DEPTH: usize = 100;
/// Rough memory of a schema whose references are written out.
const MAX_BYTES: usize = 64 << 20;
/// Rough memory of one type without its names and parameters.
const TYPE_BYTES: usize = 256;
/// Rough memory of one value in a default.
pub(crate) const VALUE_BYTES: usize = 64;
/// Values in one decoded record, nested ones included.
pub(crate) const MAX_VALUES: usize = 4_000_000;
/// What a struct counts for beside its fields.
pub(crate) const STRUCT_VALUES: usize = 2;

/// A limit that was exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LimitError {
    /// The depth of a schema.
    #[error("the schema is more than {MAX_DEPTH} levels deep when its references are written out")]
    SchemaDepth,
    /// The size of a schema.
    #[error("the schema is too large when its references are written out: over {} MiB", MAX_BYTES >> 20)]
    SchemaSize,
    /// The values of a record.
    #[error("the record has more than {MAX_VALUES} values")]
    Values,
}

/// The resources used while expanding one schema into Connect's model, which has no references.
#[derive(Debug, Default)]
pub struct Expansion {
    bytes: usize,
}

impl Expansion {
    /// Counts a type at `depth` whose names and parameters take `bytes`.
    pub fn count(&mut self, depth: usize, bytes: usize) -> Result<(), LimitError> {
        if depth > MAX_DEPTH {
            return Err(LimitError::SchemaDepth);
        }
        self.add(TYPE_BYTES + bytes)
    }

    /// Counts memory that is not a type of its own.
    pub(crate) fn add(&mut self, bytes: usize) -> Result<(), LimitError> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > MAX_BYTES { Err(LimitError::SchemaSize) } else { Ok(()) }
    }

    /// Counts a default with its shared parts written out: defaults that include defaults multiply.
    pub(crate) fn add_value(&mut self, value: &Value) -> Result<(), LimitError> {
        self.add(VALUE_BYTES)?;
        match value {
            Value::String(text) => self.add(text.len()),
            Value::Bytes(bytes) => self.add(bytes.len()),
            Value::Array(items) => items.iter().try_for_each(|item| self.add_value(item)),
            Value::Map(entries) => {
                entries.iter().flat_map(|(key, item)| [key, item]).try_for_each(|it| self.add_value(it))
            }
            Value::Struct(structure) => structure.values.iter().try_for_each(|item| self.add_value(item)),
            _ => Ok(()),
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// The values that decoding one record has produced.
#[derive(Debug, Default)]
pub struct ValueCount(Cell<usize>);

impl ValueCount {
    /// Counts a struct with `fields` fields.
    #[inline]
    pub fn add_struct(&self, fields: usize) -> Result<(), LimitError> {
        self.add(fields + STRUCT_VALUES)
    }

    /// Counts what a clone of `value` allocates, and clones it.
    pub fn clone_of(&self, value: &Value) -> Result<Value, LimitError> {
        self.add(owned_values(value)).map(|()| value.clone())
    }

    /// The values so far.
    #[inline]
    pub fn total(&self) -> usize {
        self.0.get()
    }

    /// Counts values.
    #[inline]
    pub fn add(&self, values: usize) -> Result<(), LimitError> {
        self.0.set(self.0.get().saturating_add(values));
        if self.0.get() > MAX_VALUES { Err(LimitError::Values) } else { Ok(()) }
    }
}

/// Structs and strings are shared between clones.
fn owned_values(value: &Value) -> usize {
    match value {
        Value::Array(items) => items.iter().map(|item| 1 + owned_values(item)).sum(),
        Value::Map(entries) => entries.iter().map(|(key, item)| 2 + owned_values(key) + owned_values(item)).sum(),
        _ => 0,
    }
}
