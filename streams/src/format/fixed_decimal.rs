//! An exact number for the decimal columns of connectors' topics.

use super::decimal;
use num_bigint::BigInt;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::{
    fmt,
    ops::{Add, Mul, Sub},
};

/// A decimal's name in `serde` is this prefix, and a zero for each place. A derived schema gets the scale from it.
const NAME_PREFIX: &str = "levada.Decimal 0.";
const LONGEST_NAME: &str = "levada.Decimal 0.00000000000000000000000000000000000000";

/// The scale, if this is the name of a [`Decimal`].
pub(super) fn scale_in(name: &str) -> Option<usize> {
    name.strip_prefix(NAME_PREFIX).map(str::len)
}

/// A decimal with `SCALE` places and up to 38 digits, as a count of its smallest unit.
///
/// In [`crate::Json`] it is a string, as a [`crate::Format`] reads it, and [`crate::Produced::cdc`] writes it as a
/// decimal column. Reading a value with more places is an error, and an overflow panics.
///
/// A product has the places of its left factor. It is rounded half away from zero, as by SQL's `round`.
///
/// ```
/// use levada_streams::Decimal;
/// assert_eq!((Decimal::<2>(1250) + Decimal(5)).to_string(), "12.55");
/// assert_eq!((Decimal::<2>(1250) * 3).to_string(), "37.50");
/// assert_eq!((Decimal::<2>(1250) * Decimal::<3>(190)).to_string(), "2.38");
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Decimal<const SCALE: usize>(pub i128);

impl<const SCALE: usize> Add for Decimal<SCALE> {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0.strict_add(other.0))
    }
}

impl<const SCALE: usize> Sub for Decimal<SCALE> {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0.strict_sub(other.0))
    }
}

impl<const SCALE: usize> Mul<i64> for Decimal<SCALE> {
    type Output = Self;

    fn mul(self, factor: i64) -> Self {
        Self(self.0.strict_mul(factor.into()))
    }
}

impl<const SCALE: usize, const OTHER: usize> Mul<Decimal<OTHER>> for Decimal<SCALE> {
    type Output = Self;

    fn mul(self, factor: Decimal<OTHER>) -> Self {
        // The exact product can exceed 128 bits although the rounded one fits.
        let exact = BigInt::from(self.0) * factor.0;
        let unit = 10_i128.strict_pow(OTHER as u32);
        let half = unit / 2 * self.0.signum() * factor.0.signum();

        Self(i128::try_from((exact + half) / unit).expect("the product of two decimals overflows"))
    }
}

impl<const SCALE: usize> fmt::Display for Decimal<SCALE> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&decimal::to_text(&self.0.to_be_bytes(), SCALE as i64).map_err(|_| fmt::Error)?)
    }
}

impl<const SCALE: usize> Serialize for Decimal<SCALE> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de, const SCALE: usize> Deserialize<'de> for Decimal<SCALE> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = const {
            assert!(SCALE <= 38, "a Decimal has at most 38 places");
            LONGEST_NAME.split_at(NAME_PREFIX.len() + SCALE).0
        };
        deserializer.deserialize_newtype_struct(name, UnitsVisitor { scale: SCALE }).map(Self)
    }
}

struct UnitsVisitor {
    scale: usize,
}

impl<'de> de::Visitor<'de> for UnitsVisitor {
    type Value = i128;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a decimal as a string")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<i128, D::Error> {
        deserializer.deserialize_str(self)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<i128, E> {
        let (unscaled, _) = decimal::from_text(text, Some(self.scale)).map_err(E::custom)?;
        let units = i128::try_from(BigInt::from_signed_bytes_be(&unscaled));
        units.map_err(|_| E::custom(format!("{text:.50} has more than 38 digits")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn a_product_is_rounded_half_away_from_zero() {
        let tenths = [14, 15, 25, -14, -15].map(|units| (Decimal::<2>(units) * Decimal::<1>(1)).0);
        assert_eq!(tenths, [1, 2, 3, -1, -2]);

        let large = Decimal::<18>(10_i128.pow(27));
        assert_eq!(large * large * -2, Decimal(-2 * 10_i128.pow(36)));
    }

    #[test]
    fn a_decimal_is_exact_or_an_error() {
        assert_eq!(from_value::<Decimal<2>>(json!("-0.5")).unwrap(), Decimal(-50));
        assert_eq!(from_value::<Decimal<38>>(json!("0")).unwrap(), Decimal(0));
        assert_eq!(json!(Decimal::<2>(5) - Decimal(10)), "-0.05");

        for wrong in [json!("1.005"), json!("NaN"), json!(0.1), json!("9".repeat(38))] {
            assert!(from_value::<Decimal<2>>(wrong).is_err());
        }
    }
}
