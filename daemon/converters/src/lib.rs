//! Converters between records' bytes and Connect values.
//!
//! The task runners call them for every key, value and header, so values that are already bytes or strings are not
//! copied.

mod auto;
mod bytes_converter;
mod catalog;
mod detect;
pub mod display;
mod dry_run;
mod encoding;
mod error;
mod json;
pub mod kinds;
mod plugin;
mod primitive;
mod schema;
mod simple_header;
mod string;
#[cfg(test)]
mod tests;
mod values_text;

pub(crate) use bytes_converter::ByteArrayConverter;
pub use catalog::{converters, create, create_header, create_with, full_name, is_built_in};
pub use detect::is_envelope;
pub use dry_run::{Unregistered, create_dry_run};
pub use encoding::{Compatibility, Encoding};
pub use error::ConvertError;
pub(crate) use json::DecimalFormat;
pub use json::JsonConverter;
pub use levada_formats::{picker::Picker, row_program::RowEncoder};
pub use levada_java_compat::values::SchemaAndValue;
pub use plugin::{PluginConverter, RecordPart, raw_headers, serialized_bytes, serialized_header, serialized_value};
pub(crate) use primitive::{PrimitiveConverter, PrimitiveKind};
pub use schema::{
    BuiltinRegistry, HttpRegistry, Known, Registry, RegistryTransport, definition as schema_definition, has_schema_id,
};
pub(crate) use simple_header::SimpleHeaderConverter;
pub(crate) use string::StringConverter;

use bytes::Bytes;
use levada_connector_api::{
    Diagnostic, Header, RawHeader, Schema, Value,
    block::{Cell, Cells},
    packed::Part,
};
use std::{collections::BTreeSet, sync::Arc};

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

    /// Announces the first schema of each of several new topics, so that a registry can store them together. Errors are
    /// left for [`Converter::from_connect`] to report. The call may block if the converter [may wait](Converter::may_wait).
    fn prepare_topics(&self, schemas: &[(&str, &Arc<Schema>)]) {
        let _ = schemas;
    }

    /// Drops what it has cached for writing to these topics, whose subjects are about to be deleted.
    fn forget_topics(&self, topics: &BTreeSet<String>) {
        let _ = topics;
    }

    /// An encoder for the packed records of one template, whose key or value is the struct `part`. It writes the same
    /// bytes as [`Converter::from_connect`], and needs no [`Converter::header`]. `None` if the converter has none, or
    /// has not converted a value of this topic and schema yet. The call never blocks.
    fn row_encoder(&self, topic: &str, schema: &Arc<Schema>, part: &Part) -> Option<Box<dyn RowEncoder>> {
        let _ = (topic, schema, part);
        None
    }

    /// Deserializes a value, sharing the input bytes where possible.
    fn to_connect(&self, topic: &str, bytes: Option<Bytes>) -> Result<SchemaAndValue, ConvertError>;

    /// As [`Converter::to_connect`], for converters that also read the record's headers.
    fn to_connect_with(
        &self,
        topic: &str,
        headers: &[RawHeader],
        bytes: Option<Bytes>,
    ) -> Result<SchemaAndValue, ConvertError> {
        let _ = headers;
        self.to_connect(topic, bytes)
    }

    /// The schema with which it would read the values of `schema`, if a converter with the same keys had written them.
    /// `None` if that is unknown. The call registers nothing, and never blocks.
    fn round_trip_schema(&self, schema: &Arc<Schema>) -> Option<Arc<Schema>> {
        let _ = schema;
        None
    }

    /// A faster reader for the keys or values of one batch of `topic`, if the converter has one.
    fn batch_reader<'a>(&'a self, topic: &'a str, picker: Picker<'a>) -> Option<Box<dyn BatchReader + 'a>> {
        let _ = (topic, picker);
        None
    }

    /// The header that must accompany the bytes from [`Converter::from_connect`]. Most converters have none.
    fn header(
        &self,
        topic: &str,
        schema: Option<&Arc<Schema>>,
        value: &Value,
    ) -> Result<Option<RawHeader>, ConvertError> {
        let _ = (topic, schema, value);
        Ok(None)
    }

    /// Whether a conversion may block on an external service, and so must be monitored. Such a converter writes every
    /// non-null value into `scratch`.
    fn may_wait(&self) -> bool {
        false
    }

    /// Reports of the values that it has changed without an error.
    fn notes(&self) -> Vec<Diagnostic> {
        Vec::new()
    }

    /// The batch interface, if the converter comes from a plugin.
    fn as_plugin(&self) -> Option<&PluginConverter> {
        None
    }
}

/// The fast path of [`Converter::to_connect_with`]. It remembers the last schema, so that a record with the same one takes no
/// lock, and it never waits.
pub trait BatchReader: Send {
    /// Deserializes a value, in which the parts that are not picked may be null. Returns `None` for an unknown schema, for
    /// unusual input and for every error; the caller then asks the converter itself.
    fn read(&mut self, headers: &[RawHeader], bytes: &Bytes) -> Option<SchemaAndValue>;

    /// Like [`Self::read`], into `cells`, which must be the same in each call. The result is a struct, or null if nothing is
    /// picked. Returns `None` also for any other value, and for a format that builds only trees.
    fn read_cells(&mut self, _headers: &[RawHeader], _bytes: &Bytes, _cells: &mut Cells) -> Option<Cell> {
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

    /// Deserializes a header's value.
    fn to_connect_header(&self, topic: &str, key: &str, bytes: Option<Bytes>) -> Result<SchemaAndValue, ConvertError>;

    /// The batch interface, if the converter comes from a plugin.
    fn as_plugin(&self) -> Option<&PluginConverter> {
        None
    }
}
