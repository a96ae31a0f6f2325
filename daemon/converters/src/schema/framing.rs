//! Where a record carries its schema id: in a prefix or in a header. Also guesses the format of other bytes, for error
//! messages.

use super::registry::Known;
use crate::ConvertError;
use bytes::{Buf, Bytes};
use levada_connector_api::RawHeader;

/// First byte of an id.
const NUMBER: u8 = 0;
/// First byte of a guid.
const GUID: u8 = 1;
const KEY_HEADER: &str = "__key_schema_id";
const VALUE_HEADER: &str = "__value_schema_id";

/// The identifier of a schema.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Id {
    /// By its id in the registry.
    Number(i32),
    /// Its GUID, which is the same in every registry.
    Guid([u8; 16]),
}

/// Where the converter writes the schema id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Placement {
    #[default]
    Prefix,
    Header,
}

/// The prefix of a value.
pub(super) fn prefix(id: i32) -> Vec<u8> {
    let mut prefix = vec![NUMBER];
    prefix.extend_from_slice(&id.to_be_bytes());
    prefix
}

/// The header that carries the schema's GUID instead of a prefix.
pub(super) fn header(is_key: bool, known: &Known, after_id: &[u8]) -> Result<RawHeader, ConvertError> {
    let digits: String = known.guid.chars().filter(|digit| *digit != '-').collect();
    let guid = digits.get(..32).and_then(|digits| hex::decode(digits).ok());
    let guid = guid.ok_or_else(|| {
        ConvertError::new(
            "the registry gives schemas no guid, which HeaderSchemaIdSerializer needs; use the prefix form",
        )
    })?;
    let value: Vec<u8> = std::iter::once(GUID).chain(guid).chain(after_id.iter().copied()).collect();
    let key = if is_key { KEY_HEADER } else { VALUE_HEADER };
    Ok(RawHeader { key: key.into(), value: Some(value.into()) })
}

/// Splits a record into its schema id and the value's bytes.
pub(super) fn split(is_key: bool, headers: &[RawHeader], mut bytes: Bytes) -> Result<(Id, Bytes), ConvertError> {
    let name = if is_key { KEY_HEADER } else { VALUE_HEADER };
    let header = headers.iter().rev().find(|header| header.key.as_str() == name).and_then(|it| it.value.clone());
    if let Some((id, rest)) = header.and_then(read) {
        // The indexes of a Protobuf message follow the GUID.
        let body = if rest.is_empty() { bytes } else { [&rest[..], &bytes[..]].concat().into() };
        return Ok((id, body));
    }
    if let Some(&[NUMBER, id @ ..]) = bytes.first_chunk::<5>() {
        bytes.advance(5);
        return Ok((Id::Number(i32::from_be_bytes(id)), bytes));
    }
    read(bytes.clone()).ok_or_else(|| {
        let looks = looks_like(&bytes);
        ConvertError::new(format!("unknown magic byte: the record names no schema; its bytes look like {looks}"))
    })
}

fn read(bytes: Bytes) -> Option<(Id, Bytes)> {
    match *bytes.first()? {
        NUMBER => {
            let id: [u8; 4] = bytes.get(1..5)?.try_into().ok()?;
            Some((Id::Number(i32::from_be_bytes(id)), bytes.slice(5..)))
        }
        GUID => {
            let guid: [u8; 16] = bytes.get(1..17)?.try_into().ok()?;
            Some((Id::Guid(guid), bytes.slice(17..)))
        }
        _ => None,
    }
}

/// Formats a GUID as a UUID.
pub(super) fn guid_text(guid: &[u8; 16]) -> String {
    uuid::Uuid::from_bytes(*guid).to_string()
}

/// Describes the apparent format of the bytes and the converter that reads it, for users who configured a different
/// one.
pub(crate) fn looks_like(bytes: &[u8]) -> String {
    let number = |at: usize| bytes.get(at..at + 4).and_then(|id| id.try_into().ok()).map(i32::from_be_bytes);
    match (bytes.first(), printable(bytes)) {
        (None, _) => "nothing".to_owned(),
        (Some(&NUMBER), _) if number(1).is_some_and(|id| id > 0) => {
            let id = number(1).unwrap_or_default();
            format!("a record with schema id {id}, which AvroConverter, JsonSchemaConverter or ProtobufConverter reads")
        }
        (_, Some(text)) if is_json_container(text) => {
            let envelope = text.starts_with("{\"schema\":") && text.contains("\"payload\":");
            let enable = if envelope { "true" } else { "false" };
            format!("plain JSON, which org.apache.kafka.connect.json.JsonConverter reads with schemas.enable={enable}")
        }
        (_, Some(_)) => "text, which org.apache.kafka.connect.storage.StringConverter reads".to_owned(),
        _ => "binary data, which org.apache.kafka.connect.converters.ByteArrayConverter takes as it is".to_owned(),
    }
}

/// Whether [`looks_like`] describes the bytes as plain JSON.
pub(crate) fn looks_like_json(bytes: &[u8]) -> bool {
    printable(bytes).is_some_and(is_json_container)
}

/// The bytes as a string without leading whitespace, if they are printable UTF-8.
fn printable(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?;
    (!text.chars().any(|c| c.is_control() && !c.is_whitespace())).then(|| text.trim_start())
}

fn is_json_container(text: &str) -> bool {
    text.starts_with(['{', '['])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_is_found_in_the_header_first_then_before_the_value() {
        let body = Bytes::from_static(b"\0\0\0\0\x11abc");
        let (id, rest) = split(false, &[], body.clone()).unwrap();
        assert_eq!((id, &rest[..]), (Id::Number(17), &b"abc"[..]));
        let guid: Vec<u8> = std::iter::once(1).chain(0..16).collect();
        let header = |name: &'static str| RawHeader { key: name.into(), value: Some(guid.clone().into()) };
        let (id, rest) = split(false, &[header(VALUE_HEADER)], body.clone()).unwrap();
        assert_eq!((id, rest.len()), (Id::Guid(std::array::from_fn(|at| at as u8)), 8));
        assert_eq!(split(true, &[header(VALUE_HEADER)], body).unwrap().0, Id::Number(17));
    }

    #[test]
    fn other_bytes_are_named_with_the_converter_that_reads_them() {
        for (bytes, expected_text) in [
            (&b"{\"a\":1}"[..], "schemas.enable=false"),
            (b"{\"schema\":{},\"payload\":1}", "schemas.enable=true"),
            (b"\0\0\0\0\x11x", "schema id 17"),
            (b"hello", "StringConverter"),
            (b"\xff\xfe\x01", "ByteArrayConverter"),
        ] {
            assert!(looks_like(bytes).contains(expected_text), "{}", looks_like(bytes));
        }
        let error = split(false, &[], Bytes::from_static(b"{\"a\":1}")).unwrap_err();
        assert!(error.message.contains("magic byte") && error.message.contains("JsonConverter"), "{error}");
    }
}
