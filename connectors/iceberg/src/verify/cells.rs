//! Writes a value of an Iceberg column as the text that a verification compares. Pure.

use crate::row::codec;
use levada_connector_api::{
    Value,
    verify::{Cell, Kind, Row},
};
use levada_connector_file_sink::sink::write_bytes;
use levada_iceberg::Type;
use levada_java_compat::calendar::civil;
use std::io::Write as _;

pub(super) const DAY_MICROS: i64 = 86_400_000_000;

/// How the values of a type are compared.
pub(super) fn kind(kind: &Type) -> Kind {
    match kind {
        Type::Boolean => Kind::Boolean,
        Type::Int | Type::Long | Type::Decimal { .. } => Kind::Number,
        Type::Float => Kind::Float32,
        Type::Double => Kind::Float64,
        Type::Date | Type::Timestamp | Type::Timestamptz => Kind::Timestamp,
        Type::Time => Kind::Time,
        Type::String | Type::Uuid => Kind::Text,
        Type::Fixed(_) | Type::Binary => Kind::Bytes,
        _ => Kind::Other("nested".to_owned()),
    }
}

/// Appends a value of this type. `text` is a buffer.
pub(super) fn push(kind: &Type, value: &Value, text: &mut Vec<u8>, row: &mut Row) {
    fn date(days: i64, text: &mut Vec<u8>) -> std::io::Result<()> {
        let (year, month, day) = civil(days);
        write!(text, "{:04}-{month:02}-{day:02}", if year > 0 { year } else { 1 - year })
    }
    fn clock(micros: i64, text: &mut Vec<u8>) -> std::io::Result<()> {
        let seconds = micros / 1_000_000;
        write!(text, "{:02}:{:02}:{:02}.{:06}", seconds / 3600, seconds / 60 % 60, seconds % 60, micros % 1_000_000)
    }
    let era = |days: i64, text: &mut Vec<u8>| text.write_all(if civil(days).0 > 0 { b"" } else { b" BC" });
    let hex = |bytes: &[u8], text: &mut Vec<u8>| {
        write_bytes(bytes, text);
        Ok(())
    };
    text.clear();
    // Writing to memory cannot fail.
    let _ = match (kind, value) {
        (_, Value::Null) => return row.push(Cell::Null),
        (_, Value::String(string)) => return row.push(Cell::Text(string.as_bytes())),
        // The sink stores infinity as the type's largest value, as DuckDB does.
        (Type::Date, Value::Int32(days)) if days.saturating_abs() == i32::MAX => infinity(*days < 0, text),
        (Type::Timestamp | Type::Timestamptz, Value::Int64(micros)) if micros.saturating_abs() == i64::MAX => {
            infinity(*micros < 0, text)
        }
        (Type::Date, Value::Int32(days)) => date((*days).into(), text).and(era((*days).into(), text)),
        (Type::Time, Value::Int64(micros)) => clock(*micros, text),
        (Type::Timestamp | Type::Timestamptz, Value::Int64(micros)) => {
            let days = micros.div_euclid(DAY_MICROS);
            date(days, text)
                .and(text.write_all(b" "))
                .and(clock(micros.rem_euclid(DAY_MICROS), text))
                .and(era(days, text))
        }
        (Type::Decimal { scale, .. }, Value::Bytes(unscaled)) => {
            levada_java_compat::decimal::write_plain(unscaled, *scale as i32, text);
            Ok(())
        }
        (Type::Uuid, Value::Bytes(bytes)) => write!(text, "{}", uuid::Uuid::from_slice(bytes).unwrap_or_default()),
        (_, Value::Bytes(bytes)) => hex(bytes, text),
        (_, Value::Boolean(value)) => write!(text, "{value}"),
        (_, Value::Int32(number)) => write!(text, "{number}"),
        (_, Value::Int64(number)) => write!(text, "{number}"),
        (_, Value::Float32(number)) => write!(text, "{number:e}"),
        (_, Value::Float64(number)) => write!(text, "{number:e}"),
        _ => {
            let mut encoded = Vec::new();
            codec::encode(&[normalized(kind, value)], &mut encoded);
            hex(&encoded, text)
        }
    };
    row.push(Cell::Text(text));
}

fn infinity(is_negative: bool, text: &mut Vec<u8>) -> std::io::Result<()> {
    text.write_all(if is_negative { b"-infinity" } else { b"infinity" })
}

/// A nested value whose decimals are text, because a file pads their bytes.
fn normalized(kind: &Type, value: &Value) -> Value {
    match (kind, value) {
        (Type::Decimal { scale, .. }, Value::Bytes(unscaled)) => {
            let mut text = Vec::new();
            levada_java_compat::decimal::write_plain(unscaled, *scale as i32, &mut text);
            Value::Bytes(text.into())
        }
        (Type::Struct(fields), Value::Struct(value)) => Value::Array(
            fields.iter().zip(&value.values).map(|(field, value)| normalized(&field.kind, value)).collect(),
        ),
        (Type::List(element), Value::Array(items)) => {
            Value::Array(items.iter().map(|item| normalized(&element.kind, item)).collect())
        }
        (Type::Map(key, item), Value::Map(entries)) => Value::Map(
            entries.iter().map(|(one, other)| (normalized(&key.kind, one), normalized(&item.kind, other))).collect(),
        ),
        _ => value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_dates_and_times_are_infinite() {
        let mut row = Row::default();
        push(&Type::Date, &Value::Int32(-i32::MAX), &mut Vec::new(), &mut row);
        push(&Type::Timestamptz, &Value::Int64(i64::MAX), &mut Vec::new(), &mut row);

        assert_eq!([0, 1].map(|index| row.text(index).unwrap()), ["-infinity", "infinity"]);
    }
}
