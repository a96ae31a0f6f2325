//! The key and the value of one record, for what needs both: the columns of a change event that the database did not send.

use super::unsent::UnsentColumns;
use crate::admin::{AdminError, Result};
use levada_connector_api::Value;
use levada_converters::display::{Content, CorrectionError, Decoder, Part, Selection};
use levada_kafka_wire::records::{Record, RecordHeader};

/// The contents of a record.
pub(in crate::admin) struct Contents<'a, 'f> {
    pub key: Option<Content<'a, 'f>>,
    pub value: Option<Content<'a, 'f>>,
    headers: &'a [RecordHeader],
}

impl<'a, 'f> Contents<'a, 'f> {
    pub(in crate::admin) fn new(keys: &'a Decoder<'f>, values: &'a Decoder<'f>, record: &'a Record) -> Self {
        Self {
            key: record.key.as_ref().map(|bytes| keys.content(bytes)),
            value: record.value.as_ref().map(|bytes| values.content(bytes)),
            headers: &record.headers,
        }
    }

    fn unsent_columns(&self, event: &Value) -> UnsentColumns {
        UnsentColumns::of(event, || self.key.as_ref()?.typed_value(), self.headers)
    }

    /// The value with [`Part::decoded`] and [`Part::as_sent`].
    pub(in crate::admin) fn decoded_value(&self, max_chars: usize) -> Option<Part> {
        let value = self.value.as_ref()?;
        let mut part = value.decoded_part(max_chars);

        if part.decoded.is_some()
            && let Some(unsent) = value.typed_value().map(|event| self.unsent_columns(event))
            && !unsent.is_empty()
        {
            part.as_sent = value.readable_json(&Selection::All).map(|event| unsent.removed_from(event).to_string());
        }
        Some(part)
    }

    /// The bytes of the value that `edited` is the readable form of, with the format and the schema of this record's value.
    pub(in crate::admin) fn corrected_value(&self, edited: &str) -> Result<Vec<u8>> {
        let invalid = |error: CorrectionError| AdminError::invalid(error.to_string());
        let value = self.value.as_ref().ok_or_else(|| invalid(CorrectionError::Untyped))?;
        let original = value.typed_value().ok_or_else(|| invalid(CorrectionError::Untyped))?;

        let mut json = serde_json::from_str(edited)
            .map_err(|error| AdminError::invalid(format!("the value is not valid JSON: {error}")))?;
        self.unsent_columns(original).restore(&mut json, &value.readable_json(&Selection::All).unwrap_or_default());

        Ok(value.corrected(&json).map_err(invalid)?.to_vec())
    }
}
