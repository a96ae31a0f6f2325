//! Parses the durations that flags take.

use jiff::{Span, SpanRelativeTo};

/// The milliseconds of `90` seconds, `90s`, `1h30m`, `7d` or `PT2H`.
fn millis(text: &str) -> Option<u64> {
    let text = if text.bytes().all(|byte| byte.is_ascii_digit()) { format!("{text}s") } else { text.to_owned() };
    let duration = text.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    duration.as_millis().try_into().ok()
}

/// A time limit, which is not zero.
pub(super) fn timeout_ms(text: &str) -> Result<u64, &'static str> {
    millis(text).filter(|millis| *millis > 0).ok_or("write a duration such as 90s, 10m or 2h")
}

/// The interval of a schedule, or zero for `never`.
pub(super) fn interval_ms(text: &str) -> Result<u64, &'static str> {
    millis(text).or((text == "never").then_some(0)).ok_or("write a duration such as 30m, 12h or 7d, or never")
}
