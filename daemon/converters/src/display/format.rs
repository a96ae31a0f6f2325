//! Selects the converters that read keys, values or headers for display.

use super::{
    decoder::{Decoder, Typed},
    envelope::json_converter,
    part::Part,
};
use crate::{BuiltinRegistry, ConvertError, Converter, JsonConverter, SchemaAndValue};
use bytes::Bytes;
use levada_connector_api::{Config, Schema, Value};
use std::sync::Arc;

/// How keys or values are read.
#[derive(Clone)]
pub struct Format {
    /// The requested name; empty for auto-detection.
    name: String,
    /// The converter, or for auto-detection, the converters that use the schema registry.
    pub(super) converters: Vec<Arc<dyn Converter>>,
    /// Whether the converter may wait for a schema.
    waits: bool,
    schemas: Option<BuiltinRegistry>,
    /// Reads JSON that has its schema with it.
    pub(super) envelopes: Arc<JsonConverter>,
    /// Writes [`Part::text`].
    plain: Arc<JsonConverter>,
}

impl Default for Format {
    fn default() -> Self {
        Self {
            name: String::new(),
            converters: Vec::new(),
            waits: false,
            schemas: None,
            envelopes: Arc::new(json_converter(true)),
            plain: Arc::new(json_converter(false)),
        }
    }
}

impl std::fmt::Debug for Format {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}

/// The converters for records that carry a schema id.
const WITH_REGISTRY: [&str; 3] = ["AvroConverter", "JsonSchemaConverter", "ProtobufConverter"];

pub(super) fn short(class: &str) -> String {
    class.rsplit('.').next().unwrap_or(class).trim_end_matches("Converter").to_lowercase()
}

impl Format {
    /// Detects the format of each key or value.
    pub fn auto(is_key: bool, schemas: Option<&BuiltinRegistry>) -> Self {
        let make = |class| crate::create_with(class, is_key, &without_schemas(), Some(schemas?)).ok();
        Self { converters: WITH_REGISTRY.into_iter().filter_map(make).collect(), waits: true, ..Self::with(schemas) }
    }

    /// Parses a format name, ignoring case. It is `auto`, empty, or a converter's full class name, simple name, or
    /// simple name without `Converter`.
    pub fn parse(name: &str, is_key: bool, schemas: Option<&BuiltinRegistry>) -> Result<Self, ConvertError> {
        if name.is_empty() || name.eq_ignore_ascii_case("auto") {
            return Ok(Self::auto(is_key, schemas));
        }

        let known: Vec<_> = crate::converters().into_iter().filter(|info| info.converter).collect();
        let is_named = |class: &str| {
            let simple = class.rsplit('.').next().unwrap_or(class);
            [class, simple].iter().any(|known| known.eq_ignore_ascii_case(name)) || short(class) == name.to_lowercase()
        };
        let Some(class) = known.iter().map(|info| info.class).find(|class| is_named(class)) else {
            let known: Vec<String> = known.iter().map(|info| short(info.class)).collect();
            return Err(ConvertError::new(format!("unknown format {name}; use one of auto, {}", known.join(", "))));
        };

        let converter = crate::create_with(class, is_key, &without_schemas(), schemas)
            .map_err(|error| ConvertError::new(format!("format {name}: {error}")))?;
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

    /// A decoder for keys or values of `topic`. It blocks when it fetches a schema, so a runtime must be multi-threaded.
    pub fn decoder<'f>(&'f self, topic: &'f str) -> Decoder<'f> {
        Decoder::new(self, topic)
    }

    /// Reads `bytes` of a record of `topic`; a null is `None`.
    pub fn read(&self, topic: &str, bytes: Option<&Bytes>, max_chars: usize) -> Option<Part> {
        Some(self.decoder(topic).content(bytes?).part(max_chars))
    }

    /// Fetching a schema blocks.
    pub(super) fn call<T>(&self, conversion: impl FnOnce() -> T) -> T {
        if self.waits { tokio::task::block_in_place(conversion) } else { conversion() }
    }

    /// Writes a value with the converter and the schema of the `original`. It registers nothing.
    pub(super) fn encode(&self, topic: &str, original: &Typed<'_>, value: &Value) -> Result<Bytes, ConvertError> {
        let converter = match original.schema_id {
            None => Arc::new(json_converter(true)),
            Some(id) => {
                let mut config = without_schemas();
                config.insert("auto.register.schemas".to_owned(), "false".to_owned());
                config.insert("use.schema.id".to_owned(), id.to_string());
                crate::create_with(original.class, false, &config, self.schemas.as_ref())?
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

        let mut json = Vec::new();
        if self.plain.from_connect(topic, read.schema.as_ref(), &read.value, &mut json)?.is_none() {
            return Ok(None);
        }
        Ok(String::from_utf8(json).ok())
    }

    /// The whole content as JSON, if it is JSON or a converter can read it.
    pub fn json(&self, topic: &str, bytes: Option<&Bytes>) -> Option<serde_json::Value> {
        let part = self.read(topic, bytes, usize::MAX).filter(|part| part.format != "bytes")?;
        serde_json::from_str(&part.text).ok()
    }

    /// The schema with which a converter reads these bytes.
    pub fn schema(&self, topic: &str, bytes: &Bytes) -> Option<Arc<Schema>> {
        self.decoder(topic).convert(bytes).ok()??.read.schema
    }
}

/// The schema id of bytes that start like the registry's wire format: a zero byte and a positive id.
pub(super) fn schema_id(bytes: &[u8]) -> Option<i32> {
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
        assert!(Format::parse("xml", false, None).unwrap_err().message.contains("xml"));
    }
}
