//! Decodes keys, values and headers to strings with the converters, and reports why that failed.

use super::readable;
use crate::admin::AdminError;
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use levada_connector_api::{Config, Schema, Value};
use levada_converters::{BuiltinRegistry, Converter, JsonConverter, SchemaAndValue};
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
}

/// How keys or values are read.
#[derive(Clone, Default)]
pub struct Format {
    /// The requested name; empty for auto-detection.
    name: String,
    /// The converter, or for auto-detection, the converters that use the schema registry.
    converters: Vec<Arc<dyn Converter>>,
    /// Whether the converter may wait for a schema.
    waits: bool,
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
            return Ok(Self { name: String::new(), converters, waits: true });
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
        Ok(Self { name: short(class), waits: converter.may_wait() && schemas.is_some(), converters: vec![converter] })
    }

    /// Whether a converter decodes these bytes. If so, a search must also match against the decoded text.
    pub(super) fn converts(&self, bytes: &[u8]) -> bool {
        !self.converters.is_empty() && (self.is_converted() || names_schema(bytes))
    }

    /// Whether the user chose a converter.
    fn is_converted(&self) -> bool {
        !self.name.is_empty()
    }

    /// Reads `bytes` of a record of `topic`; a null is `None`.
    pub(in crate::admin) fn read(&self, topic: &str, bytes: Option<&Bytes>, max_chars: usize) -> Option<Part> {
        let bytes = bytes?;
        let detect = || detect(bytes, max_chars);
        for converter in self.converters.iter().filter(|_| self.converts(bytes)) {
            let convert = || converter.to_connect(topic, Some(bytes.clone())).and_then(|read| text_of(topic, &read));
            // Fetching a schema blocks.
            let read = if self.waits { tokio::task::block_in_place(convert) } else { convert() };
            match read {
                Ok(Some(text)) => {
                    let (text, cut) = shortened(&text, max_chars);
                    return Some(Part {
                        text,
                        format: short(converter.class()),
                        bytes: bytes.len(),
                        cut,
                        ..Part::default()
                    });
                }
                Err(error) if self.is_converted() => {
                    return Some(Part { error: Some(error.to_string()), ..detect() });
                }
                Ok(None) | Err(_) => {}
            }
        }
        Some(detect())
    }

    /// As [`Self::read`], with [`Part::decoded`] if the content has a schema and its payload fits into `max_chars`.
    pub(in crate::admin) fn read_decoded(&self, topic: &str, bytes: Option<&Bytes>, max_chars: usize) -> Option<Part> {
        let part = self.read(topic, bytes, max_chars)?;
        let envelope = bytes.and_then(|bytes| self.envelope(topic, bytes));
        let decoded = envelope.map(|envelope| readable(envelope).to_string());
        Some(Part { decoded: decoded.filter(|text| text.chars().nth(max_chars).is_none()), ..part })
    }

    /// The content as an expression sees it: decoded if it has a schema, parsed if it is JSON, and else a string.
    pub(super) fn operand(&self, topic: &str, bytes: Option<&Bytes>) -> serde_json::Value {
        let is_raw = matches!(self.name.as_str(), "string" | "bytearray");
        if let Some(envelope) = bytes.filter(|_| !is_raw).and_then(|bytes| self.envelope(topic, bytes)) {
            return readable(envelope);
        }
        let Some(part) = self.read(topic, bytes, usize::MAX) else { return serde_json::Value::Null };
        let is_text = is_raw || matches!(part.format.as_str(), "string" | "bytes");
        let parsed = if is_text { None } else { serde_json::from_str(&part.text).ok() };
        parsed.map_or(serde_json::Value::String(part.text), readable)
    }

    /// Content that has a schema, in the form that JsonConverter writes.
    fn envelope(&self, topic: &str, bytes: &Bytes) -> Option<serde_json::Value> {
        if bytes.starts_with(b"{\"schema\":") {
            return serde_json::from_slice(bytes).ok();
        }
        if !names_schema(bytes) {
            return None;
        }
        let read =
            || self.converters.iter().find_map(|converter| converter.to_connect(topic, Some(bytes.clone())).ok());
        let read = if self.waits { tokio::task::block_in_place(read) } else { read() }?;
        let schema = read.schema.filter(|_| !matches!(read.value, Value::Bytes(_) | Value::String(_)))?;
        let config = [("replace.null.with.default".to_owned(), "false".to_owned())].into_iter().collect();
        let (json, mut scratch) = (JsonConverter::from_config(&config).ok()?, Vec::new());
        serde_json::from_slice(json.from_connect(topic, Some(&schema), &read.value, &mut scratch).ok()??).ok()
    }

    /// The whole content as JSON, if it is JSON or a converter can read it.
    pub(in crate::admin) fn json(&self, topic: &str, bytes: Option<&Bytes>) -> Option<serde_json::Value> {
        let part = self.read(topic, bytes, usize::MAX).filter(|part| part.format != "bytes")?;
        serde_json::from_str(&part.text).ok()
    }

    /// The schema with which a converter reads these bytes.
    pub(in crate::admin) fn schema(&self, topic: &str, bytes: &Bytes) -> Option<Arc<Schema>> {
        if !self.converts(bytes) {
            return None;
        }
        let read = || {
            self.converters.iter().find_map(|converter| converter.to_connect(topic, Some(bytes.clone())).ok()?.schema)
        };
        if self.waits { tokio::task::block_in_place(read) } else { read() }
    }
}

/// Whether the bytes start like the registry's wire format: a zero byte and a positive schema id.
fn names_schema(bytes: &[u8]) -> bool {
    let id = bytes.get(1..5).and_then(|id| id.try_into().ok()).map(i32::from_be_bytes);
    bytes.first() == Some(&0) && id.is_some_and(|id| id > 0)
}

/// Converter settings for display, which omit the schema envelope.
fn without_schemas() -> Config {
    // A stored null is shown as null, not as its field's default.
    let settings =
        [("schemas.enable", "false"), ("replace.null.with.default", "false"), ("ignore.default.for.nullables", "true")];
    settings.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// A converted value as a string: a string unchanged, anything else as JSON. `None` for bytes.
fn text_of(topic: &str, read: &SchemaAndValue) -> Result<Option<String>, levada_converters::ConvertError> {
    match &read.value {
        Value::String(text) => return Ok(Some(text.to_string())),
        Value::Bytes(_) if read.schema.as_ref().is_none_or(|schema| schema.name.is_none()) => return Ok(None),
        _ => {}
    }
    let json = JsonConverter::from_config(&without_schemas())?;
    let mut scratch = Vec::new();
    let text = json.from_connect(topic, read.schema.as_ref(), &read.value, &mut scratch)?;
    Ok(text.map(|text| String::from_utf8_lossy(text).into_owned()))
}

/// Detects the format: a string if it is UTF-8 without control characters, and otherwise bytes.
fn detect(bytes: &Bytes, max_chars: usize) -> Part {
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

fn shortened(text: &str, max_chars: usize) -> (String, bool) {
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
        assert!(names_schema(b"\0\0\0\0\x11x") && !names_schema(b"\0\0\0\0\0\0\0\x11") && !names_schema(b"\0\0"));
        assert!(matches!(Format::parse("xml", false, None), Err(AdminError::Invalid(text)) if text.contains("xml")));
    }

    #[test]
    fn a_payload_is_decoded_although_its_schema_exceeds_the_limit() {
        let date = br#"{"schema":{"type":"int32","name":"io.debezium.time.Date"},"payload":1}"#;
        let decoded = |bytes: &'static [u8], max_chars| {
            Format::default().read_decoded("t", Some(&Bytes::from_static(bytes)), max_chars).unwrap().decoded
        };
        assert_eq!(decoded(date, 12).as_deref(), Some("\"1970-01-02\""));
        assert_eq!((decoded(date, 11), decoded(b"{\"a\":1}", 99)), (None, None));
    }

    #[test]
    fn a_search_ignores_the_case() {
        assert!(contains(b"Hello World", b"o w") && contains(b"aab", b"ab") && contains(b"x", b""));
        assert!(!contains(b"Hello", b"hello!") && !contains(b"", b"a"));
    }
}
