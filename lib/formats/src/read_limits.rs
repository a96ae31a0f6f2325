//! Bounds on what readers hold in memory (invariant 9). All of them derive from the size of the largest record.

use crate::FormatError;
use levada_connector_api::Value;
use std::fmt::Display;

/// Maximum columns of a table.
pub const MAX_COLUMNS: usize = 65_536;

const DEFAULT_RECORD_BYTES: usize = 16 * 1024 * 1024;

/// Memory that an xz decoder may take (invariant 9). `xz -9` needs 65 MiB.
pub const XZ_MEMORY_KIB: u32 = 130 * 1024;

/// The limits of a reader. Errors name the key `max.record.bytes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLimits {
    record_bytes: usize,
}

impl Default for ReadLimits {
    fn default() -> Self {
        Self::new(DEFAULT_RECORD_BYTES)
    }
}

impl ReadLimits {
    /// For records of up to `record_bytes` after decompression.
    pub const fn new(record_bytes: usize) -> Self {
        Self { record_bytes }
    }

    /// Size of the largest record.
    #[inline]
    pub const fn record_bytes(self) -> usize {
        self.record_bytes
    }

    /// Maximum values in a record, at any depth. A value of one byte in a file can take a hundred in memory.
    pub fn values(self) -> usize {
        self.buffer_bytes(1) / 16
    }

    /// The limit of something that holds many records, such as a block. A small record limit does not lower it.
    pub fn buffer_bytes(self, records: usize) -> usize {
        self.record_bytes.max(DEFAULT_RECORD_BYTES).saturating_mul(records)
    }

    /// The error for a record, described by `what`, that is too large.
    pub fn too_large(self, what: impl Display) -> FormatError {
        Self::exceeded(what, self.record_bytes, "bytes")
    }

    /// The error for a record, described by `what`, that has too many values.
    pub fn too_many_values(self, what: impl Display) -> FormatError {
        Self::exceeded(what, self.values(), "values")
    }

    /// The error for any limit that derives from the record limit.
    pub fn exceeded(what: impl Display, limit: usize, unit: &str) -> FormatError {
        FormatError::file(format!("{what} has more than {limit} {unit}; raise `max.record.bytes` if that is intended"))
    }
}

/// How large a value is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ValueSize {
    /// Bytes of its strings and byte arrays.
    pub bytes: usize,
    /// Values in it, itself included.
    pub values: usize,
}

impl std::ops::Add for ValueSize {
    type Output = Self;

    #[inline]
    fn add(self, other: Self) -> Self {
        Self { bytes: self.bytes + other.bytes, values: self.values + other.values }
    }
}

impl ValueSize {
    /// Measures a value.
    pub fn of(value: &Value) -> Self {
        let mut size = Self::default();
        size.count(value);
        size
    }

    /// About how much memory it takes.
    #[inline]
    pub fn memory(self) -> usize {
        self.bytes + self.values * size_of::<Value>()
    }

    fn count(&mut self, value: &Value) {
        self.values += 1;
        match value {
            Value::String(text) => self.bytes += text.len(),
            Value::Bytes(bytes) => self.bytes += bytes.len(),
            Value::Array(items) => items.iter().for_each(|item| self.count(item)),
            Value::Struct(fields) => fields.values.iter().for_each(|field| self.count(field)),
            Value::Map(entries) => {
                for (key, value) in entries {
                    self.count(key);
                    self.count(value);
                }
            }
            _ => {}
        }
    }
}
