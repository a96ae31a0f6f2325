//! Values of the spatial types, of vectors, and of MariaDB's UUID and address types.

use crate::reader::{Malformed, Reader};
use bytes::Bytes;
use levada_connector_api::{Schema, Value};
use std::{
    net::{Ipv4Addr, Ipv6Addr},
    sync::Arc,
};

/// The well-known binary form of an empty geometry collection.
const EMPTY_COLLECTION: &[u8] = &[1, 7, 0, 0, 0, 0, 0, 0, 0];

/// Debezium's `Geometry` or `Point`. Both the log and a query have the SRID, followed by the well-known binary form.
pub(super) fn geometry(bytes: Bytes, schema: &Arc<Schema>, is_point: bool) -> Result<Value, Malformed> {
    // A NOT NULL column that was added to existing rows has no bytes at all.
    let (srid, wkb) = match Reader::new(&bytes).u32() {
        Ok(srid) => (srid, bytes.slice(4..)),
        Err(_) if bytes.is_empty() => (0, Bytes::from_static(EMPTY_COLLECTION)),
        Err(error) => return Err(error),
    };
    let mut values = Vec::with_capacity(4);
    if is_point {
        let mut reader = Reader::new(&wkb);
        let read = if reader.take(5)?[0] == 0 { f64::from_be_bytes } else { f64::from_le_bytes };
        for _ in 0..2 {
            values.push(Value::Float64(if bytes.is_empty() { 0.0 } else { read(reader.array()?) }));
        }
    }
    values.extend([Value::Bytes(wkb), if srid == 0 { Value::Null } else { Value::Int32(srid as i32) }]);
    values.resize(schema.fields.len(), Value::Null);
    Ok(Value::structure(Arc::clone(schema), values))
}

pub(super) fn vector(bytes: &[u8]) -> Result<Value, Malformed> {
    let (elements, []) = bytes.as_chunks() else { return Err(Malformed) };
    Ok(Value::Array(elements.iter().map(|element| Value::Float32(f32::from_le_bytes(*element))).collect()))
}

/// The log omits the zeros at the end of a fixed-length value.
fn padded<const N: usize>(stored: &[u8]) -> Result<[u8; N], Malformed> {
    let mut bytes = [0; N];
    bytes.get_mut(..stored.len()).ok_or(Malformed)?.copy_from_slice(stored);
    Ok(bytes)
}

pub(super) fn uuid(stored: &[u8]) -> Result<Value, Malformed> {
    Ok(Value::string(uuid::Uuid::from_bytes(padded(stored)?).to_string()))
}

pub(super) fn inet4(stored: &[u8]) -> Result<Value, Malformed> {
    Ok(Value::string(Ipv4Addr::from(padded::<4>(stored)?).to_string()))
}

pub(super) fn inet6(stored: &[u8]) -> Result<Value, Malformed> {
    Ok(Value::string(Ipv6Addr::from(padded::<16>(stored)?).to_string()))
}

/// The server abbreviates addresses differently from RFC 5952.
pub(super) fn inet6_text(text: &[u8]) -> Result<Value, Malformed> {
    let address: Ipv6Addr = str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or(Malformed)?;
    inet6(&address.octets())
}
