//! Converters between records' bytes and Connect values.
//!
//! Called by the task runners for each key, value and header, and by nobody else; so the byte paths
//! are built to copy nothing where the value is bytes or text already.

mod bytes_converter;
mod catalog;
mod error;
#[cfg(test)]
mod golden_tests;
mod json;
mod plugin;
mod primitive;
mod schema;
mod simple_header;
mod string;
mod values_text;

pub(crate) use bytes_converter::ByteArrayConverter;
pub use catalog::{converters, create, create_header, create_with, is_built_in};
pub use error::ConvertError;
pub(crate) use json::DecimalFormat;
pub use json::JsonConverter;
pub use levada_java::values::SchemaAndValue;
pub use plugin::{PluginConverter, RecordPart, raw_headers, serialized_bytes, serialized_header, serialized_value};
pub(crate) use primitive::{PrimitiveConverter, PrimitiveKind};
pub use schema::{BuiltinRegistry, Known, Registry, create_dry_run, definition as schema_definition};
pub(crate) use simple_header::SimpleHeaderConverter;
pub(crate) use string::StringConverter;

use bytes::Bytes;
use levada_connector_api::{Header, RawHeader, Schema, Value};
use std::sync::Arc;

/// Converts keys or values. Shared by all tasks of a connector.
pub trait Converter: Send + Sync {
    /// Full class name, for error reports.
    fn class(&self) -> &str;

    /// The bytes of a value: a slice of the value itself where it is bytes already, else of
    /// `scratch`, which is overwritten. `None` is a null (a tombstone).
    #[expect(clippy::wrong_self_convention, reason = "the name is that of Connect's interface")]
    fn from_connect<'a>(
        &self,
        topic: &str,
        schema: Option<&Arc<Schema>>,
        value: &'a Value,
        scratch: &'a mut Vec<u8>,
    ) -> Result<Option<&'a [u8]>, ConvertError>;

    /// The value behind bytes, sharing them where it can.
    fn to_connect(&self, topic: &str, bytes: Option<Bytes>) -> Result<SchemaAndValue, ConvertError>;

    /// As [`Converter::to_connect`], for converters that look at the record's headers too.
    fn to_connect_with(
        &self,
        topic: &str,
        headers: &[RawHeader],
        bytes: Option<Bytes>,
    ) -> Result<SchemaAndValue, ConvertError> {
        let _ = headers;
        self.to_connect(topic, bytes)
    }

    /// The header that a record needs beside the bytes of [`Converter::from_connect`]; none for most converters.
    fn header(
        &self,
        topic: &str,
        schema: Option<&Arc<Schema>>,
        value: &Value,
    ) -> Result<Option<RawHeader>, ConvertError> {
        let _ = (topic, schema, value);
        Ok(None)
    }

    /// Whether a conversion may wait for something outside of the process, so that somebody has to watch it. Such a
    /// converter writes all values but null into `scratch`.
    fn may_wait(&self) -> bool {
        false
    }

    /// The converter as one that takes whole batches, if it comes from a plugin.
    fn as_plugin(&self) -> Option<&PluginConverter> {
        None
    }
}

/// Converts headers. Shared by all tasks of a connector.
pub trait HeaderConverter: Send + Sync {
    /// Full class name, for error reports.
    fn class(&self) -> &str;

    /// The bytes of a header's value.
    #[expect(clippy::wrong_self_convention, reason = "the name is that of Connect's interface")]
    fn from_connect_header(&self, topic: &str, header: &Header) -> Result<Option<Bytes>, ConvertError>;

    /// The value behind a header's bytes.
    fn to_connect_header(&self, topic: &str, key: &str, bytes: Option<Bytes>) -> Result<SchemaAndValue, ConvertError>;

    /// The converter as one that takes whole batches, if it comes from a plugin.
    fn as_plugin(&self) -> Option<&PluginConverter> {
        None
    }
}
