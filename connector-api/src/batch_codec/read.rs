//! Reads numbers, strings and values from untrusted bytes.

use super::{MAX_DEPTH, NONE, read_schema::SchemaTable};
use crate::{ConnectorError, Result, Schema, Str, Value};
use bytes::Bytes;
use std::sync::Arc;

/// A cursor over a batch.
pub(super) struct Reader {
    bytes: Bytes,
    at: usize,
}

impl Reader {
    pub(super) fn new(bytes: Bytes) -> Self {
        Self { bytes, at: 0 }
    }

    /// The error for malformed input at the current position.
    pub(super) fn broken(&self, what: &str) -> ConnectorError {
        ConnectorError::fatal(format!("the record batch is malformed at byte {}: {what}", self.at))
    }

    /// Bytes that are left.
    pub(super) fn left(&self) -> usize {
        self.bytes.len() - self.at
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let found = self.bytes.get(self.at..).and_then(|rest| rest.first_chunk::<N>()).copied();
        let array = found.ok_or_else(|| self.broken("it is truncated"))?;
        self.at += N;
        Ok(array)
    }

    pub(super) fn u8(&mut self) -> Result<u8> {
        self.array::<1>().map(u8::from_le_bytes)
    }

    pub(super) fn u32(&mut self) -> Result<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(super) fn i32(&mut self) -> Result<i32> {
        self.array().map(i32::from_le_bytes)
    }

    pub(super) fn i64(&mut self) -> Result<i64> {
        self.array().map(i64::from_le_bytes)
    }

    /// Reads length-prefixed bytes.
    pub(super) fn bytes(&mut self) -> Result<Bytes> {
        let len = self.u32()? as usize;
        if len > self.left() {
            return Err(self.broken("a length exceeds the remaining bytes"));
        }
        let bytes = self.bytes.slice(self.at..self.at + len);
        self.at += len;
        Ok(bytes)
    }

    /// Reads a length-prefixed UTF-8 string.
    pub(super) fn text(&mut self) -> Result<Str> {
        let bytes = self.bytes()?;
        Str::from_utf8(bytes).map_err(|_| self.broken("a string is not valid UTF-8"))
    }

    /// Reads a count of items of at least `least` bytes each. The count is checked against the remaining bytes, so it
    /// is safe to allocate that many items.
    pub(super) fn count(&mut self, least: usize) -> Result<usize> {
        let count = self.u32()? as usize;
        if count > self.left() / least.max(1) {
            return Err(self.broken("a count exceeds what the remaining bytes can hold"));
        }
        Ok(count)
    }

    /// Reads the length of a part, and returns the position of its end.
    pub(super) fn end(&mut self) -> Result<usize> {
        let len = self.u32()? as usize;
        if len > self.left() {
            return Err(self.broken("a length exceeds the remaining bytes"));
        }
        Ok(self.at + len)
    }

    /// How many bytes a part still has up to its end.
    pub(super) fn left_before(&self, end: usize) -> usize {
        end.saturating_sub(self.at)
    }

    /// Skips the unknown remainder of a part.
    pub(super) fn leave(&mut self, end: usize) -> Result<()> {
        if self.at > end {
            return Err(self.broken("a part is longer than its length"));
        }
        self.at = end;
        Ok(())
    }

    /// A schema, or none.
    pub(super) fn schema(&mut self, schemas: &SchemaTable) -> Result<Option<Arc<Schema>>> {
        let index = self.u32()?;
        if index == NONE {
            return Ok(None);
        }
        let schema = schemas.get(index).ok_or_else(|| self.broken("there is no schema with that index"))?;
        Ok(Some(Arc::clone(schema)))
    }

    /// A tagged value.
    pub(super) fn value(&mut self, schemas: &SchemaTable, depth: u32) -> Result<Value> {
        if depth > MAX_DEPTH {
            return Err(self.broken("a value is nested too deep"));
        }
        Ok(match self.u8()? {
            0 => Value::Null,
            1 => Value::Boolean(match self.u8()? {
                0 => false,
                1 => true,
                _ => return Err(self.broken("a boolean is neither 0 nor 1")),
            }),
            2 => Value::Int8(self.array().map(i8::from_le_bytes)?),
            3 => Value::Int16(self.array().map(i16::from_le_bytes)?),
            4 => Value::Int32(self.i32()?),
            5 => Value::Int64(self.i64()?),
            6 => Value::Float32(self.array().map(f32::from_le_bytes)?),
            7 => Value::Float64(self.array().map(f64::from_le_bytes)?),
            8 => Value::String(self.text()?),
            9 => Value::Bytes(self.bytes()?),
            10 => {
                let count = self.count(1)?;
                Value::Array(self.values(schemas, count, depth)?)
            }
            11 => {
                let count = self.count(2)?;
                let mut entries = Vec::new();
                for _ in 0..count {
                    entries.push((self.value(schemas, depth + 1)?, self.value(schemas, depth + 1)?));
                }
                Value::Map(entries)
            }
            12 => {
                let Some(schema) = self.schema(schemas)? else {
                    return Err(self.broken("a struct has no schema"));
                };
                let values = self.values(schemas, schema.fields.len(), depth)?;
                Value::structure(schema, values)
            }
            _ => return Err(self.broken("a value has an unknown tag")),
        })
    }

    fn values(&mut self, schemas: &SchemaTable, count: usize, depth: u32) -> Result<Vec<Value>> {
        // Grows as values are read, not by the count: a null takes one byte in the batch and forty in memory.
        let mut values = Vec::with_capacity(count.min(64));
        for _ in 0..count {
            values.push(self.value(schemas, depth + 1)?);
        }
        Ok(values)
    }
}
