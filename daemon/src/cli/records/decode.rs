//! Keys and values as the node's converters read them, which is how the web UI shows them.
//!
//! The records are fetched with Kafka's protocol. The REST API only decodes them, because the node knows the schemas.

use crate::cli::{
    CliError,
    output::say,
    remote::{Rest, Target, decode},
};
use bytes::Bytes;
use levada_kafka_wire::records::Record;
use levada_rest::admin::{FoundRecord, Page, Part};
use reqwest::Method;
use std::collections::HashMap;

/// Maximum records in one request.
const PAGE: usize = 500;
/// Maximum characters of a key or value.
const MAX_CHARS: &str = "16000000";
/// The format of a key or value that no converter has read.
const UNREAD: &str = "bytes";
/// The format that detects the converter, and shows what `--filter` sees.
const READABLE: &str = "readable";

/// A key and a value as `--filter` sees them, if they have a schema: JSON with decimals as numbers.
pub(super) struct Operands {
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
}

/// Replaces keys and values with their decoded strings.
pub(super) struct Decoder {
    rest: Rest,
    key_format: Option<String>,
    value_format: Option<String>,
}

impl Decoder {
    /// `None` if neither keys nor values have a format.
    pub(super) fn new(
        target: &Target,
        key_format: Option<String>,
        value_format: Option<String>,
    ) -> Result<Option<Self>, CliError> {
        if key_format.is_none() && value_format.is_none() {
            return Ok(None);
        }
        // With only bootstrap servers given, the default REST address may belong to another cluster.
        if target.bootstrap.is_some() && target.url.is_none() {
            return Err(CliError::config(
                "--keys-as and --values-as need a Levada node of this cluster: name its REST address with --url",
            ));
        }
        Ok(Some(Self { rest: Rest::new(target)?, key_format, value_format }))
    }

    /// Decodes records of one partition, given in offset order. Undecodable content keeps its bytes, and the reason
    /// goes to standard error. With `is_filtered`, returns the records' operands by offset.
    pub(super) async fn decode(
        &self,
        topic: &str,
        partition: i32,
        records: &mut [Record],
        is_filtered: bool,
    ) -> Result<HashMap<i64, Operands>, CliError> {
        let mut operands = HashMap::new();
        let mut known = HashMap::new();
        let mut left = records.len();
        for record in records {
            if !known.contains_key(&record.offset) {
                known = self.page(topic, partition, record.offset, left.min(PAGE), is_filtered).await?;
            }
            left -= 1;
            let mut found = known.remove(&record.offset);
            // The records of a page share one character limit, so fetch a truncated record again on its own.
            if found.as_ref().is_some_and(|found| found.key.iter().chain(&found.value).any(|part| part.cut)) {
                found = self.page(topic, partition, record.offset, 1, is_filtered).await?.remove(&record.offset);
            }
            let place = format!("{topic}/{partition}@{}", record.offset);
            let Some(found) = found else {
                say(&format!("{place} is not decoded: {} does not have this record", self.rest.address()));
                continue;
            };
            if is_filtered {
                let key = self.key_format.as_deref().and_then(|format| operand(format, found.key.as_ref()));
                let value = self.value_format.as_deref().and_then(|format| operand(format, found.value.as_ref()));
                operands.insert(record.offset, Operands { key, value });
            }
            let parts = [
                ("key", &self.key_format, &found.key, &mut record.key),
                ("value", &self.value_format, &found.value, &mut record.value),
            ];
            for (name, format, part, bytes) in parts {
                let Some(format) = format else { continue };
                match shown(format, part.as_ref()) {
                    Ok(Some(text)) => *bytes = Some(Bytes::copy_from_slice(text.as_bytes())),
                    Ok(None) => {}
                    Err(cause) => say(&format!("the {name} of {place} is not decoded: {cause}")),
                }
            }
        }
        Ok(operands)
    }

    /// Records from `offset` on, by their offsets.
    async fn page(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
        limit: usize,
        is_filtered: bool,
    ) -> Result<HashMap<i64, FoundRecord>, CliError> {
        let (partition, offset, limit) = (partition.to_string(), offset.to_string(), limit.to_string());
        let mut query =
            vec![("partition", &*partition), ("offset", &*offset), ("limit", &*limit), ("max_chars", MAX_CHARS)];

        let mut needs_decoded = is_filtered;
        for (parameter, format) in [("key_format", &self.key_format), ("value_format", &self.value_format)] {
            let Some(format) = format else { continue };
            needs_decoded |= is_readable(format);
            query.push((parameter, if is_readable(format) { "auto" } else { format }));
        }
        query.extend(needs_decoded.then_some(("decode", "true")));

        let page = self.rest.call(Method::GET, &["v1", "topics", topic, "records"], &query, None).await?;
        Ok(decode::<Page>(&page)?.records.into_iter().map(|record| (record.offset, record)).collect())
    }
}

fn is_readable(format: &str) -> bool {
    format.eq_ignore_ascii_case(READABLE)
}

/// Like [`text`], in the form that `format` asks for. Content without a schema has only one form.
fn shown<'a>(format: &str, part: Option<&'a Part>) -> Result<Option<&'a str>, &'a str> {
    match part.and_then(|part| part.decoded.as_deref()) {
        Some(decoded) if is_readable(format) => Ok(Some(decoded)),
        _ => text(part),
    }
}

/// The payload with decimals as numbers, unless the format asks for raw content.
fn operand(format: &str, part: Option<&Part>) -> Option<Bytes> {
    let is_raw = ["string", "bytearray"].iter().any(|raw| format.eq_ignore_ascii_case(raw));
    part.filter(|_| !is_raw)?.decoded.clone().map(Bytes::from)
}

/// The complete string of a key or value, or `None` for null and binary data. The error is why it could not be decoded.
fn text(part: Option<&Part>) -> Result<Option<&str>, &str> {
    let Some(part) = part else { return Ok(None) };
    if let Some(error) = &part.error {
        return Err(error);
    }
    if part.format == UNREAD {
        return Ok(None);
    }
    if part.cut {
        return Err("it is too long");
    }
    Ok(Some(&part.text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_filter_sees_the_decoded_payload() {
        let part =
            Part { text: r#"{"net":"AQ=="}"#.into(), decoded: Some(r#"{"net":0.01}"#.into()), ..Part::default() };
        assert_eq!(operand("avro", Some(&part)), Some(Bytes::from_static(br#"{"net":0.01}"#)));
        assert_eq!(operand("string", Some(&part)), None);
    }

    #[test]
    fn only_a_whole_text_replaces_the_bytes() {
        let part = |text: &str, format: &str| Part { text: text.into(), format: format.into(), ..Part::default() };
        assert_eq!(text(Some(&part("{}", "avro"))), Ok(Some("{}")));
        assert_eq!(text(Some(&part("AAE=", "bytes"))), Ok(None));
        assert_eq!(text(None), Ok(None));
        assert_eq!(text(Some(&Part { error: Some("no Avro".into()), ..part("x", "string") })), Err("no Avro"));
        assert!(text(Some(&Part { cut: true, ..part("{", "avro") })).is_err());
    }
}
