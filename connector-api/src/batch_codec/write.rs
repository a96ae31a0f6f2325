//! Writes numbers, strings and values.

use super::{MAX_DEPTH, schemas::Schemas, tag};
use crate::{
    ConnectorError, Header, Result, Schema, Value,
    block::{StructRef, ValueRef},
};
use std::sync::Arc;

/// A count or length, rejected when it does not fit.
#[inline]
pub(super) fn count(out: &mut Vec<u8>, count: usize) -> Result<()> {
    let count = u32::try_from(count).map_err(|_| ConnectorError::data("a record is over 4 GiB"))?;
    out.extend_from_slice(&count.to_le_bytes());
    Ok(())
}

/// Writes length-prefixed bytes.
#[inline]
pub(super) fn bytes(out: &mut Vec<u8>, bytes: &[u8]) -> Result<()> {
    count(out, bytes.len())?;
    out.extend_from_slice(bytes);
    Ok(())
}

/// Runs `body`, and prefixes its output with the output's length.
pub(super) fn with_length(out: &mut Vec<u8>, body: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Result<()> {
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    body(out)?;
    let length = out.len() - start - 4;
    let length = u32::try_from(length).map_err(|_| ConnectorError::data("a record is over 4 GiB"))?;
    if let Some(place) = out.get_mut(start..start + 4) {
        place.copy_from_slice(&length.to_le_bytes());
    }
    Ok(())
}

/// A tagged value; schemas of structs go into `schemas`.
#[inline(always)]
#[expect(clippy::inline_always, reason = "this match then merges with the one that has created the `ValueRef`")]
pub(super) fn value(out: &mut Vec<u8>, schemas: &mut Schemas, value: ValueRef<'_>, depth: u32) -> Result<()> {
    match value {
        ValueRef::Null => out.push(tag::NULL),
        ValueRef::Boolean(yes) => tagged(out, tag::BOOLEAN, [u8::from(yes)]),
        ValueRef::Int8(number) => tagged(out, tag::INT8, number.to_le_bytes()),
        ValueRef::Int16(number) => tagged(out, tag::INT16, number.to_le_bytes()),
        ValueRef::Int32(number) => tagged(out, tag::INT32, number.to_le_bytes()),
        ValueRef::Int64(number) => tagged(out, tag::INT64, number.to_le_bytes()),
        ValueRef::Float32(number) => tagged(out, tag::FLOAT32, number.to_le_bytes()),
        ValueRef::Float64(number) => tagged(out, tag::FLOAT64, number.to_le_bytes()),
        ValueRef::String(text) => {
            out.push(tag::STRING);
            bytes(out, text.as_bytes())?;
        }
        ValueRef::Bytes(raw) => {
            out.push(tag::BYTES);
            bytes(out, raw)?;
        }
        ValueRef::Array(items) => {
            out.push(tag::ARRAY);
            count(out, items.len())?;
            items.iter().try_for_each(|item| nested(out, schemas, item, depth + 1))?;
        }
        ValueRef::Map(entries) => {
            out.push(tag::MAP);
            count(out, entries.len())?;
            for (key, item) in entries {
                nested(out, schemas, key, depth + 1)?;
                nested(out, schemas, item, depth + 1)?;
            }
        }
        ValueRef::Struct(fields) => structure(out, schemas, fields, depth)?,
    }
    Ok(())
}

#[inline(never)]
fn nested(out: &mut Vec<u8>, schemas: &mut Schemas, item: &Value, depth: u32) -> Result<()> {
    check_depth(depth)?;
    value(out, schemas, item.into(), depth)
}

#[inline(never)]
fn structure(out: &mut Vec<u8>, schemas: &mut Schemas, fields: StructRef<'_>, depth: u32) -> Result<()> {
    out.push(tag::STRUCT);
    struct_schema(out, schemas, fields.schema(), fields.len())?;

    for index in 0..fields.len() {
        check_depth(depth + 1)?;
        value(out, schemas, fields.get(index).unwrap_or(ValueRef::Null), depth + 1)?;
    }
    Ok(())
}

#[inline]
pub(super) fn check_depth(depth: u32) -> Result<()> {
    if depth > MAX_DEPTH {
        return Err(ConnectorError::data(format!("a value is nested deeper than {MAX_DEPTH} levels")));
    }
    Ok(())
}

/// The index of the schema of a struct that has `given` values.
pub(super) fn struct_schema(
    out: &mut Vec<u8>,
    schemas: &mut Schemas,
    schema: &Arc<Schema>,
    given: usize,
) -> Result<()> {
    let fields = schema.fields.len();
    if given != fields {
        return Err(ConnectorError::data(format!("a struct of {fields} fields has {given} values")));
    }

    out.extend_from_slice(&schemas.intern(schema, 0)?.to_le_bytes());
    Ok(())
}

/// The index of a schema, and a value.
pub(super) fn valued(
    out: &mut Vec<u8>,
    schemas: &mut Schemas,
    schema: Option<&Arc<Schema>>,
    given: ValueRef<'_>,
) -> Result<()> {
    out.extend_from_slice(&schemas.index(schema)?.to_le_bytes());
    value(out, schemas, given, 0)
}

pub(super) fn headers(out: &mut Vec<u8>, schemas: &mut Schemas, headers: &[Header]) -> Result<()> {
    count(out, headers.len())?;
    for header in headers {
        bytes(out, header.key.as_bytes())?;
        valued(out, schemas, header.schema.as_ref(), (&header.value).into())?;
    }
    Ok(())
}

#[inline]
fn tagged<const N: usize>(out: &mut Vec<u8>, tag: u8, bytes: [u8; N]) {
    out.push(tag);
    out.extend_from_slice(&bytes);
}
