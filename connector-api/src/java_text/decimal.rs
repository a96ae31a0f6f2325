//! Numbers of any size as Java's `BigInteger` and `BigDecimal` print them.

use num_bigint::BigInt;

/// The size beyond which numbers are not printed, since that takes quadratic time (invariant 9): 10,000 digits.
const MAX_BYTES: usize = 4152;

/// Prints big-endian two's complement bytes as an integer; `None` beyond about 10,000 digits.
pub fn integer(bytes: &[u8]) -> Option<String> {
    if bytes.len() <= size_of::<i128>() {
        let sign = if bytes.first().is_some_and(|byte| byte & 0x80 != 0) { -1 } else { 0 };
        return Some(bytes.iter().fold(sign, |number: i128, byte| number << 8 | i128::from(*byte)).to_string());
    }
    (bytes.len() <= MAX_BYTES).then(|| BigInt::from_signed_bytes_be(bytes).to_string())
}

/// The decimal number of unscaled bytes and a scale; `None` as [`integer`].
pub fn decimal(unscaled: &[u8], scale: i32) -> Option<String> {
    let integer = integer(unscaled)?;
    if scale == 0 {
        return Some(integer);
    }
    let (sign, digits) = integer.strip_prefix('-').map_or(("", integer.as_str()), |digits| ("-", digits));
    let exponent = digits.len() as i64 - 1 - i64::from(scale);
    if scale > 0 && exponent >= -6 {
        let scale = scale as usize;
        return Some(if digits.len() > scale {
            let (whole, fraction) = digits.split_at(digits.len() - scale);
            format!("{sign}{whole}.{fraction}")
        } else {
            format!("{sign}0.{digits:0>scale$}")
        });
    }
    let (first, rest) = digits.split_at(1);
    let point = if rest.is_empty() { "" } else { "." };
    Some(format!("{sign}{first}{point}{rest}E{exponent:+}"))
}
