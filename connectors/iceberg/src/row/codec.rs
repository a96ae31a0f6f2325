//! A compact encoding of rows for buffers and spill files.
//!
//! Encoded rows never outlive the process, but the ids of key changes are hashes of them, and snapshots store those ids.

use crate::datum::field_values;
use levada_connector_api::{Bytes, Schema, SchemaType, Str, Value, block::ValueRef};
use levada_iceberg::Cell;
use levada_java_compat::decimal::sign_bytes;
use std::sync::{Arc, LazyLock};

static UNTYPED: LazyLock<Arc<Schema>> = LazyLock::new(|| Arc::new(Schema::new(SchemaType::Struct)));

const NULL: u8 = 0;
const FALSE: u8 = 1;
const TRUE: u8 = 2;
const INT: u8 = 3;
const LONG: u8 = 4;
const FLOAT: u8 = 5;
const DOUBLE: u8 = 6;
const STRING: u8 = 7;
const BYTES: u8 = 8;
const LIST: u8 = 9;
const MAP: u8 = 10;
const STRUCT: u8 = 11;

/// A struct within a row. Its fields are positional, so it needs no schema.
pub(super) fn structure(values: Vec<Value>) -> Value {
    Value::structure(Arc::clone(&UNTYPED), values)
}

/// Appends a row.
pub(crate) fn encode(row: &[Value], out: &mut Vec<u8>) {
    begin_row(row.len(), out);
    for value in row {
        put_value(value.into(), out);
    }
}

/// Appends any value.
pub(super) fn put_value(value: ValueRef<'_>, out: &mut Vec<u8>) {
    match value {
        ValueRef::Null => put_null(out),
        ValueRef::Boolean(flag) => put_boolean(flag, out),
        ValueRef::Int8(number) => put_int(number.into(), out),
        ValueRef::Int16(number) => put_int(number.into(), out),
        ValueRef::Int32(number) => put_int(number, out),
        ValueRef::Int64(number) => put_long(number, out),
        ValueRef::Float32(number) => put_float(number, out),
        ValueRef::Float64(number) => put_double(number, out),
        ValueRef::String(text) => put_string(text, out),
        ValueRef::Bytes(bytes) => put_bytes(bytes, out),
        ValueRef::Array(items) => {
            begin_list(items.len(), out);
            for item in items {
                put_value(item.into(), out);
            }
        }
        ValueRef::Map(entries) => {
            begin_map(entries.len(), out);
            for (key, value) in entries {
                put_value(key.into(), out);
                put_value(value.into(), out);
            }
        }
        ValueRef::Struct(structure) => {
            begin_struct(out);
            begin_row(structure.len(), out);
            field_values(structure).for_each(|value| put_value(value, out));
        }
    }
}

/// Begins a row. `count` values must follow.
#[inline]
pub(super) fn begin_row(count: usize, out: &mut Vec<u8>) {
    put_number(count as u64, out);
}

/// Begins a struct. A row must follow.
pub(super) fn begin_struct(out: &mut Vec<u8>) {
    out.push(STRUCT);
}

/// Begins a list. `count` values must follow.
pub(super) fn begin_list(count: usize, out: &mut Vec<u8>) {
    put_tagged(LIST, count as u64, out);
}

/// Begins a map. `count` keys must follow, each with its value.
pub(super) fn begin_map(count: usize, out: &mut Vec<u8>) {
    put_tagged(MAP, count as u64, out);
}

#[inline]
pub(super) fn put_null(out: &mut Vec<u8>) {
    out.push(NULL);
}

#[inline]
pub(super) fn put_boolean(flag: bool, out: &mut Vec<u8>) {
    out.push(if flag { TRUE } else { FALSE });
}

#[inline]
pub(super) fn put_int(number: i32, out: &mut Vec<u8>) {
    put_tagged(INT, zigzag(number.into()), out);
}

#[inline]
pub(super) fn put_long(number: i64, out: &mut Vec<u8>) {
    put_tagged(LONG, zigzag(number), out);
}

#[inline]
pub(super) fn put_float(number: f32, out: &mut Vec<u8>) {
    put_tagged(FLOAT, number.to_bits().into(), out);
}

#[inline]
pub(super) fn put_double(number: f64, out: &mut Vec<u8>) {
    put_tagged(DOUBLE, number.to_bits(), out);
}

#[inline]
pub(super) fn put_string(text: &str, out: &mut Vec<u8>) {
    put_tagged(STRING, text.len() as u64, out);
    out.extend_from_slice(text.as_bytes());
}

#[inline]
pub(super) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_tagged(BYTES, bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Appends the unscaled value of a decimal, as its shortest two's complement.
#[inline]
pub(super) fn put_decimal(unscaled: i128, out: &mut Vec<u8>) {
    put_bytes(&unscaled.to_be_bytes()[sign_bytes(unscaled)..], out);
}

/// Turns the last value of `out`, which begins at `start`, from an int into a long or from a float into a double.
pub(super) fn widen(out: &mut Vec<u8>, start: usize) {
    match Decoder::new(out, start).cell() {
        Some(Cell::Int32(number)) => {
            out.truncate(start);
            put_long(number.into(), out);
        }
        Some(Cell::Float32(number)) => {
            out.truncate(start);
            put_double(number.into(), out);
        }
        _ => {}
    }
}

#[inline]
fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)) as u64
}

#[inline]
fn put_tagged(tag: u8, number: u64, out: &mut Vec<u8>) {
    out.push(tag);
    put_number(number, out);
}

#[inline]
fn put_number(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// A copy of the value with which `bytes` begin. `None` if they are empty or damaged.
pub(super) fn decode_value(bytes: &[u8]) -> Option<Value> {
    Decoder::new(bytes, 0).value()
}

/// The row that starts at `start`; `None` if the bytes are damaged. Its strings share `bytes`.
pub(crate) fn decode(bytes: &Bytes, start: usize) -> Option<Vec<Value>> {
    Decoder::sharing(bytes, start).values()
}

/// As [`decode`], for a row of primitive values. It ends early if the bytes are damaged.
#[inline]
pub(crate) fn cells(bytes: &Bytes, start: usize) -> Option<impl Iterator<Item = Cell<'_>>> {
    let mut decoder = Decoder::new(bytes, start);
    let length = decoder.length()?;
    Some((0..length).map_while(move |_| decoder.cell()))
}

/// As [`decode`], but sets only the `wanted` columns of `row`. Returns the bytes of the whole row, or `None` also if
/// another column is not primitive.
pub(crate) fn decode_columns(
    bytes: &Bytes,
    start: usize,
    wanted: impl Fn(usize) -> bool,
    row: &mut Vec<Value>,
) -> Option<usize> {
    let mut decoder = Decoder::sharing(bytes, start);
    row.resize(decoder.length()?, Value::Null);

    for (column, value) in row.iter_mut().enumerate() {
        if wanted(column) {
            *value = decoder.value()?;
        } else {
            decoder.cell()?;
        }
    }
    Some(decoder.at - start)
}

struct Decoder<'a> {
    bytes: &'a [u8],
    at: usize,
    /// The owner of `bytes`, if decoded strings share it instead of being copied.
    owner: Option<&'a Bytes>,
}

impl<'a> Decoder<'a> {
    fn new(bytes: &'a [u8], at: usize) -> Self {
        Self { bytes, at, owner: None }
    }

    fn sharing(bytes: &'a Bytes, at: usize) -> Self {
        Self { bytes, at, owner: Some(bytes) }
    }

    #[inline]
    fn byte(&mut self) -> Option<u8> {
        self.at += 1;
        self.bytes.get(self.at - 1).copied()
    }

    #[inline]
    fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    #[inline]
    fn signed(&mut self) -> Option<i64> {
        self.number().map(|number| (number >> 1) as i64 ^ -((number & 1) as i64))
    }

    /// A count of bytes, or of values that take at least one byte each.
    #[inline]
    fn length(&mut self) -> Option<usize> {
        let length = usize::try_from(self.number()?).ok()?;
        (length <= self.bytes.len() - self.at).then_some(length)
    }

    fn slice(&mut self) -> Option<Bytes> {
        let length = self.length()?;
        self.at += length;

        let range = self.at - length..self.at;
        Some(match self.owner {
            Some(owner) => owner.slice(range),
            None => Bytes::copy_from_slice(&self.bytes[range]),
        })
    }

    #[inline]
    fn cell(&mut self) -> Option<Cell<'a>> {
        Some(match self.byte()? {
            NULL => Cell::Null,
            FALSE => Cell::Boolean(false),
            TRUE => Cell::Boolean(true),
            INT => Cell::Int32(self.signed()? as i32),
            LONG => Cell::Int64(self.signed()?),
            FLOAT => Cell::Float32(f32::from_bits(self.number()? as u32)),
            DOUBLE => Cell::Float64(f64::from_bits(self.number()?)),
            STRING | BYTES => {
                let length = self.length()?;
                self.at += length;
                Cell::Bytes(self.bytes.get(self.at - length..self.at)?)
            }
            _ => return None,
        })
    }

    fn values(&mut self) -> Option<Vec<Value>> {
        let length = self.length()?;
        let mut values = Vec::with_capacity(length);
        for _ in 0..length {
            values.push(self.value()?);
        }
        Some(values)
    }

    fn value(&mut self) -> Option<Value> {
        Some(match self.byte()? {
            NULL => Value::Null,
            FALSE => Value::Boolean(false),
            TRUE => Value::Boolean(true),
            INT => Value::Int32(self.signed()? as i32),
            LONG => Value::Int64(self.signed()?),
            FLOAT => Value::Float32(f32::from_bits(self.number()? as u32)),
            DOUBLE => Value::Float64(f64::from_bits(self.number()?)),
            STRING => Value::String(Str::from_utf8(self.slice()?).ok()?),
            BYTES => Value::Bytes(self.slice()?),
            LIST => Value::Array(self.values()?),
            MAP => Value::Map((0..self.length()?).map(|_| self.value().zip(self.value())).collect::<Option<_>>()?),
            STRUCT => structure(self.values()?),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_survive_and_truncated_ones_are_noticed() {
        let scalars = vec![
            Value::Null,
            Value::Boolean(true),
            Value::Int32(i32::MIN),
            Value::Int64(i64::MIN),
            Value::Int64(i64::MAX),
            Value::Float32(-1.5),
            Value::Float64(f64::MIN),
            Value::string("ä".repeat(100)),
            Value::Bytes(Bytes::new()),
        ];
        let mut flat = Vec::new();
        encode(&scalars, &mut flat);

        let mut sparse = Vec::new();
        assert_eq!(decode_columns(&flat.clone().into(), 0, |column| column == 7, &mut sparse), Some(flat.len()));
        assert_eq!(sparse[6..], [Value::Null, scalars[7].clone(), Value::Null]);

        assert!(cells(&flat.into(), 0).unwrap().map(Some).eq(scalars.iter().map(Cell::of)));
        let map = Value::Map(vec![(Value::string("k"), Value::Array(scalars.clone()))]);
        let (row, mut bytes) = (vec![structure(scalars), map], vec![0xff]);
        encode(&row, &mut bytes);
        let bytes = Bytes::from(bytes);
        assert_eq!(decode(&bytes, 1), Some(row));
        assert!((1..bytes.len()).all(|end| decode(&bytes.slice(..end), 1).is_none()));
    }
}
