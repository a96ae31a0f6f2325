//! Dates and timestamps in ISO 8601.

use super::Kind;
use jiff::{SignedDuration, civil::DateTime};
use levada_connector_api::java_text::days_from_civil;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const SECOND_MICROS: i64 = 1_000_000;
const DAY_SECONDS: i64 = 86_400;

/// Recognizes `2024-02-29`, also with a time and with an offset. Returns the days or microseconds since 1970.
///
/// jiff's parser accepts more: numbers such as `20240229`, leap seconds and nanoseconds. Those must stay text, because
/// a column would change them.
pub fn iso_time(text: &str) -> Option<(Kind, i64)> {
    let [c1, c2, y1, y2, b'-', m1, m2, b'-', d1, d2, ref rest @ ..] = *text.as_bytes() else { return None };
    let days = epoch_days(pair(c1, c2)? * 100 + pair(y1, y2)?, pair(m1, m2)?, pair(d1, d2)?)?;

    match rest {
        [] => Some((Kind::Date, days)),
        [b'T' | b' ', clock @ ..] => timestamp(days, clock),
        _ => None,
    }
}

/// The days since 1970, if the date exists.
#[inline]
pub(super) fn epoch_days(year: i64, month: i64, day: i64) -> Option<i64> {
    // SQL has no year 0.
    if year == 0 || !(1..=12).contains(&month) || day == 0 {
        return None;
    }

    let days = days_from_civil(year, month, day);
    let is_in_month = day <= 28 || days < days_from_civil(year + month / 12, month % 12 + 1, 1);
    is_in_month.then_some(days)
}

/// The microseconds since 1970 of a time such as `09:05` or `09:05:00.5+01:00`, on the day with this number.
#[inline]
pub(super) fn timestamp(days: i64, clock: &[u8]) -> Option<(Kind, i64)> {
    let [h1, h2, b':', m1, m2, ref rest @ ..] = *clock else { return None };
    let hour = pair(h1, h2)?;
    let minute = pair(m1, m2)?;
    let (second, (micros, zone)) = match *rest {
        [b':', s1, s2, ref rest @ ..] => (pair(s1, s2)?, fraction(rest)?),
        _ => (0, (0, rest)),
    };
    if hour > 23 || minute > 59 || second > 59 {
        return None;
    }

    let local = (days * DAY_SECONDS + hour * 3600 + minute * 60 + second) * SECOND_MICROS + micros;
    if zone.is_empty() {
        return Some((Kind::LocalTimestamp, local));
    }
    Some((Kind::Instant, local - offset_seconds(zone)? * SECOND_MICROS))
}

fn pair(tens: u8, ones: u8) -> Option<i64> {
    (tens.is_ascii_digit() && ones.is_ascii_digit()).then(|| i64::from((tens - b'0') * 10 + (ones - b'0')))
}

/// The microseconds of an optional fraction, and what follows it.
fn fraction(text: &[u8]) -> Option<(i64, &[u8])> {
    let Some(text) = text.strip_prefix(b".") else { return Some((0, text)) };
    let (digits, rest) = text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count());
    if digits.is_empty() || digits.iter().skip(6).any(|digit| *digit != b'0') {
        return None;
    }

    let micros = digits.iter().chain(b"00000").take(6).fold(0, |sum, digit| sum * 10 + i64::from(digit - b'0'));
    Some((micros, rest))
}

fn offset_seconds(zone: &[u8]) -> Option<i64> {
    let (sign, hours, minutes) = match *zone {
        [b'Z'] => return Some(0),
        [sign, h1, h2] => (sign, pair(h1, h2)?, 0),
        [sign, h1, h2, m1, m2] | [sign, h1, h2, b':', m1, m2] => (sign, pair(h1, h2)?, pair(m1, m2)?),
        _ => return None,
    };
    let seconds = hours * 3600 + minutes * 60;
    match sign {
        _ if hours > 14 || minutes > 59 => None,
        b'+' => Some(seconds),
        b'-' => Some(-seconds),
        _ => None,
    }
}

/// Prints the days or microseconds of a date or time.
pub(super) fn iso_text(kind: Kind, count: i64) -> Option<String> {
    let micros = if kind == Kind::Date { count.checked_mul(DAY_SECONDS * SECOND_MICROS)? } else { count };
    let moment = EPOCH.checked_add(SignedDuration::from_micros(micros)).ok()?;
    Some(match kind {
        Kind::Date => moment.date().to_string(),
        Kind::Time => moment.time().to_string(),
        Kind::Instant => format!("{moment}Z"),
        _ => moment.to_string(),
    })
}
