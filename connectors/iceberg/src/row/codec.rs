//! A compact encoding of rows for buffers and spill files. It never outlives the process.

use levada_connector_api::{Bytes, Schema, SchemaType, Str, Value};
use levada_iceberg::Cell;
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
    put_number(row.len() as u64, out);
    for value in row {
        encode_value(value, out);
    }
}

fn encode_value(value: &Value, out: &mut Vec<u8>) {
    let mut tagged = |tag, number: u64| {
        out.push(tag);
        put_number(number, out);
    };
    let zigzag = |number: i64| ((number << 1) ^ (number >> 63)) as u64;
    match value {
        Value::Null => out.push(NULL),
        Value::Boolean(value) => out.push(if *value { TRUE } else { FALSE }),
        Value::Int8(number) => tagged(INT, zigzag((*number).into())),
        Value::Int16(number) => tagged(INT, zigzag((*number).into())),
        Value::Int32(number) => tagged(INT, zigzag((*number).into())),
        Value::Int64(number) => tagged(LONG, zigzag(*number)),
        Value::Float32(number) => tagged(FLOAT, number.to_bits().into()),
        Value::Float64(number) => tagged(DOUBLE, number.to_bits()),
        Value::String(text) => {
            tagged(STRING, text.len() as u64);
            out.extend_from_slice(text.as_bytes());
        }
        Value::Bytes(bytes) => {
            tagged(BYTES, bytes.len() as u64);
            out.extend_from_slice(bytes);
        }
        Value::Array(items) => {
            out.push(LIST);
            encode(items, out);
        }
        Value::Map(entries) => {
            tagged(MAP, entries.len() as u64);
            for (key, value) in entries {
                encode_value(key, out);
                encode_value(value, out);
            }
        }
        Value::Struct(structure) => {
            out.push(STRUCT);
            encode(&structure.values, out);
        }
    }
}

fn put_number(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// The row that starts at `start`; `None` if the bytes are damaged. Its strings share `bytes`.
pub(crate) fn decode(bytes: &Bytes, start: usize) -> Option<Vec<Value>> {
    Decoder { bytes, at: start }.values()
}

/// As [`decode`], for a row of primitive values. It ends early if the bytes are damaged.
pub(crate) fn cells(bytes: &Bytes, start: usize) -> Option<impl Iterator<Item = Cell<'_>>> {
    let mut decoder = Decoder { bytes, at: start };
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
    let mut decoder = Decoder { bytes, at: start };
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
    bytes: &'a Bytes,
    at: usize,
}

impl<'a> Decoder<'a> {
    fn byte(&mut self) -> Option<u8> {
        self.at += 1;
        self.bytes.get(self.at - 1).copied()
    }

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

    fn signed(&mut self) -> Option<i64> {
        self.number().map(|number| (number >> 1) as i64 ^ -((number & 1) as i64))
    }

    /// A count of bytes, or of values that take at least one byte each.
    fn length(&mut self) -> Option<usize> {
        let length = usize::try_from(self.number()?).ok()?;
        (length <= self.bytes.len() - self.at).then_some(length)
    }

    fn slice(&mut self) -> Option<Bytes> {
        let length = self.length()?;
        self.at += length;
        Some(self.bytes.slice(self.at - length..self.at))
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
