//! The key and the value of one record, each decoded at most once for a search, a filter and the screen.

use super::{
    correction::corrected,
    json_reader::bare_payload,
    part::{Format, Part, Typed, contains, detect, shortened},
    readable::readable,
    unsent::UnsentColumns,
};
use crate::admin::{AdminError, Result};
use bytes::Bytes;
use levada_connector_api::Value;
use levada_converters::ConvertError;
use levada_kafka_wire::records::{Record, RecordHeader};
use serde_json::Value as Json;
use std::{borrow::Cow, cell::OnceCell};

/// A key or a value that is not null.
pub(in crate::admin) struct Content<'a> {
    format: &'a Format,
    topic: &'a str,
    bytes: &'a Bytes,
    converted: OnceCell<Result<Option<Typed>, ConvertError>>,
    envelope: OnceCell<Option<Typed>>,
    readable: OnceCell<Option<Json>>,
}

impl<'a> Content<'a> {
    pub(in crate::admin) fn new(format: &'a Format, topic: &'a str, bytes: &'a Bytes) -> Self {
        Self { format, topic, bytes, converted: OnceCell::new(), envelope: OnceCell::new(), readable: OnceCell::new() }
    }

    fn converted(&self) -> &Result<Option<Typed>, ConvertError> {
        self.converted.get_or_init(|| self.format.convert(self.topic, self.bytes))
    }

    /// The content with its schema, from an envelope or from the registry.
    fn typed(&self) -> Option<&Typed> {
        let envelope = self.envelope.get_or_init(|| self.format.open_envelope(self.bytes));
        envelope.as_ref().or_else(|| self.converted().as_ref().ok()?.as_ref().filter(|typed| typed.schema_id.is_some()))
    }

    /// The readable form, if the content has a schema.
    fn readable(&self) -> Option<&Json> {
        let write = || match self.typed() {
            Some(typed) if typed.schema_id.is_some() && typed.is_opaque() => None,
            Some(Typed { read, .. }) => Some(readable(&read.value, read.schema.as_deref())),
            None => bare_payload(self.bytes),
        };
        self.readable.get_or_init(write).as_ref()
    }

    /// The content as it is stored, or as its converter reads it.
    pub(in crate::admin) fn part(&self, max_chars: usize) -> Part {
        let failed = |error: &ConvertError| Part {
            error: self.format.is_chosen().then(|| error.to_string()),
            ..detect(self.bytes, max_chars)
        };

        let typed = match self.converted() {
            Ok(Some(typed)) => typed,
            Ok(None) => return detect(self.bytes, max_chars),
            Err(error) => return failed(error),
        };
        match self.format.text_of(self.topic, &typed.read) {
            Ok(Some(text)) => {
                let (text, cut) = shortened(&text, max_chars);
                Part { text, format: typed.format_name(), bytes: self.bytes.len(), cut, ..Part::default() }
            }
            Ok(None) => detect(self.bytes, max_chars),
            Err(error) => failed(&error),
        }
    }

    /// As [`Self::part`], with [`Part::decoded`] if the content has a schema and that fits into `max_chars`.
    pub(in crate::admin) fn decoded_part(&self, max_chars: usize) -> Part {
        let decoded = self.readable().map(Json::to_string).filter(|text| text.chars().nth(max_chars).is_none());
        Part { decoded, ..self.part(max_chars) }
    }

    /// The content as an expression sees it: readable if it has a schema, parsed if it is JSON, and else a string.
    pub(super) fn operand(&self) -> Cow<'_, Json> {
        if !self.format.is_raw()
            && let Some(json) = self.readable()
        {
            return Cow::Borrowed(json);
        }

        let part = self.part(usize::MAX);
        let is_text = self.format.is_raw() || matches!(part.format.as_str(), "string" | "bytes");
        let parsed = if is_text { None } else { serde_json::from_str(&part.text).ok() };
        Cow::Owned(parsed.unwrap_or(Json::String(part.text)))
    }

    /// Whether the stored or the shown form contains the lower-case `wanted`.
    pub(super) fn contains(&self, wanted: &[u8]) -> bool {
        if contains(self.bytes, wanted) {
            return true;
        }

        match self.readable() {
            Some(json) => contains(json.to_string().as_bytes(), wanted),
            None => self.format.converts(self.bytes) && contains(self.part(usize::MAX).text.as_bytes(), wanted),
        }
    }

    /// Whether a user who types `wanted` means this key. The value of a key's only column is enough.
    pub(super) fn is_key(&self, wanted: &str) -> bool {
        if **self.bytes == *wanted.as_bytes() || self.part(wanted.len() + 1).text == wanted {
            return true;
        }

        let is_shown_as = |json: &Json| json.as_str() == Some(wanted) || *json.to_string() == *wanted;
        let key = self.operand();
        let columns = key.as_object().filter(|columns| columns.len() == 1);
        is_shown_as(&key) || columns.is_some_and(|columns| columns.values().all(is_shown_as))
    }
}

/// The contents of a record.
pub(in crate::admin) struct Contents<'a> {
    pub key: Option<Content<'a>>,
    pub value: Option<Content<'a>>,
    headers: &'a [RecordHeader],
}

impl<'a> Contents<'a> {
    pub(in crate::admin) fn new(keys: &'a Format, values: &'a Format, topic: &'a str, record: &'a Record) -> Self {
        Self {
            key: record.key.as_ref().map(|bytes| Content::new(keys, topic, bytes)),
            value: record.value.as_ref().map(|bytes| Content::new(values, topic, bytes)),
            headers: &record.headers,
        }
    }

    fn unsent_columns(&self, event: &Value) -> UnsentColumns {
        UnsentColumns::of(event, || Some(&self.key.as_ref()?.typed()?.read.value), self.headers)
    }

    /// The value with [`Part::decoded`] and [`Part::as_sent`].
    pub(in crate::admin) fn decoded_value(&self, max_chars: usize) -> Option<Part> {
        let value = self.value.as_ref()?;
        let mut part = value.decoded_part(max_chars);

        if part.decoded.is_some()
            && let Some((typed, json)) = value.typed().zip(value.readable())
        {
            let unsent = self.unsent_columns(&typed.read.value);
            part.as_sent = (!unsent.is_empty()).then(|| unsent.removed_from(json.clone()).to_string());
        }
        Some(part)
    }

    /// The bytes of the value that `edited` is the readable form of, with the format and the schema of this record's value.
    pub(in crate::admin) fn corrected_value(&self, edited: &str) -> Result<Vec<u8>> {
        let untyped =
            || AdminError::invalid("the record's value has no schema that fits it; edit its stored form instead");
        let value = self.value.as_ref().ok_or_else(untyped)?;
        let typed = value.typed().ok_or_else(untyped)?;
        let schema = typed.read.schema.as_ref().ok_or_else(untyped)?;

        let mut json = serde_json::from_str(edited)
            .map_err(|error| AdminError::invalid(format!("the value is not valid JSON: {error}")))?;
        let original = &typed.read.value;
        self.unsent_columns(original).restore(&mut json, &readable(original, Some(schema)));

        let new =
            corrected(&json, schema, Some(original), "value").map_err(|it| AdminError::invalid(it.to_string()))?;
        let bytes = value.format.encode(value.topic, typed, &new).map_err(|it| AdminError::invalid(it.to_string()))?;

        // A format may have limits that Connect's schema does not show.
        let written = Content::new(value.format, value.topic, &bytes);
        if written.typed().map(|it| readable(&it.read.value, Some(schema))) != Some(readable(&new, Some(schema))) {
            return Err(AdminError::invalid("the record's format cannot hold this value exactly"));
        }
        Ok(bytes.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATE: &[u8] = br#"{"schema":{"type":"int32","name":"io.debezium.time.Date"},"payload":1}"#;
    const KEY: &[u8] =
        br#"{"schema":{"type":"struct","fields":[{"field":"id","type":"int32"}]},"payload":{"id":1234}}"#;

    fn with<T>(bytes: &'static [u8], read: impl FnOnce(Content<'_>) -> T) -> T {
        read(Content::new(&Format::default(), "t", &Bytes::from_static(bytes)))
    }

    #[test]
    fn a_payload_is_decoded_although_its_schema_exceeds_the_limit() {
        let decoded = |bytes, max_chars| with(bytes, |content| content.decoded_part(max_chars).decoded);

        assert_eq!(decoded(DATE, 12).as_deref(), Some("\"1970-01-02\""));
        assert_eq!((decoded(DATE, 11), decoded(b"{\"a\":1}", 99)), (None, None));
    }

    #[test]
    fn what_is_shown_is_found() {
        assert!(with(DATE, |content| content.contains(b"1970-01-02")));

        for (wanted, is_found) in [("1234", true), (r#"{"id":1234}"#, true), ("123", false), ("{", false)] {
            assert_eq!(with(KEY, |content| content.is_key(wanted)), is_found, "{wanted}");
        }
    }
}
