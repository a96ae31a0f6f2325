//! One key, value or header, decoded at most once for a search, a filter and the screen.

use super::{
    correction::{Misfit, corrected},
    decoder::{Decoder, Typed},
    envelope::bare_payload,
    part::{Part, contains, detect, shortened},
    readable::{Readable, readable},
    selection::Selection,
};
use crate::ConvertError;
use bytes::Bytes;
use levada_connector_api::Value;
use serde_json::Value as Json;
use std::cell::OnceCell;

/// A key or a value that is not null.
pub struct Content<'a, 'f> {
    decoder: &'a Decoder<'f>,
    bytes: &'a Bytes,
    converted: OnceCell<Result<Option<Typed<'f>>, ConvertError>>,
    envelope: OnceCell<Option<Typed<'f>>>,
}

/// Why an edited readable form cannot be stored.
#[derive(Debug, thiserror::Error)]
pub enum CorrectionError {
    /// The original has no readable form.
    #[error("the record's value has no schema that fits it; edit its stored form instead")]
    Untyped,
    /// The edited form does not fit the original's schema.
    #[error(transparent)]
    Misfit(#[from] Misfit),
    /// The converter rejected the value.
    #[error(transparent)]
    Rejected(#[from] ConvertError),
    /// The converter changed the value.
    #[error("the record's format cannot hold this value exactly")]
    Inexact,
}

impl<'a, 'f> Content<'a, 'f> {
    pub(super) fn new(decoder: &'a Decoder<'f>, bytes: &'a Bytes) -> Self {
        Self { decoder, bytes, converted: OnceCell::new(), envelope: OnceCell::new() }
    }

    fn converted(&self) -> Result<Option<&Typed<'f>>, &ConvertError> {
        self.converted.get_or_init(|| self.decoder.convert(self.bytes)).as_ref().map(Option::as_ref)
    }

    /// The content with its schema, from an envelope or from the registry.
    fn typed(&self) -> Option<&Typed<'f>> {
        let envelope = self.envelope.get_or_init(|| self.decoder.open_envelope(self.bytes));
        envelope.as_ref().or_else(|| self.converted().ok()?.filter(|typed| typed.schema_id.is_some()))
    }

    /// The decoded value, if it comes from an envelope or names a schema in the registry.
    pub fn typed_value(&self) -> Option<&Value> {
        Some(&self.typed()?.read.value)
    }

    /// The readable form as a string, if the content has a schema.
    pub fn readable_text(&self) -> Option<String> {
        match self.typed() {
            Some(typed) => typed.readable(&Selection::All).map(Readable::to_text),
            None => bare_payload(self.bytes).map(|payload| payload.to_string()),
        }
    }

    /// At least the selected parts of the readable form, if the content has a schema.
    pub fn readable_json(&self, selection: &Selection) -> Option<Json> {
        match self.typed() {
            Some(typed) => typed.readable(selection).map(Readable::to_json),
            None => bare_payload(self.bytes),
        }
    }

    /// At least the selected parts of the readable form, or else of the stored bytes if they are valid JSON.
    pub fn json(&self, selection: &Selection) -> Option<Json> {
        self.readable_json(selection).or_else(|| selection.parse(self.bytes))
    }

    /// The text as a converter reads it; `None` if the stored bytes are shown. Only a converter that the user chose fails.
    pub fn converted_text(&self) -> Result<Option<String>, ConvertError> {
        let Decoder { format, topic, .. } = self.decoder;
        let text = match self.converted() {
            Ok(Some(typed)) => format.text_of(topic, &typed.read),
            Ok(None) => Ok(None),
            Err(error) => Err(error.clone()),
        };
        if format.is_chosen() { text } else { Ok(text.unwrap_or_default()) }
    }

    /// The content as it is stored, or as its converter reads it.
    pub fn part(&self, max_chars: usize) -> Part {
        match (self.converted_text(), self.converted()) {
            (Ok(Some(text)), Ok(Some(typed))) => {
                let (text, cut) = shortened(&text, max_chars);
                Part { text, format: typed.format_name(), bytes: self.bytes.len(), cut, ..Part::default() }
            }
            (text, _) => Part { error: text.err().map(|error| error.to_string()), ..detect(self.bytes, max_chars) },
        }
    }

    /// As [`Self::part`], with [`Part::decoded`] if the content has a schema and that fits into `max_chars`.
    pub fn decoded_part(&self, max_chars: usize) -> Part {
        let decoded = self.readable_text().filter(|text| text.chars().nth(max_chars).is_none());
        Part { decoded, ..self.part(max_chars) }
    }

    /// The content as a search's expression sees it: readable if it has a schema, parsed if it is JSON, and else a string.
    /// It has at least the selected parts.
    pub fn operand(&self, selection: &Selection) -> Json {
        let text = || Json::String(self.part(usize::MAX).text);
        if self.decoder.format.is_raw() {
            return text();
        }

        let parsed = || match self.converted_text() {
            Ok(Some(converted)) => selection.parse(converted.as_bytes()),
            // A stored scalar counts as a string, as it does on the screen.
            _ if matches!(self.bytes.trim_ascii_start(), [b'{' | b'[', ..]) => selection.parse(self.bytes),
            _ => None,
        };
        self.readable_json(selection).or_else(parsed).unwrap_or_else(text)
    }

    /// Whether the stored or the shown form contains the lower-case `wanted`.
    pub fn contains(&self, wanted: &[u8]) -> bool {
        if contains(self.bytes, wanted) {
            return true;
        }

        match self.readable_text() {
            Some(text) => contains(text.as_bytes(), wanted),
            None => self.decoder.format.converts(self.bytes) && contains(self.part(usize::MAX).text.as_bytes(), wanted),
        }
    }

    /// Whether a user who types `wanted` means this key. The value of a key's only column is enough.
    pub fn is_key(&self, wanted: &str) -> bool {
        if **self.bytes == *wanted.as_bytes() || self.part(wanted.len() + 1).text == wanted {
            return true;
        }

        let is_shown_as = |json: &Json| json.as_str() == Some(wanted) || *json.to_string() == *wanted;
        let key = self.operand(&Selection::All);
        let columns = key.as_object().filter(|columns| columns.len() == 1);
        is_shown_as(&key) || columns.is_some_and(|columns| columns.values().all(is_shown_as))
    }

    /// The bytes that `edited` is the readable form of, with the format and the schema of this content.
    pub fn corrected(&self, edited: &Json) -> Result<Bytes, CorrectionError> {
        let typed = self.typed().ok_or(CorrectionError::Untyped)?;
        let schema = typed.read.schema.as_ref().ok_or(CorrectionError::Untyped)?;

        let new = corrected(edited, schema, Some(&typed.read.value), "value")?;
        let bytes = self.decoder.format.encode(self.decoder.topic, typed, &new)?;

        // A format may have limits that Connect's schema does not show.
        let written = self.decoder.content(&bytes).typed_value().map(|value| readable(value, Some(schema)));
        if written != Some(readable(&new, Some(schema))) {
            return Err(CorrectionError::Inexact);
        }
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::display::Format;

    const DATE: &[u8] = br#"{"schema":{"type":"int32","name":"io.debezium.time.Date"},"payload":1}"#;
    const KEY: &[u8] =
        br#"{"schema":{"type":"struct","fields":[{"field":"id","type":"int32"}]},"payload":{"id":1234}}"#;

    fn with<T>(bytes: &'static [u8], read: impl FnOnce(Content<'_, '_>) -> T) -> T {
        read(Format::default().decoder("t").content(&Bytes::from_static(bytes)))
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
