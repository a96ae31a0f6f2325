//! Dates and times in cells, apart from those of ISO 8601.

use crate::typing::{
    Kind,
    time::{epoch_days, timestamp},
};

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// The microseconds of a time of day. It needs seconds, because `12:30` is as likely a duration or a score.
pub(super) fn time_of_day(text: &str) -> Option<i64> {
    if !matches!(text.as_bytes(), [_, _, b':', _, _, b':', ..]) {
        return None;
    }
    let (kind, micros) = timestamp(0, text.as_bytes())?;
    (kind == Kind::LocalTimestamp).then_some(micros)
}

/// Reads a date of three parts with the month first, and with the day first. Returns `None` unless the text looks like
/// a date. A year of two digits has neither reading.
pub(super) fn date_readings(text: &str) -> Option<[Option<(Kind, i64)>; 2]> {
    let (first, rest) = text.split_once(['/', '.', '-', ' '])?;
    let (second, rest) = rest.split_once(char::from(text.as_bytes()[first.len()]))?;
    let (third, clock) = rest.split_once([' ', 'T']).unwrap_or((rest, ""));
    let second = second.trim_end_matches(',');

    let number = |part: &str| if part.len() <= 2 { part.parse::<u8>().ok() } else { None };
    let is_year = |part: &str| matches!(part.len(), 2 | 4) && part.bytes().all(|byte| byte.is_ascii_digit());
    let read = |year: &str, month: u8, day: u8| {
        let year: u16 = year.parse().ok().filter(|_| year.len() == 4)?;
        let days = epoch_days(year.into(), month.into(), day.into())?;
        if clock.is_empty() { Some((Kind::Date, days)) } else { timestamp(days, iso_clock(clock).as_bytes()) }
    };

    if let Some(month) = month_named(first) {
        return is_year(third).then_some([read(third, month, number(second)?); 2]);
    }
    if let Some(month) = month_named(second) {
        return is_year(third).then_some([read(third, month, number(first)?); 2]);
    }
    if first.len() == 4 {
        // `2024.1.2` is more likely a version.
        let is_date = is_year(first) && matches!(text.as_bytes()[4], b'/' | b'-');
        return is_date.then_some([read(first, number(second)?, number(third)?); 2]);
    }

    let first = number(first)?;
    let second = number(second)?;
    is_year(third).then(|| [read(third, first, second), read(third, second, first)])
}

/// The number of a month with this English name or abbreviation.
fn month_named(name: &str) -> Option<u8> {
    let is_named = |month: &&str| name.eq_ignore_ascii_case(month) || name.eq_ignore_ascii_case(&month[..3]);
    MONTHS.iter().position(is_named).map(|index| index as u8 + 1)
}

/// `09:05:00` for `9:05`.
fn iso_clock(clock: &str) -> String {
    match clock.split_once(':') {
        Some((hour, minute)) if minute.len() == 2 => format!("{hour:0>2}:{minute}:00"),
        Some((hour, rest)) => format!("{hour:0>2}:{rest}"),
        None => clock.to_owned(),
    }
}
