//! Parses the durations that options take. All take the same forms: `500ms`, `90s`, `1h30m`, `7d`, `PT2H`, or a bare number.

use jiff::{Span, SpanRelativeTo};

const SECOND_MS: u64 = 1000;
const HINT: &str = "write a duration such as 90s, 10m or 2h";

/// The milliseconds of a duration. A bare number counts in units of `bare_ms`.
fn parse(text: &str, bare_ms: u64) -> Option<u64> {
    if let Ok(number) = text.parse::<u64>() {
        return number.checked_mul(bare_ms);
    }

    let duration = text.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    duration.as_millis().try_into().ok()
}

/// Any duration, including zero.
pub(super) fn any_ms(text: &str) -> Result<u64, &'static str> {
    parse(text, SECOND_MS).ok_or(HINT)
}

/// A time limit or a period, which is not zero.
pub(super) fn timeout_ms(text: &str) -> Result<u64, &'static str> {
    parse(text, SECOND_MS).filter(|millis| *millis > 0).ok_or(HINT)
}

/// The interval of a schedule, or zero for `never`.
pub(super) fn interval_ms(text: &str) -> Result<u64, &'static str> {
    parse(text, SECOND_MS).or((text == "never").then_some(0)).ok_or("write a duration such as 30m, 12h or 7d, or never")
}

/// The value of an option whose name ends with `-ms`, where a bare number is in milliseconds.
pub(super) fn named_ms(text: &str) -> Result<u64, &'static str> {
    parse(text, 1).ok_or(HINT)
}
