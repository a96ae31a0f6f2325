//! Conversions between decimal strings and the form of Java's `BigDecimal`: a scale, and an unscaled value in big-endian two's
//! complement. [`java_text::decimal`] is `BigDecimal.toString`.

use levada_connector_api::java_text;
use num_bigint::{BigInt, Sign};

/// Longer numbers are rejected, because the conversion takes quadratic time (invariant 9).
const MAX_DIGITS: usize = 10_000;
/// Any number of this many digits fits an `i128`.
const I128_DIGITS: usize = 38;

/// How many of a number's 16 big-endian bytes only repeat its sign. The others are its shortest two's complement.
#[inline]
pub fn sign_bytes(number: i128) -> usize {
    let sign_bits = (number ^ (number >> 127)).leading_zeros() as usize;
    (sign_bits - 1) / 8
}

/// The shortest two's complement of a number, as `BigInteger.toByteArray` returns it.
#[inline]
pub fn unscaled_from_i128(number: i128) -> Vec<u8> {
    number.to_be_bytes()[sign_bytes(number)..].to_vec()
}

/// The shortest two's complement of the ASCII digits `whole` and `fraction`, followed by `zeros` zeros. The caller checks that
/// they are digits, and bounds their number.
#[inline]
pub fn unscaled_from_digits(negative: bool, whole: &[u8], fraction: &[u8], zeros: usize) -> Vec<u8> {
    let digits = whole.iter().chain(fraction).map(|digit| digit - b'0').chain(std::iter::repeat_n(0, zeros));
    if whole.len() + fraction.len() + zeros > I128_DIGITS {
        return large(negative, &digits.collect::<Vec<_>>());
    }
    let number = digits.fold(0i128, |number, digit| number * 10 + i128::from(digit));
    unscaled_from_i128(if negative { -number } else { number })
}

fn large(negative: bool, digits: &[u8]) -> Vec<u8> {
    let sign = if negative { Sign::Minus } else { Sign::Plus };
    BigInt::from_radix_be(sign, digits, 10).unwrap_or_default().to_signed_bytes_be()
}

/// The shortest two's complement of decimal digits with an optional sign; `None` for anything else, and beyond 10,000 digits.
pub fn integer_bytes(text: &str) -> Option<Vec<u8>> {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(digits) => (true, digits),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    if digits.is_empty() || digits.len() > MAX_DIGITS || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some(unscaled_from_digits(negative, digits.as_bytes(), &[], 0))
}

/// Appends a number without an exponent, as `BigDecimal.toPlainString` does. The caller bounds the length and the scale.
pub fn write_plain(unscaled: &[u8], scale: i32, out: &mut Vec<u8>) {
    let integer = java_text::integer(unscaled).unwrap_or_else(|| BigInt::from_signed_bytes_be(unscaled).to_string());
    let digits = integer.strip_prefix('-').inspect(|_| out.push(b'-')).unwrap_or(&integer);
    let places = scale.unsigned_abs() as usize;
    if scale <= 0 {
        out.extend_from_slice(digits.as_bytes());
        if digits != "0" {
            out.extend(std::iter::repeat_n(b'0', places));
        }
        return;
    }
    let (whole, fraction) = digits.split_at(digits.len().saturating_sub(places));
    out.extend_from_slice(if whole.is_empty() { "0" } else { whole }.as_bytes());
    out.push(b'.');
    out.extend(std::iter::repeat_n(b'0', places - fraction.len()));
    out.extend_from_slice(fraction.as_bytes());
}

/// Unscaled bytes and scale of a decimal number's text (`-12.30`, `1e3`).
pub fn parse(text: &str) -> Option<(Vec<u8>, i32)> {
    let (number, exponent) = match text.find(['e', 'E']) {
        Some(at) => (&text[..at], text[at + 1..].parse::<i32>().ok()?),
        None => (text, 0),
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let bytes = integer_bytes(&format!("{whole}{fraction}"))?;
    let scale = i32::try_from(fraction.len()).ok()?.checked_sub(exponent)?;
    Some((bytes, scale))
}

/// The same number with another scale; `None` when digits would be lost.
pub fn rescale(unscaled: Vec<u8>, from: i32, to: i32) -> Option<Vec<u8>> {
    if from == to {
        return Some(unscaled);
    }
    let digits = java_text::integer(&unscaled)?;
    if to > from {
        let zeros = usize::try_from(i64::from(to) - i64::from(from)).ok().filter(|zeros| *zeros <= MAX_DIGITS)?;
        return integer_bytes(&format!("{digits}{}", "0".repeat(zeros)));
    }
    let drop = usize::try_from(i64::from(from) - i64::from(to)).ok()?;
    if digits == "0" {
        return Some(unscaled);
    }
    let keep = digits.len().checked_sub(drop)?;
    let (kept, dropped) = digits.split_at(keep);
    dropped.bytes().all(|digit| digit == b'0').then(|| integer_bytes(kept))?
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn integer_text(bytes: &[u8]) -> String {
        java_text::integer(bytes).unwrap()
    }

    #[test]
    fn integers_round_trip() {
        for text in
            ["0", "1", "-1", "127", "128", "-128", "-129", "123456789012345678901234567890", "-98765432109876543210"]
        {
            assert_eq!(integer_text(&integer_bytes(text).unwrap()), text);
        }
        assert_eq!(integer_bytes("128").unwrap(), [0, 0x80]);
        assert_eq!(integer_bytes("-128").unwrap(), [0x80]);
    }

    proptest! {
        #[test]
        fn fast_paths_agree_with_big_integers(number in any::<i128>(), shift in 0..128u32) {
            let number = number >> shift;
            let bytes = BigInt::from(number).to_signed_bytes_be();
            prop_assert_eq!(&unscaled_from_i128(number), &bytes);
            prop_assert_eq!(&integer_bytes(&number.to_string()).unwrap(), &bytes);
            prop_assert_eq!(integer_text(&bytes), number.to_string());
        }
    }

    #[test]
    fn only_plain_output_exceeds_the_digit_limit() {
        let digits = "7".repeat(MAX_DIGITS + 100);
        assert_eq!(integer_bytes(&digits), None);
        let unscaled = unscaled_from_digits(true, digits.as_bytes(), b"25", 1);
        assert_eq!(java_text::integer(&unscaled), None);
        let mut out = Vec::new();
        write_plain(&unscaled, 3, &mut out);
        assert_eq!(out, format!("-{digits}.250").as_bytes());
        assert_eq!(integer_bytes(&format!("-{}", "0".repeat(50))).unwrap(), [0]);
    }

    #[test]
    fn numbers_parse_and_rescale_without_loss() {
        let (unscaled, scale) = parse("-12.30").unwrap();
        assert_eq!((integer_text(&unscaled).as_str(), scale), ("-1230", 2));
        assert_eq!(integer_text(&rescale(unscaled.clone(), 2, 4).unwrap()), "-123000");
        assert_eq!(integer_text(&rescale(unscaled.clone(), 2, 1).unwrap()), "-123");
        assert_eq!(rescale(unscaled, 2, 0), None);
        assert_eq!(parse("1e3").unwrap().1, -3);
        assert_eq!(parse("1e99999999999"), None);
        assert_eq!(parse("x"), None);
    }
}
