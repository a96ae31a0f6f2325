//! Connect's Decimal and Debezium's `VariableScaleDecimal`, as plain digits or with a fixed scale.

use super::error::Unfit;
use levada_connector_api::{Schema, SchemaType, Value, block::ValueRef, java_text, logical};
use levada_formats::typing::decimal_value;
use levada_java_compat::decimal::{rescale, write_plain};

/// The logical type of a decimal whose scale is in each value.
pub(super) const VARIABLE_SCALE: &str = "io.debezium.data.VariableScaleDecimal";
/// The precision of a decimal column in Parquet, which is the maximum that common readers accept.
pub(super) const DIGITS: i32 = 38;
/// Longer numbers are rejected, because their conversion takes quadratic time (invariant 9). About 10,000 digits.
const MAX_BYTES: usize = 4152;
/// The largest scale of PostgreSQL's `numeric`.
const MAX_SCALE: u32 = 16_383;

static POWERS_OF_TEN: [i128; DIGITS as usize + 1] = {
    let mut powers = [1; DIGITS as usize + 1];
    let mut exponent = 1;
    while exponent < powers.len() {
        powers[exponent] = powers[exponent - 1] * 10;
        exponent += 1;
    }
    powers
};

/// Where the scale of a decimal is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalField {
    /// In the schema.
    Fixed(i32),
    /// In each value.
    Variable,
}

impl DecimalField {
    /// `None` for a schema of any other logical type.
    pub fn of(schema: &Schema) -> Option<Self> {
        match (schema.kind, schema.name.as_deref()?) {
            (SchemaType::Bytes, logical::DECIMAL) => schema.scale().map(Self::Fixed),
            (SchemaType::Struct, VARIABLE_SCALE) => Some(Self::Variable),
            _ => None,
        }
    }

    /// The unscaled value and the scale.
    #[inline]
    pub fn read<'a>(self, value: impl Into<ValueRef<'a>>) -> Result<(&'a [u8], i32), Unfit> {
        let (unscaled, scale) = match (self, value.into()) {
            (Self::Fixed(scale), ValueRef::Bytes(unscaled)) => (unscaled, scale),
            (Self::Variable, ValueRef::Struct(parts)) if parts.len() == 2 => match (parts.get(0), parts.get(1)) {
                (Some(ValueRef::Int32(scale)), Some(ValueRef::Bytes(unscaled)))
                | (Some(ValueRef::Bytes(unscaled)), Some(ValueRef::Int32(scale))) => (unscaled, scale),
                _ => return Err(Unfit::Type),
            },
            _ => return Err(Unfit::Type),
        };
        if unscaled.len() > MAX_BYTES || scale.unsigned_abs() > MAX_SCALE {
            return Err(Unfit::DecimalSize);
        }
        Ok((unscaled, scale))
    }

    /// All digits, without an exponent.
    pub fn text<'a>(self, value: impl Into<ValueRef<'a>>) -> Result<String, Unfit> {
        let (unscaled, scale) = self.read(value)?;
        let mut text = Vec::new();
        write_plain(unscaled, scale, &mut text);
        String::from_utf8(text).map_err(|_| Unfit::Type)
    }

    /// The unscaled value at a `scale` that is not below its own, if it has at most `digits` digits. This allocates nothing.
    pub(super) fn widened(self, value: ValueRef<'_>, scale: i32, digits: i32) -> Option<i128> {
        let (unscaled, own) = self.read(value).ok().filter(|(unscaled, _)| !unscaled.is_empty())?;
        let zeros = usize::try_from(scale.checked_sub(own)?).ok().filter(|zeros| *zeros < POWERS_OF_TEN.len())?;

        // With few enough digits before the new zeros, the product cannot overflow.
        let number = integer(unscaled).filter(|number| has_digits(*number, digits.min(DIGITS) - zeros as i32))?;
        Some(number * POWERS_OF_TEN[zeros])
    }

    /// The unscaled value of the same number at `scale`. A variable decimal must fit into [`DIGITS`] digits.
    pub(super) fn rescaled<'a>(self, value: impl Into<ValueRef<'a>>, scale: i32) -> Result<Value, Unfit> {
        let value = value.into();
        let (unscaled, own) = self.read(value)?;
        if own < scale
            && let Some(number) = self.widened(value, scale, DIGITS)
        {
            return Ok(decimal_value(number));
        }
        let failed = if own > scale { Unfit::DecimalScale(scale) } else { Unfit::DecimalSize };
        let unscaled = rescale(unscaled.to_vec(), own, scale).ok_or(failed)?;
        // Fifteen bytes hold at most 36 digits.
        if self == Self::Variable && unscaled.len() > 15 {
            let digits = java_text::integer(&unscaled).map(|text| text.trim_start_matches('-').len());
            if digits.is_none_or(|digits| digits > DIGITS as usize) {
                return Err(Unfit::DecimalDigits(DIGITS - scale));
            }
        }
        Ok(Value::Bytes(unscaled.into()))
    }
}

/// Whether an unscaled value has at most `digits` digits. Parquet has none with more than [`DIGITS`].
pub(super) fn has_precision(unscaled: &[u8], digits: i32) -> bool {
    // A byte holds less than 2.5 digits, so most values need not be read.
    let is_short = unscaled.len() * 5 <= digits.clamp(0, DIGITS) as usize * 2;
    is_short || integer(unscaled).is_some_and(|number| has_digits(number, digits))
}

fn integer(unscaled: &[u8]) -> Option<i128> {
    let sign = -i128::from(unscaled.first().is_some_and(|byte| *byte >= 0x80));
    if unscaled.len() <= size_of::<i128>() {
        return Some(unscaled.iter().fold(sign, |high, byte| (high << 8) | i128::from(*byte)));
    }
    unscaled.iter().try_fold(sign, |number, byte| number.checked_mul(256)?.checked_add((*byte).into()))
}

fn has_digits(number: i128, digits: i32) -> bool {
    number.unsigned_abs() < POWERS_OF_TEN[digits.clamp(0, DIGITS) as usize].unsigned_abs()
}

/// The digits of a decimal; `None` for any other value.
pub(crate) fn decimal_text<'a>(schema: &Schema, value: impl Into<ValueRef<'a>>) -> Option<String> {
    DecimalField::of(schema)?.text(value).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_decimals_are_rescaled_as_large_ones_are() {
        for number in [0, 1, -1, 12, 13, -12, -13, 3276, 3277, -3277, i64::MAX, i64::MIN] {
            let unscaled = number.to_be_bytes().to_vec();
            for scale in 2..45 {
                let rescaled = DecimalField::Fixed(2).rescaled(&Value::Bytes(unscaled.clone().into()), scale);
                assert_eq!(rescaled.ok(), rescale(unscaled.clone(), 2, scale).map(|bytes| Value::Bytes(bytes.into())));
            }
        }
    }
}
