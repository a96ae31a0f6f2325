//! Numbers in cells, with all their digits.

/// The most digits of a decimal.
pub(super) const MAX_DIGITS: i32 = 38;
/// A double keeps every number with this many digits.
const DOUBLE_DIGITS: i32 = 15;
/// A `u64` holds every number with this many digits.
const SHORT_DIGITS: usize = 19;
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
    /// Parses a number with a decimal point, and also returns whether it has that point. Codes such as `007`, `+4930123`
    /// and `12E3` are not numbers.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "copying the result would cost as much as parsing a short number")]
    pub(super) fn parse(text: &str) -> Option<(Self, bool)> {
        let (sign, unsigned) = match text.as_bytes() {
            [sign @ (b'-' | b'+'), rest @ ..] => (Some(*sign), rest),
            all => (None, all),
        };
        if has_leading_zero(unsigned) {
            return None;
        }

        let mut short = 0;
        let whole = append_digits(unsigned, &mut short);
        let has_point = unsigned.get(whole) == Some(&b'.');
        let fraction = if has_point { append_digits(&unsigned[whole + 1..], &mut short) } else { 0 };
        let is_number = if has_point { fraction > 0 } else { whole > 0 && sign != Some(b'+') };
        if !is_number {
            return None;
        }

        let (mantissa, suffix) = unsigned.split_at(whole + usize::from(has_point) + fraction);
        let exponent = match suffix {
            [] => 0,
            [b'e' | b'E', exponent @ ..] => parse_exponent(exponent, has_point)?,
            _ => return None,
        };
        let scale = i32::try_from(fraction).ok()? - i32::from(exponent);

        let (magnitude, digits) = if whole + fraction <= SHORT_DIGITS {
            (i128::from(short), short.checked_ilog10().map_or(0, |log| log as i32 + 1))
        } else {
            long_magnitude(mantissa)?
        };
        let unscaled = if sign == Some(b'-') { -magnitude } else { magnitude };
        let double = match POWERS_OF_TEN.get(scale as usize) {
            // Both operands are exact, so the quotient is correctly rounded.
            Some(power) if digits <= DOUBLE_DIGITS => unscaled as i64 as f64 / power,
            _ => text.parse().ok()?,
        };
        Some((Self { unscaled, scale, digits, double }, has_point))
    }

    /// Parses a number with this decimal mark, whose whole part may be in groups of three digits.
    pub(super) fn parse_formatted(text: &str, mark: char) -> Option<Self> {
        let (whole, fraction) = text.split_at(text.find(mark).unwrap_or(text.len()));
        let separators = [if mark == '.' { ',' } else { '.' }, '\'', '\u{a0}', '\u{202f}'];

        if let Some((first, rest)) = whole.trim_start_matches(['-', '\u{2212}']).split_once(separators) {
            let is_group = |group: &str| group.len() == 3 && group.bytes().all(|byte| byte.is_ascii_digit());

            // A number has one kind of separator, so the comma of `1'234,567` is its decimal mark.
            let separator = whole.chars().find(|letter| separators.contains(letter))?;
            if !(1..=3).contains(&first.len()) || !rest.split(separator).all(is_group) {
                return None;
            }
        }

        let plain = whole.replace(separators, "").replace('\u{2212}', "-") + &fraction.replacen(mark, ".", 1);
        Self::parse(&plain).map(|(number, _)| number)
    }

    /// The other reading of a number such as `1.234`, whose `text` was parsed with a decimal point.
    #[inline]
    pub(super) fn as_thousands(self, text: &str) -> Option<Self> {
        let is_two_groups = self.scale == 3
            && (4..=6).contains(&self.digits)
            && text.trim_start_matches(['-', '+']).len() == self.digits as usize + 1;
        is_two_groups.then_some(Self { scale: 0, double: self.unscaled as i64 as f64, ..self })
    }

    /// Whether the nearest double prints as this number.
    #[inline]
    pub(super) fn is_double(self) -> bool {
        if self.digits <= DOUBLE_DIGITS {
            return self.unscaled == 0 || self.double.is_normal();
        }
        self.is_shortest_text_of_double()
    }

    #[inline(never)]
    fn is_shortest_text_of_double(self) -> bool {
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

/// Appends the digits at the start of `text` to `number`, and returns their count. `number` wraps around if they are too many.
#[inline]
fn append_digits(text: &[u8], number: &mut u64) -> usize {
    let mut count = 0;
    while let Some(digit @ b'0'..=b'9') = text.get(count) {
        *number = number.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
        count += 1;
    }
    count
}

/// The digits of `mantissa` as one integer, and their count without leading zeros.
fn long_magnitude(mantissa: &[u8]) -> Option<(i128, i32)> {
    let mut magnitude = 0_i128;
    let mut digits = 0;
    for digit in mantissa.iter().filter(|byte| byte.is_ascii_digit()) {
        if digits == MAX_DIGITS {
            return None;
        }
        magnitude = magnitude * 10 + i128::from(digit - b'0');
        digits += i32::from(magnitude != 0);
    }
    Some((magnitude, digits))
}

/// Parses what follows the `e`. After an integer it needs a sign, because `12E3` is as likely a code.
fn parse_exponent(exponent: &[u8], has_point: bool) -> Option<i16> {
    if !has_point && !matches!(exponent, [b'+' | b'-', ..]) {
        return None;
    }
    str::from_utf8(exponent).ok()?.parse().ok()
}

#[inline]
pub(super) fn has_leading_zero(text: &[u8]) -> bool {
    matches!(text, [b'0', b'0'..=b'9', ..])
}
