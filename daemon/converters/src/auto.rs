//! `levada.AutoConverter`: recognizes the format of each record, so that a sink needs no converter keys.
//!
//! It writes a struct as Avro, which is compact and keeps its types, and a schemaless value as plain JSON.

use crate::{
    BatchReader, BuiltinRegistry, ConvertError, Converter, JsonConverter, Picker, RowEncoder, SchemaAndValue,
    is_envelope,
    json::{JsonConverterOptions, exact},
    schema::{AnyFormat, SchemaConverter, flag, has_schema_id},
};
use bytes::Bytes;
use levada_connector_api::{
    Config, Diagnostic, RawHeader, Schema, Value,
    block::{Cell, Cells},
    packed::Part,
};
use std::{collections::BTreeSet, sync::Arc};

pub(crate) struct AutoConverter {
    registered: Arc<dyn Converter>,
    envelope: JsonConverter,
    plain: JsonConverter,
    is_key: bool,
    /// `write.envelope`.
    writes_envelope: bool,
}

impl AutoConverter {
    pub(crate) fn create(
        is_key: bool,
        config: &Config,
        builtin: Option<&BuiltinRegistry>,
    ) -> Result<Arc<dyn Converter>, ConvertError> {
        // The next file of a folder may have any columns, and a null must stay a null.
        let mut config = config.clone();
        for key in ["relax.compatibility", "ignore.default.for.nullables"] {
            config.entry(key.to_owned()).or_insert_with(|| "true".to_owned());
        }

        let json = JsonConverterOptions { exact_numbers: true, ..Default::default() };
        Ok(Arc::new(Self {
            registered: SchemaConverter::<AnyFormat>::create(is_key, &config, builtin)?,
            plain: JsonConverter::new(JsonConverterOptions { schemas_enable: false, ..json.clone() }),
            envelope: JsonConverter::new(json),
            is_key,
            writes_envelope: flag(&config, "write.envelope", false)?,
        }))
    }

    fn writer(&self, schema: Option<&Arc<Schema>>) -> &dyn Converter {
        match schema {
            None => &self.plain,
            Some(_) if self.writes_envelope => &self.envelope,
            Some(_) => &*self.registered,
        }
    }

    fn read_json(&self, bytes: &Bytes) -> Result<SchemaAndValue, ConvertError> {
        let plain = |value| SchemaAndValue { schema: None, value };
        if is_envelope(bytes)
            && let Ok(read) = self.envelope.to_connect("", Some(bytes.clone()))
        {
            // Sources of lines and of HTTP bodies send a document as one string.
            return Ok(match &read.value {
                Value::String(text) if text.starts_with('{') => {
                    exact::document(&Bytes::copy_from_slice(text.as_bytes())).map_or(read, plain)
                }
                _ => read,
            });
        }
        exact::document(bytes).map(plain)
    }
}

impl Converter for AutoConverter {
    fn class(&self) -> &str {
        self.registered.class()
    }

    fn from_connect<'a>(
        &self,
        topic: &str,
        schema: Option<&Arc<Schema>>,
        value: &'a Value,
        scratch: &'a mut Vec<u8>,
    ) -> Result<Option<&'a [u8]>, ConvertError> {
        self.writer(schema).from_connect(topic, schema, value, scratch)
    }

    fn prepare_topics(&self, schemas: &[(&str, &Arc<Schema>)]) {
        self.writer(schemas.first().map(|(_, schema)| *schema)).prepare_topics(schemas);
    }

    fn forget_topics(&self, topics: &BTreeSet<String>) {
        self.registered.forget_topics(topics);
    }

    fn row_encoder(&self, topic: &str, schema: &Arc<Schema>, part: &Part) -> Option<Box<dyn RowEncoder>> {
        self.writer(Some(schema)).row_encoder(topic, schema, part)
    }

    fn header(
        &self,
        topic: &str,
        schema: Option<&Arc<Schema>>,
        value: &Value,
    ) -> Result<Option<RawHeader>, ConvertError> {
        self.writer(schema).header(topic, schema, value)
    }

    fn to_connect(&self, topic: &str, bytes: Option<Bytes>) -> Result<SchemaAndValue, ConvertError> {
        self.to_connect_with(topic, &[], bytes)
    }

    fn to_connect_with(
        &self,
        topic: &str,
        headers: &[RawHeader],
        bytes: Option<Bytes>,
    ) -> Result<SchemaAndValue, ConvertError> {
        match bytes {
            Some(bytes) if !has_schema_id(self.is_key, headers, &bytes) => self.read_json(&bytes),
            other => self.registered.to_connect_with(topic, headers, other),
        }
    }

    fn round_trip_schema(&self, schema: &Arc<Schema>) -> Option<Arc<Schema>> {
        self.writer(Some(schema)).round_trip_schema(schema)
    }

    fn batch_reader<'a>(&'a self, topic: &'a str, picker: Picker<'a>) -> Option<Box<dyn BatchReader + 'a>> {
        Some(Box::new(AutoReader { converter: self, registered: self.registered.batch_reader(topic, picker)? }))
    }

    fn may_wait(&self) -> bool {
        true
    }

    fn notes(&self) -> Vec<Diagnostic> {
        self.registered.notes()
    }
}

struct AutoReader<'a> {
    converter: &'a AutoConverter,
    registered: Box<dyn BatchReader + 'a>,
}

impl BatchReader for AutoReader<'_> {
    fn read(&mut self, headers: &[RawHeader], bytes: &Bytes) -> Option<SchemaAndValue> {
        if has_schema_id(self.converter.is_key, headers, bytes) {
            return self.registered.read(headers, bytes);
        }
        self.converter.read_json(bytes).ok()
    }

    fn read_cells(&mut self, headers: &[RawHeader], bytes: &Bytes, cells: &mut Cells) -> Option<Cell> {
        if !has_schema_id(self.converter.is_key, headers, bytes) {
            return None;
        }
        self.registered.read_cells(headers, bytes, cells)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(json: &str) -> Result<String, ConvertError> {
        let converter = AutoConverter::create(false, &Config::new(), None)?;
        let read = converter.to_connect("t", Some(Bytes::copy_from_slice(json.as_bytes())))?;
        let mut out = Vec::new();
        converter.from_connect("t", None, &read.value, &mut out)?;
        Ok(String::from_utf8(out).unwrap())
    }

    #[test]
    fn numbers_keep_their_digits_at_any_depth() {
        for depth in [1, 100] {
            let json = format!("{}18446744073709551616,0.1234567890123456789{}", "[".repeat(depth), "]".repeat(depth));
            assert_eq!(rewritten(&json).unwrap(), json);
        }
    }

    #[test]
    fn only_an_envelope_is_unwrapped() {
        let lookalike = r#"{"schema":{"type":"order"},"payload":1}"#;
        assert_eq!(rewritten(lookalike).unwrap(), lookalike);
        assert_eq!(rewritten(r#"{"schema":null,"payload":{"a":1}}"#).unwrap(), r#"{"a":1}"#);
        assert_eq!(rewritten(r#"{"schema":{"type":"string"},"payload":"{\"a\":1}"}"#).unwrap(), r#"{"a":1}"#);
    }

    #[test]
    fn a_second_document_in_a_record_is_an_error() {
        assert!(rewritten("{}\n").is_ok());
        assert!(rewritten("{}\n{}").is_err());
    }
}
