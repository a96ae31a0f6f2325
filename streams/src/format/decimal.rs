//! Converts decimals between strings and the unscaled two's complement bytes that Connect, Avro and Protobuf carry.

use super::FormatError;
use num_bigint::BigInt;

/// PostgreSQL's `numeric` has no more digits than this. Printing takes quadratic time, so larger values are rejected.
const MAX_DIGITS: usize = 150_000;

pub(super) fn to_text(unscaled: &[u8], scale: i64) -> Result<String, FormatError> {
    let places = usize::try_from(scale.unsigned_abs()).unwrap_or(usize::MAX);
    if unscaled.len() > MAX_DIGITS / 2 || places > MAX_DIGITS {
        return Err(FormatError::Invalid(format!("a decimal has more than {MAX_DIGITS} digits")));
    }
    let text = BigInt::from_signed_bytes_be(unscaled).to_string();
    let (sign, digits) = text.strip_prefix('-').map_or(("", &*text), |digits| ("-", digits));
    if scale <= 0 {
        return Ok(format!("{text}{}", "0".repeat(if digits == "0" { 0 } else { places })));
    }
    let digits = "0".repeat((places + 1).saturating_sub(digits.len())) + digits;
    let (whole, fraction) = digits.split_at(digits.len() - places);
    Ok(format!("{sign}{whole}.{fraction}"))
}

/// The unscaled bytes and their scale, which is that of the string unless one is given. Never rounds.
pub(super) fn from_text(text: &str, scale: Option<usize>) -> Result<(Vec<u8>, usize), FormatError> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let scale = scale.unwrap_or(fraction.len());
    let fraction = fraction.trim_end_matches('0');
    let wrong = || FormatError::Invalid(format!("{text:.50} is not a decimal with at most {scale} places"));
    let is_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    let unsigned = whole.strip_prefix('-').unwrap_or(whole);
    if fraction.len() > scale
        || whole.len() + scale > MAX_DIGITS
        || unsigned.is_empty()
        || !is_digits(unsigned)
        || !is_digits(fraction)
    {
        return Err(wrong());
    }
    let unscaled: BigInt =
        format!("{whole}{fraction}{}", "0".repeat(scale - fraction.len())).parse().map_err(|_| wrong())?;
    Ok((unscaled.to_signed_bytes_be(), scale))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_keep_every_digit() {
        for text in ["12.50", "-0.05", "0.00", "123456789012345678901234567890.01"] {
            assert_eq!(to_text(&from_text(text, Some(2)).unwrap().0, 2).unwrap(), text);
        }
        assert_eq!(from_text("12.5", Some(2)), Ok((vec![0x04, 0xe2], 2)));
        assert_eq!(to_text(&[0xff], -2).unwrap(), "-100");
        for wrong in ["1.005", "", "1e3", "1._0", "-"] {
            assert!(from_text(wrong, Some(2)).is_err(), "{wrong}");
        }
        assert!(to_text(&[1], i64::MAX).is_err());
    }
}
