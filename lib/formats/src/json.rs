//! JSON as Connect's JsonConverter writes it without its envelope.

use crate::{
    FormatError, FormatWriter, Result,
    codec::whole_or_nothing,
    json_value::{Decimals, JsonStyle},
};
use levada_connector_api::{ConfigEnum, Schema, Value};
use std::sync::Arc;

/// How decimals are represented in JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ConfigEnum)]
pub enum DecimalFormat {
    /// Their bytes in base64.
    #[default]
    #[config(name = "BASE64")]
    Base64,
    /// As numbers.
    #[config(name = "NUMERIC")]
    Numeric,
}

/// Options of JSON files.
#[derive(Clone, Copy, Debug, Default)]
pub struct JsonOptions {
    /// How decimals are represented.
    pub decimals: DecimalFormat,
    /// One array instead of a value for each line.
    pub array: bool,
}

/// Writes JSON files.
pub(crate) struct JsonWriter {
    options: JsonOptions,
    begun: bool,
}

impl JsonWriter {
    pub(crate) fn new(options: JsonOptions) -> Self {
        Self { options, begun: false }
    }
}

impl FormatWriter for JsonWriter {
    fn write(&mut self, schema: Option<&Arc<Schema>>, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        let JsonWriter { options, begun } = *self;
        whole_or_nothing(out, |out| {
            if options.array {
                out.extend_from_slice(if begun { b",\n" } else { b"[\n" });
            }
            write_json(schema.map(|schema| &**schema), value, options.decimals, out)?;
            if !options.array {
                out.push(b'\n');
            }
            Ok(())
        })?;
        self.begun = true;
        Ok(())
    }

    fn finish(&mut self, out: &mut Vec<u8>) -> Result<()> {
        if self.options.array {
            out.extend_from_slice(if self.begun { b"\n]" } else { b"[]" });
        }
        Ok(())
    }
}

/// Appends a value as JSON. `schema` distinguishes decimals from bytes, and maps with string keys from other maps.
pub fn write_json(schema: Option<&Schema>, value: &Value, decimals: DecimalFormat, out: &mut Vec<u8>) -> Result<()> {
    let decimals = match decimals {
        DecimalFormat::Base64 => Decimals::Base64,
        DecimalFormat::Numeric => Decimals::Number { default_scale: None },
    };
    JsonStyle { decimals, nest_json: true, ..JsonStyle::PLAIN }
        .write(value, schema, out)
        .map_err(|error| FormatError::record(error.message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Bytes, SchemaType, logical};

    fn text(schema: Option<&Schema>, value: &Value, decimals: DecimalFormat) -> String {
        let mut out = Vec::new();
        write_json(schema, value, decimals, &mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn values_are_written_as_the_json_converter_does() {
        let plain = |value: &Value| text(None, value, DecimalFormat::Base64);
        assert_eq!(plain(&Value::string("a\"\n\u{1}é")), "\"a\\\"\\n\\u0001é\"");
        assert_eq!(plain(&Value::Float64(100.0)), "100.0");
        assert_eq!(plain(&Value::Float64(f64::NAN)), "\"NaN\"");
        assert_eq!(plain(&Value::Float32(f32::NEG_INFINITY)), "\"-Infinity\"");
        assert_eq!(plain(&Value::Map(vec![(Value::string("a"), Value::Null)])), "{\"a\":null}");
        assert_eq!(plain(&Value::Map(vec![(Value::Int8(1), Value::Boolean(true))])), "[[1,true]]");
        let mut decimal = Schema::new(SchemaType::Bytes).named(logical::DECIMAL);
        decimal.parameters.insert("scale".into(), "2".into());
        let value = Value::Bytes(Bytes::from_static(&[0x04, 0xd2]));
        assert_eq!(text(Some(&decimal), &value, DecimalFormat::Numeric), "12.34");
        assert_eq!(text(Some(&decimal), &value, DecimalFormat::Base64), "\"BNI=\"");
        let schema = Arc::new(Schema::structure([("a", Arc::new(decimal))]));
        assert_eq!(text(None, &Value::structure(schema, vec![value]), DecimalFormat::Numeric), "{\"a\":12.34}");
    }

    #[test]
    fn an_array_is_one_valid_document() {
        let mut writer = JsonWriter::new(JsonOptions { array: true, ..JsonOptions::default() });
        let mut out = Vec::new();
        writer.write(None, &Value::Int8(1), &mut out).unwrap();
        writer.write(None, &Value::Int8(2), &mut out).unwrap();
        writer.finish(&mut out).unwrap();
        assert_eq!(out, b"[\n1,\n2\n]");
    }
}
