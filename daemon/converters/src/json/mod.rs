//! `org.apache.kafka.connect.json.JsonConverter`.
//!
//! With schemas enabled, every record is an envelope `{"schema":S,"payload":P}`. The mapping between a schema and the
//! bytes of S is cached in both directions, so a stream with one schema converts it once.

mod batch;
mod cache;
pub(super) mod direct;
mod envelope;
pub(super) mod exact;
mod plan;
pub(super) mod read;
mod rows;
mod schema;
pub(super) mod tree;
pub(super) mod write;

use super::{
    BatchReader, ConvertError, Converter, HeaderConverter, Picker, RowEncoder, SchemaAndValue,
    detect::{looks_like_json, with_apparent_format},
};
use bytes::Bytes;
use cache::SchemaCache;
use levada_connector_api::{Config, Header, Schema, SchemaType, Value, packed::Part};
use levada_formats::{json_value::Defaults, limits::ValueCount};
use plan::Plan;
use std::sync::Arc;
use tree::Json;
use write::Style;

const REPLACE_NULL: &str = "replace.null.with.default";

/// `decimal.format`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DecimalFormat {
    /// Base64 of the unscaled bytes.
    #[default]
    Base64,
    /// A JSON number.
    Numeric,
}

impl DecimalFormat {
    pub(super) fn from_config(config: &Config) -> Result<Self, ConvertError> {
        let Some(format) = config.get("decimal.format") else { return Ok(Self::default()) };
        match format.to_ascii_uppercase().as_str() {
            "BASE64" => Ok(Self::Base64),
            "NUMERIC" => Ok(Self::Numeric),
            _ => Err(ConvertError::new(format!("decimal.format is \"{format}\"; it must be BASE64 or NUMERIC"))),
        }
    }
}

/// The converter's own keys.
#[derive(Clone, Debug)]
pub struct JsonConverterOptions {
    /// `schemas.enable`.
    pub schemas_enable: bool,
    /// `schemas.cache.size`.
    pub schemas_cache_size: usize,
    /// `decimal.format`. Reading accepts both formats.
    pub decimal_format: DecimalFormat,
    /// `replace.null.with.default`.
    pub defaults: Defaults,
    /// `exact.numbers`.
    pub exact_numbers: bool,
    /// `schema.content`: the schema of payloads that come without one (KIP-1054).
    pub schema_content: Option<Arc<Schema>>,
}

impl Default for JsonConverterOptions {
    fn default() -> Self {
        Self {
            schemas_enable: true,
            schemas_cache_size: 1000,
            decimal_format: DecimalFormat::Base64,
            defaults: Defaults::WhereNeeded,
            exact_numbers: false,
            schema_content: None,
        }
    }
}

/// Converts between Connect values and JSON, with or without the schema envelope.
#[derive(Debug)]
pub struct JsonConverter {
    options: JsonConverterOptions,
    cache: SchemaCache,
    /// Whether [`direct`] can read values of `schema.content`.
    is_content_direct: bool,
}

impl JsonConverter {
    /// The full class name.
    pub const CLASS: &str = "org.apache.kafka.connect.json.JsonConverter";

    /// A converter with these options.
    pub fn new(options: JsonConverterOptions) -> Self {
        let is_content_direct = options.schema_content.as_deref().is_some_and(direct::supports);
        Self { cache: SchemaCache::new(options.schemas_cache_size), options, is_content_direct }
    }

    /// Reads the converter's own keys.
    pub fn from_config(config: &Config) -> Result<Self, ConvertError> {
        let mut options = JsonConverterOptions::default();
        let flag = |key: &str, default| match config.get(key).map(|value| value.trim().to_ascii_lowercase()) {
            None => Ok(default),
            Some(value) if value == "true" => Ok(true),
            Some(value) if value == "false" => Ok(false),
            Some(value) => Err(ConvertError::new(format!("{key} is \"{value}\"; it must be true or false"))),
        };
        options.schemas_enable = flag("schemas.enable", true)?;
        if config.contains_key(REPLACE_NULL) {
            options.defaults = if flag(REPLACE_NULL, false)? { Defaults::Always } else { Defaults::Never };
        }
        options.exact_numbers = flag("exact.numbers", false)?;
        if let Some(size) = config.get("schemas.cache.size") {
            options.schemas_cache_size = size.trim().parse().map_err(|_| {
                ConvertError::new(format!("schemas.cache.size is \"{size}\"; it must be a whole number"))
            })?;
        }
        options.decimal_format = DecimalFormat::from_config(config)?;
        if let Some(content) = config.get("schema.content").filter(|content| !content.trim().is_empty()) {
            let wrong =
                |error: ConvertError| ConvertError::new(format!("schema.content is not a valid schema: {error}"));
            let json = Json::parse(&Bytes::copy_from_slice(content.as_bytes())).map_err(wrong)?;
            options.schema_content = schema::read(&json.unwrap_or(Json::Null)).map_err(wrong)?;
        }
        Ok(Self::new(options))
    }

    fn style(&self) -> Style {
        Style { decimal_format: self.options.decimal_format, defaults: self.options.defaults }
    }

    fn write(&self, schema: Option<&Arc<Schema>>, value: &Value, out: &mut Vec<u8>) -> Result<bool, ConvertError> {
        out.clear();
        if value.is_null() && schema.is_none() {
            return Ok(false);
        }
        let style = self.style();
        let plan = match (schema, value) {
            (Some(schema), Value::Struct(value)) if schema.kind == SchemaType::Struct => {
                self.cache.plan(schema, || Plan::of(schema, style)).map(|plan| (plan, value))
            }
            _ => None,
        };
        if self.options.schemas_enable {
            out.extend_from_slice(b"{\"schema\":");
            match (&plan, schema) {
                (Some((plan, _)), _) => out.extend_from_slice(plan.schema_json()?),
                (None, Some(schema)) => self.cache.write(schema, out, |out| schema::write(schema, None, style, out))?,
                (None, None) => out.extend_from_slice(b"null"),
            }
            out.extend_from_slice(b",\"payload\":");
        }
        match plan {
            Some((plan, value)) => plan.write(value, out)?,
            None => style.value(value, schema.map(AsRef::as_ref), out)?,
        }
        if self.options.schemas_enable {
            out.push(b'}');
        }
        Ok(true)
    }

    /// The fast path of [`Self::read`].
    fn read_direct(&self, bytes: &Bytes) -> Option<SchemaAndValue> {
        if !self.options.schemas_enable {
            let value = direct::document(bytes.clone(), |parser, slot| {
                parser.exact_numbers = self.options.exact_numbers;
                parser.schemaless(0, slot)
            })?;
            return Some(SchemaAndValue { schema: None, value });
        }
        let (head, schema) = match &self.options.schema_content {
            Some(schema) => self.is_content_direct.then(|| (0, Arc::clone(schema)))?,
            None => self.cache.head(bytes).map(|(head, schema)| (head.len(), schema))?,
        };
        let value = direct::document(bytes.slice(head..), |parser, slot| {
            parser.typed(&schema, self.options.defaults, &ValueCount::default(), 0, slot)?;
            if head == 0 { Some(()) } else { parser.end_object() }
        })?;
        Some(SchemaAndValue { schema: Some(schema), value })
    }

    fn read(&self, bytes: Option<Bytes>) -> Result<SchemaAndValue, ConvertError> {
        let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()) else { return Ok(SchemaAndValue::default()) };
        if let Some(read) = self.read_direct(&bytes) {
            return Ok(read);
        }
        let with_schema = |schema: Arc<Schema>, payload: &Json| {
            let value = read::with_schema(payload, &schema, self.options.defaults)?;
            Ok(SchemaAndValue { schema: Some(schema), value })
        };
        if self.options.schemas_enable
            && self.options.schema_content.is_none()
            && let Some((head, schema)) = self.cache.head(&bytes)
            && let Some(payload) = envelope::payload(&bytes, head.len())
        {
            return with_schema(schema, &payload);
        }
        let json = Json::parse(&bytes).map_err(|error| other_format(error, &bytes))?.unwrap_or(Json::Null);
        if !self.options.schemas_enable {
            return Ok(SchemaAndValue {
                schema: None,
                value: read::schemaless_with(&json, self.options.exact_numbers)?,
            });
        }
        if let Some(schema) = &self.options.schema_content {
            return with_schema(schema.clone(), &json);
        }
        let (Json::Object(entries), Some(schema), Some(payload)) = (&json, json.get("schema"), json.get("payload"))
        else {
            return Err(not_an_envelope());
        };
        if entries.len() != 2 {
            return Err(not_an_envelope());
        }
        match self.cache.read(schema, schema::read)? {
            Some(schema) => {
                if let Some(head) = envelope::head(&bytes).filter(|_| direct::supports(&schema)) {
                    self.cache.keep_head(head, &schema);
                }
                with_schema(schema, payload)
            }
            None => {
                Ok(SchemaAndValue { schema: None, value: read::schemaless_with(payload, self.options.exact_numbers)? })
            }
        }
    }
}

/// Names the converter that would read the bytes, in an error about bytes that are not JSON.
fn other_format(error: ConvertError, bytes: &[u8]) -> ConvertError {
    if looks_like_json(bytes) { error } else { with_apparent_format(error, bytes) }
}

fn not_an_envelope() -> ConvertError {
    ConvertError::new(
        "JsonConverter with schemas.enable requires \"schema\" and \"payload\" fields and may not contain additional \
         fields. If you are trying to deserialize plain JSON data, set schemas.enable=false in your converter \
         configuration.",
    )
}

impl Converter for JsonConverter {
    fn class(&self) -> &str {
        Self::CLASS
    }

    fn from_connect<'a>(
        &self,
        _topic: &str,
        schema: Option<&Arc<Schema>>,
        value: &'a Value,
        scratch: &'a mut Vec<u8>,
    ) -> Result<Option<&'a [u8]>, ConvertError> {
        Ok(if self.write(schema, value, scratch)? { Some(scratch) } else { None })
    }

    fn row_encoder(&self, _topic: &str, schema: &Arc<Schema>, part: &Part) -> Option<Box<dyn RowEncoder>> {
        Some(Box::new(rows::program(schema, part, self.style(), self.options.schemas_enable)?))
    }

    fn to_connect(&self, _topic: &str, bytes: Option<Bytes>) -> Result<SchemaAndValue, ConvertError> {
        self.read(bytes)
    }

    fn round_trip_schema(&self, written: &Arc<Schema>) -> Option<Arc<Schema>> {
        if !self.options.schemas_enable || self.options.schema_content.is_some() {
            return None;
        }

        let mut text = Vec::new();
        schema::write(written, None, self.style(), &mut text).ok()?;
        schema::read(&Json::parse(&Bytes::from(text)).ok()??).ok()?
    }

    fn batch_reader<'a>(&'a self, _topic: &'a str, picker: Picker<'a>) -> Option<Box<dyn BatchReader + 'a>> {
        if !self.options.schemas_enable || self.options.schema_content.is_some() {
            return None;
        }
        Some(Box::new(batch::EnvelopeReader { converter: self, picker, head: None }))
    }
}

impl HeaderConverter for JsonConverter {
    fn class(&self) -> &str {
        Self::CLASS
    }

    fn from_connect_header(&self, _topic: &str, header: &Header) -> Result<Option<Bytes>, ConvertError> {
        let mut out = Vec::new();
        let written = self.write(header.schema.as_ref(), &header.value, &mut out)?;
        Ok(written.then(|| Bytes::from(out)))
    }

    fn to_connect_header(
        &self,
        _topic: &str,
        _key: &str,
        bytes: Option<Bytes>,
    ) -> Result<SchemaAndValue, ConvertError> {
        self.read(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_head_does_not_change_the_result() {
        let texts = [
            r#"{"schema":{"type":"string","optional":true},"payload":"a\"}"}"#,
            r#"{"schema":{"type":"string","optional":true},"payload":null}"#,
            r#"{"schema":{"type":"string","optional":true},"payload": "b" } "#,
            r#"{"schema":{"type":"string","optional":true},"payload":7}"#,
            r#"{"schema":{"type":"string","optional":true},"payload":"c","more":1}"#,
            r#"{"schema":{"type":"string","optional":true},"payload":"c""#,
            r#"{"schema":{"type":"string"},"payload":null}"#,
        ];
        let known = JsonConverter::new(JsonConverterOptions::default());
        for text in texts.iter().chain(&texts) {
            let read = |converter: &JsonConverter| {
                let read = converter.to_connect("t", Some(Bytes::from_static(text.as_bytes())));
                read.map(|read| (read.schema, read.value)).map_err(|error| error.to_string())
            };
            assert_eq!(read(&known), read(&JsonConverter::new(JsonConverterOptions::default())), "{text}");
        }
        assert!(known.cache.head(texts[0].as_bytes()).is_some());
    }
}
