//! Writes bytes and strings unchanged.

use crate::{FormatError, FormatWriter, Result};
use levada_connector_api::{Bytes, Schema, Value};
use std::sync::Arc;

/// Writes each value and a separator.
pub(crate) struct BytesWriter {
    separator: Bytes,
}

impl BytesWriter {
    pub(crate) fn new(separator: Bytes) -> Self {
        Self { separator }
    }
}

impl FormatWriter for BytesWriter {
    fn write(&mut self, _schema: Option<&Arc<Schema>>, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        match value {
            Value::Bytes(bytes) => out.extend_from_slice(bytes),
            Value::String(text) => out.extend_from_slice(text.as_bytes()),
            _ => {
                let text = "the value is neither bytes nor text; set value.converter to \
                            org.apache.kafka.connect.converters.ByteArrayConverter";
                return Err(FormatError::record(text));
            }
        }
        out.extend_from_slice(&self.separator);
        Ok(())
    }

    fn finish(&mut self, _out: &mut Vec<u8>) -> Result<()> {
        Ok(())
    }
}
