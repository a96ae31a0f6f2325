//! Numbers in cells, with all their digits.

/// The most digits of a decimal.
pub(super) const MAX_DIGITS: i32 = 38;
/// A double keeps every number with this many digits.
const DOUBLE_DIGITS: i32 = 15;
const POWERS_OF_TEN: [f64; 16] = [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15];

/// The number `unscaled / 10^scale`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Number {
    unscaled: i128,
    pub scale: i32,
    /// The digits of `unscaled`.
    pub digits: i32,
    /// The nearest double.
    pub double: f64,
}

impl Number {
    /// Parses a number with a decimal point. Codes such as `007`, `+4930123` and `12E3` are not numbers.
    #[inline]
    pub(super) fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        if has_leading_zero(unsigned) {
            return None;
        }

        let mut magnitude = 0_i128;
        let mut digits = 0;
        let mut point = None;
        let mut end = 0;
        for byte in unsigned.bytes() {
            match byte {
                b'0'..=b'9' if digits < MAX_DIGITS => {
                    magnitude = magnitude * 10 + i128::from(byte - b'0');
                    digits += i32::from(magnitude != 0);
                }
                b'.' if point.is_none() => point = Some(end + 1),
                _ => break,
            }
            end += 1;
        }
        if end == point.unwrap_or(0) || (point.is_none() && text.starts_with('+')) {
            return None;
        }

        let mut scale = i32::try_from(end - point.unwrap_or(end)).ok()?;
        if end < unsigned.len() {
            let exponent = unsigned[end..].strip_prefix(['e', 'E'])?;
            if point.is_none() && !exponent.starts_with(['+', '-']) {
                return None;
            }
            scale -= i32::from(exponent.parse::<i16>().ok()?);
        }

        let unscaled = if text.starts_with('-') { -magnitude } else { magnitude };
        let double = match POWERS_OF_TEN.get(scale as usize) {
            // Both operands are exact, so the quotient is correctly rounded.
            Some(power) if digits <= DOUBLE_DIGITS => unscaled as i64 as f64 / power,
            _ => text.parse().ok()?,
        };
        Some(Self { unscaled, scale, digits, double })
    }

    /// Parses a number with this decimal mark, whose whole part may be in groups of three digits.
    pub(super) fn parse_formatted(text: &str, mark: char) -> Option<Self> {
        let (whole, fraction) = text.split_at(text.find(mark).unwrap_or(text.len()));
        let separators = [if mark == '.' { ',' } else { '.' }, '\'', '\u{a0}', '\u{202f}'];

        if let Some((first, rest)) = whole.trim_start_matches(['-', '\u{2212}']).split_once(separators) {
            let is_group = |group: &str| group.len() == 3 && group.bytes().all(|byte| byte.is_ascii_digit());
            if !(1..=3).contains(&first.len()) || !rest.split(separators).all(is_group) {
                return None;
            }
        }
        Self::parse(&(whole.replace(separators, "").replace('\u{2212}', "-") + &fraction.replacen(mark, ".", 1)))
    }

    /// The other reading of a number such as `1.234`, whose `text` was parsed with a decimal point.
    #[inline]
    pub(super) fn as_thousands(self, text: &str) -> Option<Self> {
        let is_two_groups = self.scale == 3
            && (4..=6).contains(&self.digits)
            && text.trim_start_matches('-').len() == self.digits as usize + 1;
        is_two_groups.then_some(Self { scale: 0, double: self.unscaled as i64 as f64, ..self })
    }

    /// Whether the nearest double prints as this number.
    #[inline]
    pub(super) fn is_double(self) -> bool {
        if self.digits <= DOUBLE_DIGITS {
            return self.unscaled == 0 || self.double.is_normal();
        }
        let shortest = format!("{:e}", self.double).replace('.', "");
        shortest.split('e').next() == Some(self.unscaled.to_string().trim_end_matches('0'))
    }

    /// The number, if it is written as an integer and has at most 64 bits.
    #[inline]
    pub(super) fn integer(self) -> Option<i64> {
        if self.scale == 0 { i64::try_from(self.unscaled).ok() } else { None }
    }

    /// The unscaled value at a scale that is not below its own.
    pub(super) fn at_scale(self, scale: u8) -> Option<i128> {
        let zeros = u32::try_from(i32::from(scale) - self.scale).ok()?;
        self.unscaled.checked_mul(10_i128.checked_pow(zeros)?)
    }
}

#[inline]
pub(super) fn has_leading_zero(text: &str) -> bool {
    matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..])
}
