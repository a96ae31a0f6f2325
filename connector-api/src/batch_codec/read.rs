//! Reads numbers, strings and values from untrusted bytes.

use super::{MAX_DEPTH, NONE, read_schema::SchemaTable, tag};
use crate::{ConnectorError, Header, Headers, Result, Schema, Str, Value};
use bytes::Bytes;
use std::{ops::Range, sync::Arc};

/// A cursor over a batch.
pub(super) struct Reader {
    bytes: Bytes,
    at: usize,
    /// The last list of headers that was not empty, and the range of its encoding.
    last_headers: Option<(Headers, Range<usize>)>,
}

impl Reader {
    pub(super) fn new(bytes: Bytes) -> Self {
        Self { bytes, at: 0, last_headers: None }
    }

    /// The error for malformed input at the current position.
    #[cold]
    pub(super) fn broken(&self, what: &str) -> ConnectorError {
        ConnectorError::fatal(format!("the record batch is malformed at byte {}: {what}", self.at))
    }

    #[cold]
    pub(super) fn invalid_text(&self) -> ConnectorError {
        self.broken("a string is not valid UTF-8")
    }

    /// The whole batch.
    pub(super) fn source(&self) -> &Bytes {
        &self.bytes
    }

    pub(super) fn position(&self) -> usize {
        self.at
    }

    /// Returns to an earlier position.
    pub(super) fn rewind(&mut self, position: usize) {
        self.at = position;
    }

    /// The next number, which stays unread.
    #[inline]
    pub(super) fn peek_u32(&self) -> Option<u32> {
        self.bytes.get(self.at..)?.first_chunk().copied().map(u32::from_le_bytes)
    }

    /// Bytes that are left.
    pub(super) fn left(&self) -> usize {
        self.bytes.len() - self.at
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let found = self.bytes.get(self.at..).and_then(|rest| rest.first_chunk::<N>()).copied();
        let Some(array) = found else { return Err(self.broken("it is truncated")) };
        self.at += N;
        Ok(array)
    }

    #[inline]
    pub(super) fn u8(&mut self) -> Result<u8> {
        self.array::<1>().map(u8::from_le_bytes)
    }

    #[inline]
    pub(super) fn u32(&mut self) -> Result<u32> {
        self.array().map(u32::from_le_bytes)
    }

    #[inline]
    pub(super) fn i32(&mut self) -> Result<i32> {
        self.array().map(i32::from_le_bytes)
    }

    #[inline]
    pub(super) fn i64(&mut self) -> Result<i64> {
        self.array().map(i64::from_le_bytes)
    }

    /// Skips length-prefixed bytes, and returns their range in [`Self::source`].
    #[inline]
    pub(super) fn range(&mut self) -> Result<Range<usize>> {
        let end = self.end()?;
        Ok(std::mem::replace(&mut self.at, end)..end)
    }

    /// Reads length-prefixed bytes.
    pub(super) fn bytes(&mut self) -> Result<Bytes> {
        self.range().map(|range| self.bytes.slice(range))
    }

    /// Reads a length-prefixed UTF-8 string.
    pub(super) fn text(&mut self) -> Result<Str> {
        let bytes = self.bytes()?;
        Str::from_utf8(bytes).map_err(|_| self.invalid_text())
    }

    /// Reads a count of items of at least `least` bytes each. The count is checked against the remaining bytes, so it
    /// is safe to allocate that many items.
    #[inline]
    pub(super) fn count(&mut self, least: usize) -> Result<usize> {
        let count = self.u32()? as usize;
        if count > self.left() / least.max(1) {
            return Err(self.broken("a count exceeds what the remaining bytes can hold"));
        }
        Ok(count)
    }

    /// Reads the length of a part, and returns the position of its end.
    #[inline]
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
    #[inline]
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

    /// The schema of a struct, whose fields follow.
    pub(super) fn struct_schema<'a>(&mut self, schemas: &'a SchemaTable) -> Result<&'a Arc<Schema>> {
        let schema = schemas.get(self.u32()?).ok_or_else(|| self.broken("a struct has no schema"))?;
        if schema.fields.len() > self.left() {
            return Err(self.broken("it is truncated"));
        }
        Ok(schema)
    }

    /// A list of headers. Consecutive records with equal headers share one list, which is then converted only once.
    pub(super) fn headers(&mut self, schemas: &SchemaTable) -> Result<Headers> {
        let start = self.at;
        if let Some((headers, range)) = &self.last_headers
            && self.bytes[start..].starts_with(&self.bytes[range.clone()])
        {
            self.at += range.len();
            return Ok(headers.clone());
        }

        let mut headers = Headers::new();
        for _ in 0..self.count(9)? {
            headers.push(Header { key: self.text()?, schema: self.schema(schemas)?, value: self.value(schemas, 0)? });
        }

        if !headers.is_empty() {
            self.last_headers = Some((headers.clone(), start..self.at));
        }
        Ok(headers)
    }

    #[inline]
    pub(super) fn check_depth(&self, depth: u32) -> Result<()> {
        if depth > MAX_DEPTH { Err(self.broken("a value is nested too deep")) } else { Ok(()) }
    }

    /// A tagged value.
    #[inline]
    pub(super) fn value(&mut self, schemas: &SchemaTable, depth: u32) -> Result<Value> {
        self.check_depth(depth)?;
        let found = self.u8()?;
        self.tagged(found, schemas, depth)
    }

    /// The null, Boolean or number after the tag `found`.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "the caller's match on the result then merges with this one")]
    pub(super) fn scalar(&mut self, found: u8) -> Result<Value> {
        Ok(match found {
            tag::NULL => Value::Null,
            tag::BOOLEAN => Value::Boolean(match self.u8()? {
                0 => false,
                1 => true,
                _ => return Err(self.broken("a boolean is neither 0 nor 1")),
            }),
            tag::INT8 => Value::Int8(i8::from_le_bytes(self.array()?)),
            tag::INT16 => Value::Int16(i16::from_le_bytes(self.array()?)),
            tag::INT32 => Value::Int32(i32::from_le_bytes(self.array()?)),
            tag::INT64 => Value::Int64(i64::from_le_bytes(self.array()?)),
            tag::FLOAT32 => Value::Float32(f32::from_le_bytes(self.array()?)),
            tag::FLOAT64 => Value::Float64(f64::from_le_bytes(self.array()?)),
            _ => return Err(self.broken("a value has an unknown tag")),
        })
    }

    /// The value after the tag `found`.
    pub(super) fn tagged(&mut self, found: u8, schemas: &SchemaTable, depth: u32) -> Result<Value> {
        Ok(match found {
            tag::STRING => Value::String(self.text()?),
            tag::BYTES => Value::Bytes(self.bytes()?),
            tag::ARRAY => {
                let count = self.count(1)?;
                Value::Array(self.values(schemas, count, depth)?)
            }
            tag::MAP => {
                let count = self.count(2)?;
                let mut entries = Vec::new();
                for _ in 0..count {
                    entries.push((self.value(schemas, depth + 1)?, self.value(schemas, depth + 1)?));
                }
                Value::Map(entries)
            }
            tag::STRUCT => {
                let schema = self.struct_schema(schemas)?;
                Value::structure(Arc::clone(schema), self.values(schemas, schema.fields.len(), depth)?)
            }
            _ => self.scalar(found)?,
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
