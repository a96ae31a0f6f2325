//! Classifies one value, and converts it to each kind that holds it without loss.

use super::{
    Kind, WIDE_SCALE,
    kind::DECIMAL_DIGITS,
    time::{iso_text, iso_time},
};
use crate::{
    embedded_json::text_of,
    exact_number::{DOUBLE_DIGITS, decimal_value, padded_double, unscaled, verbatim, verbatim_text},
};
use levada_connector_api::{Value, java_text};
use std::borrow::Cow;

/// A double holds every integer up to this one.
pub const MAX_SAFE_INTEGER: u64 = 1 << 53;
/// The digits of the largest `int64`.
const INTEGER_DIGITS: u8 = 19;
/// The scales of new columns for [`Class::FreeDecimal`], in order of preference. Python's quotients have 28 digits.
const FREE_SCALES: [u8; 3] = [WIDE_SCALE, 28, 0];

/// A set of values that the same kinds hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Boolean,
    Integer,
    /// An `int64` that a double may round.
    LargeInteger,
    /// A double such as `7.0`.
    WholeDouble,
    Double,
    /// A number with more digits than an `int64` or a double has.
    LongNumber,
    /// A declared decimal with this scale, and so few digits that a double keeps them.
    ShortDecimal(u8),
    /// Any other declared decimal.
    Decimal(u8),
    /// A decimal without a scale of its field, which needs this many digits before and after the point.
    FreeDecimal {
        whole: u8,
        places: u8,
    },
    Text,
    /// A string with a date or a timestamp.
    TimeText(Kind),
    /// A declared date or time.
    Time(Kind),
    List,
    Object,
    /// What only JSON holds.
    Other,
}

impl Class {
    pub(super) fn is_number(self) -> bool {
        self == Self::LongNumber || matches!(self.kind(), Kind::Integer | Kind::Double | Kind::Decimal(_))
    }

    /// The kind of a column for these values alone.
    pub(super) fn kind(self) -> Kind {
        match self {
            Self::Boolean => Kind::Boolean,
            Self::Integer | Self::LargeInteger => Kind::Integer,
            Self::WholeDouble | Self::Double => Kind::Double,
            Self::ShortDecimal(scale) | Self::Decimal(scale) => Kind::Decimal(scale),
            Self::FreeDecimal { .. } => {
                FREE_SCALES.into_iter().map(Kind::Decimal).find(|kind| self.fits(*kind)).unwrap_or(Kind::Json)
            }
            Self::Text => Kind::Text,
            Self::TimeText(kind) | Self::Time(kind) => kind,
            Self::LongNumber | Self::List | Self::Object | Self::Other => Kind::Json,
        }
    }

    /// Whether a column of `kind` holds all of these values.
    pub(super) fn fits(self, kind: Kind) -> bool {
        match (kind, self) {
            (Kind::Json, _)
            | (Kind::Text, Self::TimeText(_))
            | (Kind::Integer, Self::WholeDouble)
            | (Kind::Double, Self::Integer | Self::ShortDecimal(_)) => true,
            (Kind::Numeric, _) => self.is_number(),
            (Kind::Decimal(scale), Self::Integer | Self::LargeInteger) => scale <= DECIMAL_DIGITS - INTEGER_DIGITS,
            (Kind::Decimal(scale), Self::ShortDecimal(own)) => {
                scale.checked_sub(own).is_some_and(|zeros| zeros <= DECIMAL_DIGITS - DOUBLE_DIGITS)
            }
            (Kind::Decimal(scale), Self::FreeDecimal { whole, places }) => {
                places <= scale && whole <= DECIMAL_DIGITS.saturating_sub(scale)
            }
            (Kind::Double, Self::FreeDecimal { whole, places }) => whole.saturating_add(places) <= DOUBLE_DIGITS,
            (Kind::Integer, Self::FreeDecimal { whole, places }) => places == 0 && whole < INTEGER_DIGITS,
            _ => self.kind() == kind,
        }
    }
}

/// A value that is not null, with its class.
#[derive(Clone, Copy, Debug)]
pub struct Classified<'a> {
    pub(super) value: &'a Value,
    pub(super) class: Class,
    /// The scale of the bytes of [a free decimal](Self::free_decimal).
    scale: i32,
    /// For an odd cell, the declared type of its field's other values.
    pub(super) regular: Option<Kind>,
}

impl<'a> Classified<'a> {
    /// Classifies a value of plain JSON, in which every string is text. `None` for null.
    pub fn plain(value: &'a Value) -> Option<Self> {
        Self::new(value, None, false)
    }

    /// `declared` is the kind in the value's schema. `reads_times` applies to strings without one.
    pub(super) fn new(value: &'a Value, declared: Option<Kind>, reads_times: bool) -> Option<Self> {
        let class = match (value, declared) {
            (Value::Null, _) => return None,
            (_, Some(kind @ (Kind::Date | Kind::Time | Kind::LocalTimestamp | Kind::Instant))) => Class::Time(kind),
            (_, Some(Kind::Json)) => Class::Other,
            (Value::Bytes(bytes), Some(Kind::Decimal(scale))) => match unscaled(bytes) {
                Some(number) if number.unsigned_abs() < 10_u128.pow(DOUBLE_DIGITS.into()) => Class::ShortDecimal(scale),
                _ => Class::Decimal(scale),
            },
            (Value::Boolean(_), _) => Class::Boolean,
            (Value::Int64(number), _) if number.unsigned_abs() > MAX_SAFE_INTEGER => Class::LargeInteger,
            (Value::Int8(_) | Value::Int16(_) | Value::Int32(_) | Value::Int64(_), _) => Class::Integer,
            (Value::Float64(number), _) if number.fract() == 0.0 && number.abs() < MAX_SAFE_INTEGER as f64 => {
                Class::WholeDouble
            }
            (Value::Float32(_) | Value::Float64(_), _) => Class::Double,
            (Value::String(text), None) if reads_times => {
                iso_time(text).map_or(Class::Text, |(kind, _)| Class::TimeText(kind))
            }
            (Value::String(_), _) => Class::Text,
            (Value::Array(_), _) => Class::List,
            (Value::Map(_), _) => Class::Object,
            (Value::Struct(fields), _) => match verbatim_text(fields) {
                Some(text) if padded_double(text).is_some() => Class::Double,
                Some(text) if text.parse::<f64>().is_ok() => Class::LongNumber,
                _ => Class::Other,
            },
            (Value::Bytes(_), _) => Class::Other,
        };
        Some(Self { value, class, scale: 0, regular: None })
    }

    /// Classifies a decimal by its own digits, because its `scale` says nothing about other records.
    pub(super) fn free_decimal(value: &'a Value, scale: i32) -> Option<Self> {
        let Value::Bytes(bytes) = value else { return Self::plain(value) };
        let class = without_trailing_zeros(bytes, scale).map(|(number, places)| {
            let digits = number.unsigned_abs().checked_ilog10().map_or(0, |log| log as u8 + 1);
            Class::FreeDecimal { whole: digits.saturating_sub(places), places }
        });
        Some(Self {
            value,
            class: class.filter(|class| class.is_number()).unwrap_or(Class::LongNumber),
            scale,
            regular: None,
        })
    }

    /// Marks it as an odd cell among values of the type `regular`.
    pub(super) fn among(self, regular: Option<Kind>) -> Self {
        Self { regular, ..self }
    }

    /// The kind of a database's column for this value alone.
    pub fn kind(self) -> Kind {
        if self.class == Class::LongNumber { Kind::Numeric } else { self.class.kind() }
    }

    /// Whether a column of `kind` holds it.
    pub fn fits(self, kind: Kind) -> bool {
        self.class.fits(kind)
    }

    /// The value for a column of `kind`. `None` if that cannot hold it, or if it is nested too deeply for JSON text.
    pub fn convert(self, kind: Kind) -> Option<Value> {
        if !self.fits(kind) {
            return None;
        }

        Some(match (kind, self.class, self.value) {
            (Kind::Numeric, _, Value::Float64(number)) if !number.is_finite() => Value::string(number.to_string()),
            (Kind::Json | Kind::Numeric, ..) => Value::String(text_of(&*self.as_json()?, None).ok()?),
            (Kind::Integer, ..) => Value::Int64(self.integer()?),
            (Kind::Double, ..) => Value::Float64(self.double()?),
            (Kind::Decimal(scale), Class::ShortDecimal(own), Value::Bytes(bytes)) => {
                decimal_value(unscaled(bytes)? * 10_i128.pow((scale - own).into()))
            }
            (Kind::Decimal(scale), Class::FreeDecimal { .. }, Value::Bytes(bytes)) => {
                let (number, places) = without_trailing_zeros(bytes, self.scale)?;
                decimal_value(number * 10_i128.pow((scale - places).into()))
            }
            (Kind::Decimal(scale), Class::Integer | Class::LargeInteger, _) => {
                decimal_value(i128::from(self.integer()?) * 10_i128.pow(scale.into()))
            }
            (Kind::Date, _, Value::String(text)) => Value::Int32(iso_time(text)?.1 as i32),
            (Kind::LocalTimestamp | Kind::Instant, _, Value::String(text)) => Value::Int64(iso_time(text)?.1),
            _ => self.value.clone(),
        })
    }

    /// The value as plain JSON would have it.
    pub(super) fn as_json(self) -> Option<Cow<'a, Value>> {
        Some(Cow::Owned(match (self.class, self.value) {
            (Class::Time(kind), _) => Value::string(iso_text(kind, self.integer()?)?),
            (Class::ShortDecimal(scale) | Class::Decimal(scale), Value::Bytes(bytes)) => {
                verbatim(java_text::decimal(bytes, scale.into())?.into())
            }
            (Class::FreeDecimal { .. } | Class::LongNumber, Value::Bytes(bytes)) => {
                verbatim(java_text::decimal(bytes, self.scale)?.into())
            }
            (Class::Other, Value::String(json)) => verbatim(json.clone()),
            _ => return Some(Cow::Borrowed(self.value)),
        }))
    }

    fn integer(self) -> Option<i64> {
        match *self.value {
            Value::Int8(number) => Some(number.into()),
            Value::Int16(number) => Some(number.into()),
            Value::Int32(number) => Some(number.into()),
            Value::Int64(number) => Some(number),
            Value::Float64(whole) => Some(whole as i64),
            Value::Bytes(ref bytes) => without_trailing_zeros(bytes, self.scale)?.0.try_into().ok(),
            _ => None,
        }
    }

    fn double(self) -> Option<f64> {
        match &*self.as_json()? {
            Value::Float32(number) => Some((*number).into()),
            Value::Float64(number) => Some(*number),
            Value::Struct(number) => verbatim_text(number)?.parse().ok(),
            _ => Some(self.integer()? as f64),
        }
    }
}

/// The unscaled value of a decimal at the lowest scale that holds it, and that scale.
fn without_trailing_zeros(bytes: &[u8], scale: i32) -> Option<(i128, u8)> {
    let text = java_text::integer(bytes)?;
    if text == "0" {
        return Some((0, 0));
    }

    let scale = usize::try_from(scale).ok()?;
    let zeros = scale.min(text.len() - text.trim_end_matches('0').len());
    Some((text[..text.len() - zeros].parse().ok()?, (scale - zeros).try_into().ok()?))
}
