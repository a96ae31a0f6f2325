//! Primitive values: decimals, their order, and the binary form of bounds (appendix D of the specification).

use crate::Type;
use bytes::Bytes;
use levada_connector_api::Value;
use levada_java_compat::decimal::unscaled_from_i128;
use std::cmp::Ordering;

/// All powers of ten that have at most 128 bits.
static POWERS_OF_TEN: [u128; 39] = {
    let mut powers = [1; 39];
    let mut exponent = 1;
    while exponent < powers.len() {
        powers[exponent] = powers[exponent - 1] * 10;
        exponent += 1;
    }
    powers
};

/// The number in big-endian two's complement, unless it needs more than 128 bits.
#[inline]
pub fn unscaled(bytes: &[u8]) -> Option<i128> {
    // The usual lengths, which are those in a file with 38 digits and those of small numbers, need no checks.
    if let Ok(wide) = bytes.try_into() {
        return Some(i128::from_be_bytes(wide));
    }
    if let [first, rest @ ..] = bytes
        && bytes.len() <= size_of::<i64>()
    {
        return Some(rest.iter().fold(i64::from(*first as i8), |high, byte| (high << 8) | i64::from(*byte)).into());
    }

    let sign = if bytes.first().is_some_and(|byte| byte & 0x80 != 0) { 0xff } else { 0 };
    let (excess, digits) = bytes.split_at(bytes.len().saturating_sub(16));
    let mut wide = [sign; 16];
    wide[16 - digits.len()..].copy_from_slice(digits);
    let number = i128::from_be_bytes(wide);
    (excess.iter().all(|byte| *byte == sign) && (number < 0) == (sign != 0)).then_some(number)
}

/// The shortest two's complement.
pub(crate) fn decimal_bytes(number: i128) -> Bytes {
    unscaled_from_i128(number).into()
}

/// Whether the unscaled value of a decimal has at most `precision` digits.
#[inline]
pub fn fits_precision(number: i128, precision: u32) -> bool {
    POWERS_OF_TEN.get(precision as usize).is_none_or(|limit| number.unsigned_abs() < *limit)
}

/// The fewest bytes that hold every decimal of this precision.
pub(crate) fn decimal_length(precision: u32) -> usize {
    10_i128.checked_pow(precision).map_or(16, |limit| decimal_bytes(limit - 1).len())
}

pub(crate) fn is_nan(value: &Value) -> bool {
    matches!(value, Value::Float32(number) if number.is_nan())
        || matches!(value, Value::Float64(number) if number.is_nan())
}

/// Orders two values of `kind`. Negative zero precedes zero.
pub(crate) fn compare(kind: &Type, left: &Value, right: &Value) -> Ordering {
    match (left, right) {
        (Value::Boolean(left), Value::Boolean(right)) => left.cmp(right),
        (Value::Int32(left), Value::Int32(right)) => left.cmp(right),
        (Value::Int64(left), Value::Int64(right)) => left.cmp(right),
        (Value::Float32(left), Value::Float32(right)) => left.total_cmp(right),
        (Value::Float64(left), Value::Float64(right)) => left.total_cmp(right),
        (Value::String(left), Value::String(right)) => left.as_str().cmp(right.as_str()),
        (Value::Bytes(left), Value::Bytes(right)) if matches!(kind, Type::Decimal { .. }) => {
            unscaled(left).cmp(&unscaled(right))
        }
        (Value::Bytes(left), Value::Bytes(right)) => left.cmp(right),
        _ => Ordering::Equal,
    }
}

/// The binary form of a bound. A decimal must already be in its shortest form.
pub(crate) fn to_bytes(value: &Value) -> Bytes {
    match value {
        Value::Boolean(flag) => Bytes::copy_from_slice(&[u8::from(*flag)]),
        Value::Int32(number) => Bytes::copy_from_slice(&number.to_le_bytes()),
        Value::Int64(number) => Bytes::copy_from_slice(&number.to_le_bytes()),
        Value::Float32(number) => Bytes::copy_from_slice(&number.to_le_bytes()),
        Value::Float64(number) => Bytes::copy_from_slice(&number.to_le_bytes()),
        Value::String(text) => text.as_bytes().clone(),
        Value::Bytes(bytes) => bytes.clone(),
        _ => Bytes::new(),
    }
}

/// The one form that a value has as a `kind`: promoted, and sharing no memory with its source.
pub(crate) fn canonical(kind: &Type, value: &Value) -> Option<Value> {
    Some(match (kind, value) {
        (_, Value::Null)
        | (Type::Other(_), _)
        | (Type::Boolean, Value::Boolean(_))
        | (Type::Int | Type::Date, Value::Int32(_))
        | (Type::Long | Type::Time | Type::Timestamp | Type::Timestamptz, Value::Int64(_)) => value.clone(),
        (Type::Long, Value::Int32(number)) => Value::Int64(i64::from(*number)),
        (Type::Float, Value::Float32(number)) => Value::Float32(if number.is_nan() { f32::NAN } else { *number }),
        (Type::Double, Value::Float32(number)) => return canonical(kind, &Value::Float64(f64::from(*number))),
        (Type::Double, Value::Float64(number)) => Value::Float64(if number.is_nan() { f64::NAN } else { *number }),
        (Type::Decimal { precision, .. }, Value::Bytes(bytes)) => {
            Value::Bytes(decimal_bytes(unscaled(bytes).filter(|number| fits_precision(*number, *precision))?))
        }
        (Type::String, Value::String(text)) => Value::string(text.as_str()),
        (Type::Uuid, Value::String(text)) => {
            Value::Bytes(Bytes::copy_from_slice(uuid::Uuid::try_parse(text).ok()?.as_bytes()))
        }
        (Type::Uuid, Value::Bytes(bytes)) if bytes.len() != 16 => return None,
        (Type::Fixed(length), Value::Bytes(bytes)) if bytes.len() != *length => return None,
        (Type::Uuid | Type::Fixed(_) | Type::Binary, Value::Bytes(bytes)) => {
            Value::Bytes(Bytes::copy_from_slice(bytes))
        }
        _ => return None,
    })
}

/// The first `count` code points.
pub(crate) fn prefix(text: &str, count: usize) -> &str {
    text.char_indices().nth(count).map_or(text, |(end, _)| &text[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_have_their_shortest_form() {
        for (number, bytes) in
            [(0, &[0][..]), (-1, &[0xff]), (127, &[0x7f]), (128, &[0, 0x80]), (-128, &[0x80]), (-129, &[0xff, 0x7f])]
        {
            assert_eq!((&*decimal_bytes(number), unscaled(bytes)), (bytes, Some(number)));
        }
        assert_eq!(unscaled(&[0xff; 40]), Some(-1));
        assert_eq!(unscaled(&[&[0][..], &[0x80; 16]].concat()), None);
        assert_eq!([1, 2, 3, 9, 10, 18, 19, 38].map(decimal_length), [1, 1, 2, 4, 5, 8, 9, 16]);
    }
}
