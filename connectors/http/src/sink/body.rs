//! The body of a request: each record's text between prefix, separators and suffix.

use super::{config::Settings, ids::EventIds, replacement::Replacement};
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use jiff::Timestamp;
use levada_connector_api::{ConnectorError, Result, Schema, SinkRecord, Value};
use levada_connector_file_sink::json_types::JsonTypes;
use levada_connector_support::{
    change_events::Placeholder,
    plain_event::{PlainEvent, Sent},
};
use levada_formats::json_value::{Decimals, JsonStyle, Maps};
use std::{io::Write as _, sync::LazyLock};

static PLACEHOLDER: LazyLock<Placeholder> = LazyLock::new(Placeholder::default);

/// A body, with the records that could not be written into it.
pub(super) struct Body {
    /// The uncompressed bytes.
    pub bytes: Bytes,
    /// The records that could not be written, by their indexes in the batch.
    pub bad: Vec<(usize, ConnectorError)>,
}

/// Writes records into one body.
pub(super) fn write<'a>(
    settings: &Settings,
    types: &mut JsonTypes,
    ids: &EventIds,
    records: impl Iterator<Item = (usize, &'a SinkRecord)>,
) -> Body {
    let mut out = settings.batch.prefix.clone().into_bytes();
    let (mut written, mut bad) = (0, Vec::new());
    for (index, record) in records {
        let before = out.len();
        if written > 0 {
            out.extend_from_slice(settings.batch.separator.as_bytes());
        }
        match value(settings, types, ids, record, &mut out) {
            Ok(()) => written += 1,
            Err(error) => {
                out.truncate(before);
                bad.push((index, error));
            }
        }
    }
    out.extend_from_slice(settings.batch.suffix.as_bytes());
    Body { bytes: out.into(), bad }
}

/// A body with `Content-Encoding: gzip`.
pub(super) fn compressed(body: &[u8]) -> Result<Bytes> {
    let mut packer = GzEncoder::new(Vec::new(), Compression::fast());
    let compressed = packer.write_all(body).and_then(|()| packer.finish());
    compressed.map(Bytes::from).map_err(|cause| ConnectorError::fatal("a body can't be compressed").caused_by(cause))
}

fn value(
    settings: &Settings,
    types: &mut JsonTypes,
    ids: &EventIds,
    original: &SinkRecord,
    out: &mut Vec<u8>,
) -> Result<()> {
    let rewritten = types.rewrite(original)?;
    let record = rewritten.as_ref().unwrap_or(original);

    let (schema, start) = (record.value_schema.as_deref(), out.len());
    match &record.value {
        _ if settings.sends_changes => {
            write_json(&event(original, record, ids.of_event(original))?, None, settings, out)?;
        }
        _ if settings.json => write_json(&record.value, schema, settings, out)?,
        Value::String(text) => out.extend_from_slice(text.as_bytes()),
        Value::Bytes(bytes) if schema.is_none_or(|schema| schema.name.is_none()) => out.extend_from_slice(bytes),
        Value::Map(_) | Value::Struct(_) | Value::Array(_) if settings.strict => {
            write_json(&record.value, schema, settings, out)?;
        }
        Value::Null => return Err(ConnectorError::data("Record value must not be null")),
        _ if settings.strict => {
            return Err(ConnectorError::data(
                "the record's value is not a string, map or struct; convert it with a transform, or set \
                 value.converter to org.apache.kafka.connect.storage.StringConverter",
            ));
        }
        other => other.write_text(schema, out),
    }
    if !settings.replacements.is_empty() {
        replace(&settings.replacements, start, out)?;
    }
    Ok(())
}

/// The event of `preset=changes`, as a map in the order of its members. `original` is the record before `native.types`,
/// which drops the names of columns.
fn event(original: &SinkRecord, record: &SinkRecord, id: String) -> Result<Value> {
    let sent = Sent { value: &original.value, headers: &original.headers, placeholder: &PLACEHOLDER };
    let time = |millis| Timestamp::from_millisecond(millis).map_or(Value::Null, |time| Value::string(time.to_string()));
    let members = PlainEvent::of(sent, &record.key, &record.value)?.into_members(time);

    let members = [("id", Value::string(id))].into_iter().chain(members);
    Ok(Value::Map(members.map(|(name, value)| (Value::string(name), value)).collect()))
}

fn write_json(value: &Value, schema: Option<&Schema>, settings: &Settings, out: &mut Vec<u8>) -> Result<()> {
    let decimals =
        if settings.numeric_decimals { Decimals::Number { default_scale: Some(0) } } else { Decimals::Base64 };
    let style = JsonStyle {
        decimals,
        maps: Maps::ByKeys,
        max_depth: u32::MAX,
        nest_json: settings.native_types,
        ..JsonStyle::PLAIN
    };
    style.write(value, schema, out).map_err(|error| ConnectorError::data(error.to_string()))
}

fn replace(replacements: &[Replacement], start: usize, out: &mut Vec<u8>) -> Result<()> {
    let mut text = String::from_utf8(out.split_off(start)).map_err(|_| {
        ConnectorError::data("the record's value is not a string, and regex.patterns applies only to strings")
    })?;
    for Replacement { pattern, with } in replacements {
        let replaced = pattern.replace_all(&text, with);
        let failed = |cause| {
            ConnectorError::data("regex.patterns: matching exceeded its limit on the record's value").caused_by(cause)
        };
        text = replaced.map_err(failed)?;
    }
    out.extend_from_slice(text.as_bytes());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacements_follow_java() {
        let replaced = |patterns: &str, replacements: &str, text: &str| {
            let read = Replacement::read(patterns, replacements, "~").unwrap();
            let mut out = text.as_bytes().to_vec();
            replace(&read, 0, &mut out).unwrap();
            String::from_utf8(out).unwrap()
        };
        assert_eq!(replaced("^~$", "{~}", "a"), "{a}");
        assert_eq!(replaced(r"(\d)(\d)", r"$2x$1\$", "12"), "2x1$");
        assert_eq!(replaced("b", "", "abc"), "ac");
        assert_eq!(replaced(r"\Q1+1\E", "2", "1+1 1+1"), "2 2");
        assert_eq!(replaced("(a)", "$12", "ab"), "a2b");
        assert_eq!(replaced("(?<unit>USD)", "$ (${unit}) $", "USD"), "$ (USD) $");
        assert!(Replacement::read("a", "$1", "~").unwrap_err().to_string().contains("regex.replacements"));
        assert!(Replacement::read("(", "", "~").unwrap_err().to_string().contains("regex.patterns"));
    }
}
