//! Writes and reads the headers that carry text.

use levada_connector_api::{Header, Headers, RawHeader, Schema, SchemaType, Value};
use std::{borrow::Cow, sync::Arc};

/// A header with a string schema.
pub fn text_header(key: &str, text: &str) -> Header {
    Header {
        key: key.into(),
        schema: Some(Arc::new(Schema::new(SchemaType::String))),
        value: Value::String(text.into()),
    }
}

/// The text of a header. A header converter may have read it as bytes.
pub fn header_text<'a>(headers: &'a Headers, key: &str) -> Option<&'a str> {
    match &headers.iter().rfind(|header| header.key.as_str() == key)?.value {
        Value::String(text) => Some(text.as_str()),
        Value::Bytes(bytes) => str::from_utf8(bytes).ok(),
        _ => None,
    }
}

/// The text of a header in the log, which must not be JSON itself. Its header converter has written it as text, or as JSON
/// with or without a schema.
pub(super) fn raw_header_text<'a>(headers: &'a [RawHeader], key: &str) -> Option<Cow<'a, str>> {
    let header = headers.iter().rfind(|header| header.key.as_str() == key)?;
    let text = str::from_utf8(header.value.as_ref()?).ok()?;
    if !text.starts_with(['"', '{']) {
        return Some(text.into());
    }

    let json: serde_json::Value = serde_json::from_str(text).ok()?;
    Some(json.get("payload").unwrap_or(&json).as_str()?.to_owned().into())
}
