//! Where a record carries its schema id: in a prefix or in a header.

use super::registry::Known;
use crate::{ConvertError, detect::with_apparent_format};
use bytes::{Buf, Bytes};
use levada_connector_api::RawHeader;
use std::borrow::Cow;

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

/// Whether a record names a schema. No JSON document begins with the bytes that mark an id.
#[inline]
pub fn has_schema_id(is_key: bool, headers: &[RawHeader], bytes: &[u8]) -> bool {
    let name = if is_key { KEY_HEADER } else { VALUE_HEADER };
    matches!(bytes, [NUMBER | GUID, ..]) || headers.iter().any(|header| header.key.as_str() == name)
}

/// Splits a record into its schema id and the value's bytes.
pub(super) fn split(is_key: bool, headers: &[RawHeader], bytes: Bytes) -> Result<(Id, Bytes), ConvertError> {
    let (id, buffer, start) = locate(is_key, headers, &bytes).ok_or_else(|| {
        with_apparent_format(ConvertError::new("unknown magic byte: the record names no schema"), &bytes)
    })?;

    let mut body = if let Cow::Owned(joined) = buffer { joined } else { bytes };
    body.advance(start);
    Ok((id, body))
}

/// A record's schema id, the buffer that has its value, and the start of the value in it.
#[inline]
pub(super) fn locate<'a>(is_key: bool, headers: &[RawHeader], bytes: &'a Bytes) -> Option<(Id, Cow<'a, Bytes>, usize)> {
    let name = if is_key { KEY_HEADER } else { VALUE_HEADER };
    let header = headers.iter().rev().find(|header| header.key.as_str() == name).and_then(|it| it.value.as_deref());

    match header.and_then(read) {
        Some((id, [])) => Some((id, Cow::Borrowed(bytes), 0)),
        // The indexes of a Protobuf message follow the GUID.
        Some((id, indexes)) => Some((id, Cow::Owned([indexes, &bytes[..]].concat().into()), 0)),
        None => read(bytes).map(|(id, body)| (id, Cow::Borrowed(bytes), bytes.len() - body.len())),
    }
}

#[inline]
fn read(bytes: &[u8]) -> Option<(Id, &[u8])> {
    match bytes {
        [NUMBER, rest @ ..] => rest.split_first_chunk().map(|(id, rest)| (Id::Number(i32::from_be_bytes(*id)), rest)),
        [GUID, rest @ ..] => rest.split_first_chunk().map(|(guid, rest)| (Id::Guid(*guid), rest)),
        _ => None,
    }
}

/// Formats a GUID as a UUID.
pub(super) fn guid_text(guid: &[u8; 16]) -> String {
    uuid::Uuid::from_bytes(*guid).to_string()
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
    fn bytes_without_a_schema_id_are_rejected() {
        let error = split(false, &[], Bytes::from_static(b"{\"a\":1}")).unwrap_err();
        assert!(error.message.contains("magic byte") && error.message.contains("JsonConverter"), "{error}");
    }
}
