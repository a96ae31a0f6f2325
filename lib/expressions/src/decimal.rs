//! Exact decimal arithmetic, without allocation while the unscaled value fits 64 bits.

use crate::error::Fault;
use levada_java_compat::decimal as java;
use num_bigint::{BigInt, Sign};
use std::{cmp::Ordering, fmt, sync::Arc};

/// The bound on digits and on the scale, which is also the largest precision that PostgreSQL lets a column declare.
pub(crate) const MAX_DIGITS: u32 = 1000;
/// Bits that hold [`MAX_DIGITS`] digits.
const MAX_BITS: u64 = 3322;
/// Decimal places that a quotient has beyond those of its dividend.
const DIVISION_PLACES: i32 = 18;

#[derive(Clone, Debug)]
enum Unscaled {
    Small(i64),
    Big(Arc<BigInt>),
}

/// `unscaled` × 10^-`scale`.
#[derive(Clone, Debug)]
pub(crate) struct Decimal {
    unscaled: Unscaled,
    scale: i32,
}

impl From<i64> for Decimal {
    fn from(number: i64) -> Self {
        Self { unscaled: Unscaled::Small(number), scale: 0 }
    }
}

fn power_of_ten(exponent: u32) -> BigInt {
    BigInt::from(10).pow(exponent)
}

/// The quotient, with halves rounded away from zero.
fn divide_rounding(dividend: &BigInt, divisor: &BigInt) -> BigInt {
    let magnitude = (dividend.magnitude() * 2u32 + divisor.magnitude()) / (divisor.magnitude() * 2u32);
    BigInt::from_biguint(dividend.sign() * divisor.sign(), magnitude)
}

impl Decimal {
    fn new(unscaled: Unscaled, scale: i32) -> Result<Self, Fault> {
        if scale.unsigned_abs() > MAX_DIGITS { Err(Fault::DecimalTooLarge) } else { Ok(Self { unscaled, scale }) }
    }

    fn from_big(unscaled: BigInt, scale: i32) -> Result<Self, Fault> {
        match i64::try_from(&unscaled) {
            Ok(small) => Self::new(Unscaled::Small(small), scale),
            Err(_) if unscaled.bits() > MAX_BITS => Err(Fault::DecimalTooLarge),
            Err(_) => Self::new(Unscaled::Big(Arc::new(unscaled)), scale),
        }
    }

    /// From Connect's form: big-endian two's complement.
    pub(crate) fn from_bytes(bytes: &[u8], scale: i32) -> Result<Self, Fault> {
        match bytes {
            [] => Err(Fault::Invalid("decimal")),
            [first, rest @ ..] if rest.len() < 8 => {
                let small = rest.iter().fold(i64::from(*first as i8), |number, byte| (number << 8) | i64::from(*byte));
                Self::new(Unscaled::Small(small), scale)
            }
            _ if bytes.len() > MAX_DIGITS as usize => Err(Fault::DecimalTooLarge),
            _ => Self::from_big(BigInt::from_signed_bytes_be(bytes), scale),
        }
    }

    pub(crate) fn parse(text: &str) -> Result<Self, Fault> {
        if text.len() > 2 * MAX_DIGITS as usize {
            return Err(Fault::DecimalTooLarge);
        }
        let (bytes, scale) = java::parse(text).ok_or(Fault::Invalid("decimal"))?;
        Self::from_bytes(&bytes, scale)
    }

    /// The shortest decimal that identifies the double, so that the literal `1.19` is exactly 1.19.
    pub(crate) fn from_double(number: f64) -> Result<Self, Fault> {
        Self::parse(&number.to_string())
    }

    pub(crate) fn scale(&self) -> i32 {
        self.scale
    }

    /// Whether operations on it allocate.
    pub(crate) fn is_large(&self) -> bool {
        matches!(self.unscaled, Unscaled::Big(_)) || self.scale.unsigned_abs() > 18
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        match &self.unscaled {
            Unscaled::Small(small) => java::unscaled_from_i128(i128::from(*small)),
            Unscaled::Big(big) => big.to_signed_bytes_be(),
        }
    }

    pub(crate) fn to_double(&self) -> f64 {
        self.to_string().parse().unwrap_or(f64::NAN)
    }

    /// The integer part.
    pub(crate) fn to_int(&self) -> Option<i64> {
        let scale = self.scale.max(0);
        i64::try_from(self.big_at(scale) / power_of_ten(scale.unsigned_abs())).ok()
    }

    /// The unscaled value at a scale that is not smaller than its own, if it fits.
    fn small_at(&self, scale: i32) -> Option<i64> {
        let Unscaled::Small(small) = self.unscaled else { return None };
        small.checked_mul(10i64.checked_pow(scale.abs_diff(self.scale))?)
    }

    /// The unscaled value at a scale that is not smaller than its own.
    fn big_at(&self, scale: i32) -> BigInt {
        let factor = power_of_ten(scale.abs_diff(self.scale));
        match &self.unscaled {
            Unscaled::Small(small) => factor * *small,
            Unscaled::Big(big) => factor * &**big,
        }
    }

    fn is_zero(&self) -> bool {
        matches!(self.unscaled, Unscaled::Small(0))
    }

    pub(crate) fn compare(&self, other: &Self) -> Ordering {
        let scale = self.scale.max(other.scale);
        match (self.small_at(scale), other.small_at(scale)) {
            (Some(left), Some(right)) => left.cmp(&right),
            _ => self.big_at(scale).cmp(&other.big_at(scale)),
        }
    }

    /// Applies an operation to both unscaled values at their common scale.
    fn aligned(
        &self,
        other: &Self,
        small: fn(i64, i64) -> Option<i64>,
        big: fn(BigInt, BigInt) -> BigInt,
    ) -> Result<Self, Fault> {
        let scale = self.scale.max(other.scale);
        match self.small_at(scale).zip(other.small_at(scale)).and_then(|(left, right)| small(left, right)) {
            Some(result) => Self::new(Unscaled::Small(result), scale),
            None => Self::from_big(big(self.big_at(scale), other.big_at(scale)), scale),
        }
    }

    pub(crate) fn plus(&self, other: &Self) -> Result<Self, Fault> {
        self.aligned(other, i64::checked_add, |left, right| left + right)
    }

    pub(crate) fn minus(&self, other: &Self) -> Result<Self, Fault> {
        self.aligned(other, i64::checked_sub, |left, right| left - right)
    }

    pub(crate) fn remainder(&self, other: &Self) -> Result<Self, Fault> {
        if other.is_zero() {
            return Err(Fault::DivisionByZero);
        }
        self.aligned(other, i64::checked_rem, |left, right| left % right)
    }

    pub(crate) fn times(&self, other: &Self) -> Result<Self, Fault> {
        let scale = self.scale + other.scale;
        match self.small_at(self.scale).zip(other.small_at(other.scale)).and_then(|(a, b)| a.checked_mul(b)) {
            Some(product) => Self::new(Unscaled::Small(product), scale),
            None => Self::from_big(self.big_at(self.scale) * other.big_at(other.scale), scale),
        }
    }

    /// The quotient, rounded to [`DIVISION_PLACES`] more places than `self` has, without the trailing zeros among those.
    pub(crate) fn divided_by(&self, other: &Self) -> Result<Self, Fault> {
        if other.is_zero() {
            return Err(Fault::DivisionByZero);
        }
        let (least, divisor_scale) = (self.scale.max(0), other.scale.max(0));
        let mut scale = least + DIVISION_PLACES;
        let mut quotient = divide_rounding(&self.big_at(scale + divisor_scale), &other.big_at(divisor_scale));
        while scale > least && (&quotient % 10u32).sign() == Sign::NoSign {
            quotient /= 10u32;
            scale -= 1;
        }
        Self::from_big(quotient, scale)
    }

    /// The number at `scale`, with halves rounded away from zero.
    pub(crate) fn rounded(&self, scale: i32) -> Result<Self, Fault> {
        if scale.unsigned_abs() > MAX_DIGITS {
            return Err(Fault::DecimalTooLarge);
        }
        if scale < self.scale {
            let divisor = power_of_ten(scale.abs_diff(self.scale));
            return Self::from_big(divide_rounding(&self.big_at(self.scale), &divisor), scale);
        }
        match self.small_at(scale) {
            Some(small) => Self::new(Unscaled::Small(small), scale),
            None => Self::from_big(self.big_at(scale), scale),
        }
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut plain = Vec::new();
        java::write_plain(&self.to_bytes(), self.scale, &mut plain);
        f.write_str(&String::from_utf8_lossy(&plain))
    }
}
