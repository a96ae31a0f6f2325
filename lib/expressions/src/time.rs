//! Timestamps, durations and time zones: their encodings in records and their string forms.

use crate::{decimal::Decimal, error::Fault};
use chrono::{DateTime, NaiveDate, NaiveTime, SecondsFormat, TimeDelta, Utc};
use jiff::tz::{Offset, TimeZone};
use levada_formats::time_type::Encoding;

pub(crate) type Timestamp = DateTime<Utc>;

const SECOND_NANOS: i128 = 1_000_000_000;

fn unit_nanos(unit: Encoding) -> i128 {
    unit.unit_nanos().unwrap_or(1).into()
}

pub(crate) fn duration_from(count: i64, unit: Encoding) -> Option<TimeDelta> {
    let nanos = i128::from(count) * unit_nanos(unit);
    TimeDelta::new(i64::try_from(nanos.div_euclid(SECOND_NANOS)).ok()?, nanos.rem_euclid(SECOND_NANOS) as u32)
}

/// Whole units, rounded down.
pub(crate) fn duration_in(duration: TimeDelta, unit: Encoding) -> Option<i64> {
    let nanos = i128::from(duration.num_seconds()) * SECOND_NANOS + i128::from(duration.subsec_nanos());
    i64::try_from(nanos.div_euclid(unit_nanos(unit))).ok()
}

/// Numbers beyond the calendar, which is how Debezium encodes `infinity`, become the first or last timestamp, so that they
/// compare correctly.
pub(crate) fn timestamp_from(count: i64, unit: Encoding) -> Timestamp {
    let exact = duration_from(count, unit).and_then(|since| Timestamp::UNIX_EPOCH.checked_add_signed(since));
    exact.unwrap_or(if count < 0 { Timestamp::MIN_UTC } else { Timestamp::MAX_UTC })
}

/// The timestamp, unless it stands for infinity.
pub(crate) fn finite(timestamp: Timestamp) -> Result<Timestamp, Fault> {
    let is_infinite = timestamp == Timestamp::MIN_UTC || timestamp == Timestamp::MAX_UTC;
    if is_infinite { Err(Fault::Range("timestamp")) } else { Ok(timestamp) }
}

pub(crate) fn timestamp_in(timestamp: Timestamp, unit: Encoding) -> Result<i64, Fault> {
    duration_in(finite(timestamp)? - Timestamp::UNIX_EPOCH, unit).ok_or(Fault::Range("timestamp"))
}

/// RFC 3339, or a date, which is midnight in UTC.
pub(crate) fn parse_timestamp(text: &str) -> Result<Timestamp, Fault> {
    match text {
        "infinity" => Ok(Timestamp::MAX_UTC),
        "-infinity" => Ok(Timestamp::MIN_UTC),
        _ => DateTime::parse_from_rfc3339(text)
            .map(|parsed| parsed.to_utc())
            .or_else(|_| text.parse::<NaiveDate>().map(|date| date.and_time(NaiveTime::MIN).and_utc()))
            .map_err(|_| Fault::Invalid("timestamp, such as 2024-05-01T12:00:00Z")),
    }
}

pub(crate) fn format_timestamp(timestamp: Timestamp) -> Result<String, Fault> {
    Ok(finite(timestamp)?.to_rfc3339_opts(SecondsFormat::AutoSi, true))
}

/// CEL's form: `1h30m`, `-1.5s`, `250ms`.
pub(crate) fn parse_duration(text: &str) -> Option<TimeDelta> {
    const MAX_BYTES: usize = 64;
    let is_number = |c: char| c.is_ascii_digit() || c == '.';
    let (sign, mut rest) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    if rest.is_empty() || rest.len() > MAX_BYTES {
        return None;
    }
    let mut nanos = 0i64;
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|c| !is_number(c))?);
        let (unit, after) = after.split_at(after.find(is_number).unwrap_or(after.len()));
        let unit_nanos: i64 = match unit {
            "h" => 3_600_000_000_000,
            "m" => 60_000_000_000,
            "s" => 1_000_000_000,
            "ms" => 1_000_000,
            "us" => 1000,
            "ns" => 1,
            _ => return None,
        };
        nanos = nanos.checked_add(Decimal::parse(number).ok()?.times(&unit_nanos.into()).ok()?.to_int()?)?;
        rest = after;
    }
    Some(TimeDelta::nanoseconds(sign * nanos))
}

pub(crate) fn format_duration(duration: TimeDelta) -> String {
    let sign = if duration < TimeDelta::zero() { "-" } else { "" };
    let seconds = format!("{}.{:09}", duration.num_seconds().unsigned_abs(), duration.subsec_nanos().unsigned_abs());
    format!("{sign}{}s", seconds.trim_end_matches('0').trim_end_matches('.'))
}

/// The zone of an IANA name, or of an offset such as `+02:00`.
pub fn time_zone(name: &str) -> Option<TimeZone> {
    match name.parse::<chrono::FixedOffset>() {
        Ok(offset) if name.len() == "+00:00".len() => {
            Offset::from_seconds(offset.local_minus_utc()).ok().map(TimeZone::fixed)
        }
        _ => TimeZone::get(name).ok(),
    }
}

/// Seconds that a zone is ahead of UTC at a time.
pub fn offset_seconds(zone: &TimeZone, epoch_seconds: i64) -> i32 {
    let nearest = if epoch_seconds < 0 { jiff::Timestamp::MIN } else { jiff::Timestamp::MAX };
    zone.to_offset(jiff::Timestamp::from_second(epoch_seconds).unwrap_or(nearest)).seconds()
}
