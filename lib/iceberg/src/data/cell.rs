//! A borrowed primitive value, so that a row can reach its columns without being built.

use levada_connector_api::Value;

/// A [`Value`] of a primitive field.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Cell<'a> {
    /// No value.
    Null,
    /// A boolean.
    Boolean(bool),
    /// An int or a date.
    Int32(i32),
    /// A long, a time or a timestamp.
    Int64(i64),
    /// A float.
    Float32(f32),
    /// A double.
    Float64(f64),
    /// A string in UTF-8, an unscaled decimal, a UUID or binary data.
    Bytes(&'a [u8]),
}

impl<'a> Cell<'a> {
    /// `None` unless a primitive field can hold the value.
    #[inline]
    pub fn of(value: &'a Value) -> Option<Self> {
        Some(match value {
            Value::Null => Self::Null,
            Value::Boolean(flag) => Self::Boolean(*flag),
            Value::Int32(number) => Self::Int32(*number),
            Value::Int64(number) => Self::Int64(*number),
            Value::Float32(number) => Self::Float32(*number),
            Value::Float64(number) => Self::Float64(*number),
            Value::String(text) => Self::Bytes(text.as_bytes()),
            Value::Bytes(bytes) => Self::Bytes(bytes),
            Value::Int8(_) | Value::Int16(_) | Value::Array(_) | Value::Map(_) | Value::Struct(_) => return None,
        })
    }
}
