//! Partition transforms.

use crate::{Type, literal};
use bytes::Bytes;
use levada_connector_api::{Value, java_text::civil};
use serde::{Deserialize, Serialize};
use std::fmt;

const MICROS_PER_HOUR: i64 = 3_600_000_000;

/// Derives a partition value from a column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum Transform {
    /// The value itself.
    Identity,
    /// Years since 1970.
    Year,
    /// Months since January 1970.
    Month,
    /// Days since 1970.
    Day,
    /// Hours since 1970.
    Hour,
    /// The value's hash modulo this number.
    Bucket(u32),
    /// The value, cut or rounded down to this width.
    Truncate(u32),
    /// Always null.
    Void,
    /// A transform of a later specification.
    Other(String),
}

impl Transform {
    /// Whether it is defined for a column of this type.
    pub fn applies_to(&self, kind: &Type) -> bool {
        let valid = |parameter: &u32| (1..=i32::MAX as u32).contains(parameter);
        let known = kind.is_primitive() && !matches!(kind, Type::Other(_));
        match self {
            Self::Identity | Self::Void => known,
            Self::Year | Self::Month | Self::Day => matches!(kind, Type::Date | Type::Timestamp | Type::Timestamptz),
            Self::Hour => matches!(kind, Type::Timestamp | Type::Timestamptz),
            Self::Bucket(count) => valid(count) && known && !matches!(kind, Type::Boolean | Type::Float | Type::Double),
            Self::Truncate(width) => {
                valid(width)
                    && matches!(kind, Type::Int | Type::Long | Type::Decimal { .. } | Type::String | Type::Binary)
            }
            Self::Other(_) => false,
        }
    }

    pub(crate) fn result_type(&self, source: &Type) -> Type {
        match self {
            Self::Identity | Self::Truncate(_) | Self::Void => source.clone(),
            Self::Year | Self::Month | Self::Hour | Self::Bucket(_) => Type::Int,
            Self::Day => Type::Date,
            Self::Other(name) => Type::Other(name.clone()),
        }
    }

    /// The partition value; `None` if the value is not of `kind`, or the result is out of range. The transform must apply to `kind`.
    pub(crate) fn apply(&self, kind: &Type, value: &Value) -> Option<Value> {
        let days = || match value {
            Value::Int32(days) => Some(i64::from(*days)),
            Value::Int64(micros) => Some(micros.div_euclid(24 * MICROS_PER_HOUR)),
            _ => None,
        };
        let number = match (self, value) {
            (Self::Void, _) | (_, Value::Null) => return Some(Value::Null),
            (Self::Identity, _) => return literal::canonical(kind, value),
            (Self::Truncate(width), _) => return truncate(kind, value, *width),
            (Self::Year, _) => months(days()?).div_euclid(12),
            (Self::Month, _) => months(days()?),
            (Self::Day, _) => days()?,
            (Self::Hour, Value::Int64(micros)) => micros.div_euclid(MICROS_PER_HOUR),
            (Self::Bucket(count), _) => i64::from((hash(kind, value)? & i32::MAX as u32).checked_rem(*count)?),
            _ => return None,
        };
        i32::try_from(number).ok().map(Value::Int32)
    }
}

/// Months since January 1970 in the proleptic Gregorian calendar. Calendar libraries end at the year 9999; columns do not.
fn months(days: i64) -> i64 {
    let (year, month, _) = civil(days);
    (year - 1970) * 12 + i64::from(month) - 1
}

fn hash(kind: &Type, value: &Value) -> Option<u32> {
    let murmur = |mut bytes: &[u8]| murmur3::murmur3_32(&mut bytes, 0).ok();
    match (kind, value) {
        (_, Value::Int32(number)) => murmur(&i64::from(*number).to_le_bytes()),
        (_, Value::Int64(number)) => murmur(&number.to_le_bytes()),
        (_, Value::String(text)) => murmur(text.as_bytes()),
        (Type::Decimal { .. }, Value::Bytes(bytes)) => murmur(&literal::decimal_bytes(literal::unscaled(bytes)?)),
        (_, Value::Bytes(bytes)) => murmur(bytes),
        _ => None,
    }
}

/// Applies the `truncate` transform. Returns `None` on overflow, because a wrapped result would hide its rows from
/// range filters.
fn truncate(kind: &Type, value: &Value, width: u32) -> Option<Value> {
    let floor = |number: i128| number.checked_sub(number.checked_rem_euclid(i128::from(width))?);
    Some(match (kind, value) {
        (Type::Int, Value::Int32(number)) => Value::Int32(floor(i128::from(*number))?.try_into().ok()?),
        (Type::Long, Value::Int64(number)) => Value::Int64(floor(i128::from(*number))?.try_into().ok()?),
        (Type::Decimal { precision, .. }, Value::Bytes(bytes)) => {
            let number = floor(literal::unscaled(bytes)?).filter(|it| literal::fits_precision(*it, *precision))?;
            Value::Bytes(literal::decimal_bytes(number))
        }
        (Type::String, Value::String(text)) => Value::string(literal::prefix(text, width as usize)),
        (Type::Binary, Value::Bytes(bytes)) => {
            Value::Bytes(Bytes::copy_from_slice(&bytes[..bytes.len().min(width as usize)]))
        }
        _ => return None,
    })
}

impl fmt::Display for Transform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Identity => "identity",
            Self::Year => "year",
            Self::Month => "month",
            Self::Day => "day",
            Self::Hour => "hour",
            Self::Void => "void",
            Self::Other(name) => name,
            Self::Bucket(count) => return write!(f, "bucket[{count}]"),
            Self::Truncate(width) => return write!(f, "truncate[{width}]"),
        })
    }
}

impl From<Transform> for String {
    fn from(transform: Transform) -> Self {
        transform.to_string()
    }
}

impl From<String> for Transform {
    fn from(name: String) -> Self {
        let parameter = |start: &str| name.strip_prefix(start)?.strip_suffix(']')?.parse::<u32>().ok();
        [Self::Identity, Self::Year, Self::Month, Self::Day, Self::Hour, Self::Void]
            .into_iter()
            .find(|plain| plain.to_string() == name)
            .or_else(|| parameter("bucket[").map(Self::Bucket))
            .or_else(|| parameter("truncate[").map(Self::Truncate))
            .unwrap_or(Self::Other(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DECIMAL: Type = Type::Decimal { precision: 4, scale: 2 };

    fn bytes(bytes: &[u8]) -> Value {
        Value::Bytes(Bytes::copy_from_slice(bytes))
    }

    #[test]
    fn hashes_match_the_specification() {
        let uuid = 0xf79c3e09_677c_4bbd_a479_3f349cb785e7_u128.to_be_bytes();
        for (kind, value, expected) in [
            (Type::Int, Value::Int32(34), 2017239379),
            (Type::Long, Value::Int64(34), 2017239379),
            (DECIMAL, bytes(&1420_i64.to_be_bytes()), -500754589),
            (Type::Date, Value::Int32(17486), -653330422),
            (Type::Time, Value::Int64(81_068_000_000), -662762989),
            (Type::Timestamptz, Value::Int64(1_510_871_468_000_000), -2047944441),
            (Type::String, Value::string("iceberg"), 1210000089),
            (Type::Uuid, bytes(&uuid), 1488055340),
            (Type::Fixed(4), bytes(&[0, 1, 2, 3]), -188683207),
            (Type::Binary, bytes(&[0, 1, 2, 3]), -188683207),
        ] {
            assert_eq!(hash(&kind, &value).map(u32::cast_signed), Some(expected), "{kind}");
            assert_eq!(Transform::Bucket(100).apply(&kind, &value), Some(Value::Int32((expected & i32::MAX) % 100)));
        }
    }

    #[test]
    fn truncation_rounds_down_and_never_wraps() {
        let cut = |width, kind: Type, value| Transform::Truncate(width).apply(&kind, &value);
        assert_eq!(cut(10, Type::Int, Value::Int32(-1)), Some(Value::Int32(-10)));
        assert_eq!(cut(10, Type::Long, Value::Int64(1)), Some(Value::Int64(0)));
        assert_eq!(cut(50, DECIMAL, bytes(&1065_i16.to_be_bytes())), Some(bytes(&1050_i16.to_be_bytes())));
        assert_eq!(cut(2, Type::String, Value::string("é😀x")), Some(Value::string("é😀")));
        assert_eq!(cut(2, Type::Binary, bytes(&[1, 2, 3])), Some(bytes(&[1, 2])));
        assert_eq!(cut(10, Type::Int, Value::Int32(i32::MIN)), None);
        assert_eq!(cut(50, DECIMAL, bytes(&(-9999_i16).to_be_bytes())), None);
    }

    #[test]
    fn times_before_1970_round_down() {
        for transform in [Transform::Year, Transform::Month, Transform::Day, Transform::Hour] {
            assert_eq!(transform.apply(&Type::Timestamp, &Value::Int64(-1)), Some(Value::Int32(-1)));
            assert_eq!(transform.apply(&Type::Timestamp, &Value::Int64(0)), Some(Value::Int32(0)));
        }
        assert_eq!(Transform::Hour.apply(&Type::Timestamp, &Value::Int64(i64::MAX)), None);
    }

    #[test]
    fn months_follow_the_calendar() {
        // 1 January 1600.
        let mut day = -135_140;
        for year in 1600..2500_i64 {
            let february = 28 + i64::from(year % 4 == 0 && (year % 100 != 0 || year % 400 == 0));
            for (month, length) in (0..).zip([31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]) {
                assert_eq!([months(day), months(day + length - 1)], [(year - 1970) * 12 + month; 2]);
                day += length;
            }
        }
    }
}
