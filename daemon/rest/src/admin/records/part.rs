//! Decodes keys, values and headers to strings with the converters, and reports why that failed.

use super::{
    content::Content,
    json_reader::{JsonReader, json_converter},
};
use crate::admin::AdminError;
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use levada_connector_api::{Config, Schema, Value};
use levada_converters::{BuiltinRegistry, ConvertError, Converter, JsonConverter, SchemaAndValue};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A key, value or header, decoded for display.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Part {
    /// The text; base64 where `format` is `bytes`.
    pub text: String,
    /// What it was read as: `json`, `string`, `bytes`, or a converter's name.
    pub format: String,
    /// Length of the original in bytes.
    pub bytes: usize,
    /// Whether `text` is truncated.
    pub cut: bool,
    /// Why the chosen converter could not read it.
    pub error: Option<String>,
    /// On request, for content with a schema: the payload as JSON, with decimals as numbers and times in ISO 8601.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decoded: Option<String>,
    /// For a change event with columns that the database did not send: `decoded` without them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_sent: Option<String>,
}

/// How keys or values are read.
#[derive(Clone)]
pub struct Format {
    /// The requested name; empty for auto-detection.
    name: String,
    /// The converter, or for auto-detection, the converters that use the schema registry.
    converters: Vec<Arc<dyn Converter>>,
    /// Whether the converter may wait for a schema.
    waits: bool,
    schemas: Option<BuiltinRegistry>,
    json: Arc<JsonReader>,
    /// Writes [`Part::text`].
    plain: Arc<JsonConverter>,
}

impl Default for Format {
    fn default() -> Self {
        let plain = Arc::new(json_converter(false));
        Self { name: String::new(), converters: Vec::new(), waits: false, schemas: None, json: Arc::default(), plain }
    }
}

/// What a converter has read.
pub(super) struct Typed {
    pub read: SchemaAndValue,
    /// The converter's class.
    class: String,
    /// The id in the registry, if the bytes name one.
    pub schema_id: Option<i32>,
}

impl Typed {
    /// The value of [`Part::format`].
    pub(super) fn format_name(&self) -> String {
        short(&self.class)
    }

    /// Whether it is only a string, or bytes without a meaning.
    pub(super) fn is_opaque(&self) -> bool {
        let Some(schema) = &self.read.schema else { return true };
        matches!(self.read.value, Value::String(_))
            || (matches!(self.read.value, Value::Bytes(_)) && schema.name.is_none())
    }
}

impl std::fmt::Debug for Format {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}

/// The converters for records that carry a schema id.
const WITH_REGISTRY: [&str; 3] = ["AvroConverter", "JsonSchemaConverter", "ProtobufConverter"];

fn short(class: &str) -> String {
    class.rsplit('.').next().unwrap_or(class).trim_end_matches("Converter").to_lowercase()
}

impl Format {
    /// Parses a format name, ignoring case. It is `auto`, empty, or a converter's full class name, simple name, or
    /// simple name without `Converter`.
    pub(in crate::admin) fn parse(
        name: &str,
        is_key: bool,
        schemas: Option<&BuiltinRegistry>,
    ) -> Result<Self, AdminError> {
        let make = |class| levada_converters::create_with(class, is_key, &without_schemas(), schemas);
        if name.is_empty() || name.eq_ignore_ascii_case("auto") {
            let converters =
                WITH_REGISTRY.into_iter().filter_map(|class| schemas.and_then(|_| make(class).ok())).collect();
            return Ok(Self { converters, waits: true, ..Self::with(schemas) });
        }
        let known: Vec<_> = levada_converters::converters().into_iter().filter(|info| info.converter).collect();
        let is_named = |class: &str| {
            let simple = class.rsplit('.').next().unwrap_or(class);
            [class, simple].iter().any(|known| known.eq_ignore_ascii_case(name)) || short(class) == name.to_lowercase()
        };
        let Some(class) = known.iter().map(|info| info.class).find(|class| is_named(class)) else {
            let known: Vec<String> = known.iter().map(|info| short(info.class)).collect();
            return Err(AdminError::invalid(format!("unknown format {name}; use one of auto, {}", known.join(", "))));
        };
        let converter = make(class).map_err(|error| AdminError::invalid(format!("format {name}: {error}")))?;
        Ok(Self {
            name: short(class),
            waits: converter.may_wait() && schemas.is_some(),
            converters: vec![converter],
            ..Self::with(schemas)
        })
    }

    fn with(schemas: Option<&BuiltinRegistry>) -> Self {
        Self { schemas: schemas.cloned(), ..Self::default() }
    }

    /// Whether a converter decodes these bytes. If so, a search must also match against the decoded text.
    pub(super) fn converts(&self, bytes: &[u8]) -> bool {
        !self.converters.is_empty() && (self.is_chosen() || schema_id(bytes).is_some())
    }

    /// Whether the user chose a converter.
    pub(super) fn is_chosen(&self) -> bool {
        !self.name.is_empty()
    }

    /// Whether the user wants the content as it is stored.
    pub(super) fn is_raw(&self) -> bool {
        matches!(self.name.as_str(), "string" | "bytearray")
    }

    /// Reads `bytes` of a record of `topic`; a null is `None`.
    pub(in crate::admin) fn read(&self, topic: &str, bytes: Option<&Bytes>, max_chars: usize) -> Option<Part> {
        Some(Content::new(self, topic, bytes?).part(max_chars))
    }

    /// Fetching a schema blocks.
    fn call<T>(&self, conversion: impl FnOnce() -> T) -> T {
        if self.waits { tokio::task::block_in_place(conversion) } else { conversion() }
    }

    /// What the first converter that can read the bytes makes of them. `None` if none is meant for them.
    pub(super) fn convert(&self, topic: &str, bytes: &Bytes) -> Result<Option<Typed>, ConvertError> {
        if !self.converts(bytes) {
            return Ok(None);
        }

        let mut failure = None;
        for converter in &self.converters {
            match self.call(|| converter.to_connect(topic, Some(bytes.clone()))) {
                Ok(read) => {
                    return Ok(Some(Typed { read, class: converter.class().to_owned(), schema_id: schema_id(bytes) }));
                }
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(None), Err)
    }

    /// The content of JsonConverter's envelope.
    pub(super) fn open_envelope(&self, bytes: &Bytes) -> Option<Typed> {
        Some(Typed { read: self.json.typed(bytes)?, class: JsonConverter::CLASS.to_owned(), schema_id: None })
    }

    /// Writes a value with the converter and the schema of the `original`. It registers nothing.
    pub(super) fn encode(&self, topic: &str, original: &Typed, value: &Value) -> Result<Bytes, ConvertError> {
        let converter = match original.schema_id {
            None => Arc::new(json_converter(true)),
            Some(id) => {
                let mut config = without_schemas();
                config.insert("auto.register.schemas".to_owned(), "false".to_owned());
                config.insert("use.schema.id".to_owned(), id.to_string());
                levada_converters::create_with(&original.class, false, &config, self.schemas.as_ref())?
            }
        };

        let mut scratch = Vec::new();
        self.call(|| {
            let bytes = converter.from_connect(topic, original.read.schema.as_ref(), value, &mut scratch)?;
            Ok(Bytes::copy_from_slice(bytes.unwrap_or_default()))
        })
    }

    /// A converted value as a string: a string unchanged, anything else as JSON. `None` for bytes.
    pub(super) fn text_of(&self, topic: &str, read: &SchemaAndValue) -> Result<Option<String>, ConvertError> {
        match &read.value {
            Value::String(text) => return Ok(Some(text.to_string())),
            Value::Bytes(_) if read.schema.as_ref().is_none_or(|schema| schema.name.is_none()) => return Ok(None),
            _ => {}
        }

        let mut scratch = Vec::new();
        let text = self.plain.from_connect(topic, read.schema.as_ref(), &read.value, &mut scratch)?;
        Ok(text.map(|text| String::from_utf8_lossy(text).into_owned()))
    }

    /// The whole content as JSON, if it is JSON or a converter can read it.
    pub(in crate::admin) fn json(&self, topic: &str, bytes: Option<&Bytes>) -> Option<serde_json::Value> {
        let part = self.read(topic, bytes, usize::MAX).filter(|part| part.format != "bytes")?;
        serde_json::from_str(&part.text).ok()
    }

    /// The schema with which a converter reads these bytes.
    pub(in crate::admin) fn schema(&self, topic: &str, bytes: &Bytes) -> Option<Arc<Schema>> {
        self.convert(topic, bytes).ok()??.read.schema
    }
}

/// The schema id of bytes that start like the registry's wire format: a zero byte and a positive id.
fn schema_id(bytes: &[u8]) -> Option<i32> {
    let id = bytes.strip_prefix(&[0])?.first_chunk().copied().map(i32::from_be_bytes);
    id.filter(|id| *id > 0)
}

/// Converter settings for display, which omit the schema envelope.
fn without_schemas() -> Config {
    // A stored null is shown as null, not as its field's default.
    let settings =
        [("schemas.enable", "false"), ("replace.null.with.default", "false"), ("ignore.default.for.nullables", "true")];
    settings.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Detects the format: a string if it is UTF-8 without control characters, and otherwise bytes.
pub(super) fn detect(bytes: &Bytes, max_chars: usize) -> Part {
    let length = bytes.len();
    let text = std::str::from_utf8(bytes).ok();
    let text = text.filter(|text| !text.bytes().any(|byte| byte < 0x20 && !b"\t\n\r".contains(&byte)));
    if let Some(text) = text {
        let format = if is_json(text) { "json" } else { "string" };
        let (text, cut) = shortened(text, max_chars);
        return Part { text, format: format.to_owned(), bytes: length, cut, ..Part::default() };
    }
    // Truncate at a whole Base64 group, so that the prefix is valid on its own.
    let shown = (max_chars / 4 * 3).min(length);
    let text = STANDARD.encode(bytes.get(..shown).unwrap_or_default());
    Part { text, format: "bytes".to_owned(), bytes: length, cut: shown < length, ..Part::default() }
}

/// Whether a string is a JSON object or array. Scalars count as plain strings.
fn is_json(text: &str) -> bool {
    let text = text.trim();
    let is_delimited = text.starts_with('{') && text.ends_with('}') || text.starts_with('[') && text.ends_with(']');
    // A very long string is classified by its delimiters, without parsing.
    is_delimited && (text.len() > 1 << 20 || serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok())
}

pub(super) fn shortened(text: &str, max_chars: usize) -> (String, bool) {
    match text.char_indices().nth(max_chars) {
        Some((end, _)) => (text.get(..end).unwrap_or_default().to_owned(), true),
        None => (text.to_owned(), false),
    }
}

/// Whether `text` contains the lower-case `wanted`, ignoring ASCII case.
pub(in crate::admin) fn contains(text: &[u8], wanted: &[u8]) -> bool {
    let Some((first, rest)) = wanted.split_first() else { return true };
    let is_first = |byte: &u8| byte.to_ascii_lowercase() == *first;
    let mut left = text;
    while let Some(at) = left.iter().position(is_first) {
        left = left.get(at + 1..).unwrap_or_default();
        if left.get(..rest.len()).is_some_and(|found| found.eq_ignore_ascii_case(rest)) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(format: &str, bytes: &'static [u8]) -> Part {
        Format::parse(format, false, None).unwrap().read("t", Some(&Bytes::from_static(bytes)), 10).unwrap()
    }

    #[test]
    fn detects_the_format_of_values() {
        for (bytes, format, text, cut) in [
            (&b"{\"a\": 1}"[..], "json", "{\"a\": 1}", false),
            (b"{not json}", "string", "{not json}", false),
            ("äöüäöüäöüäöü".as_bytes(), "string", "äöüäöüäöüä", true),
            (b"17", "string", "17", false),
            (b"\0\0\0\0\0\0\0\x11", "bytes", "AAAAAAAA", true),
            (b"", "string", "", false),
        ] {
            let part = read("auto", bytes);
            assert_eq!((part.format.as_str(), part.text.as_str(), part.cut), (format, text, cut), "{bytes:?}");
            assert_eq!((part.bytes, part.error), (bytes.len(), None));
        }
        assert_eq!(Format::default().read("t", None, 10), None);
    }

    #[test]
    fn reports_why_a_converter_fails() {
        assert_eq!(read("long", b"\0\0\0\0\0\0\0\x11").text, "17");
        assert_eq!(read("Json", b"[1,2]").text, "[1,2]");
        let part = read("json", b"hello");
        assert_eq!((part.text.as_str(), part.format.as_str()), ("hello", "string"));
        assert!(part.error.is_some());
        assert_eq!([&b"\0\0\0\0\x11x"[..], b"\0\0\0\0\0\0\0\x11", b"\0\0"].map(schema_id), [Some(17), None, None]);
        assert!(matches!(Format::parse("xml", false, None), Err(AdminError::Invalid(text)) if text.contains("xml")));
    }

    #[test]
    fn a_search_ignores_the_case() {
        assert!(contains(b"Hello World", b"o w") && contains(b"aab", b"ab") && contains(b"x", b""));
        assert!(!contains(b"Hello", b"hello!") && !contains(b"", b"a"));
    }
}
