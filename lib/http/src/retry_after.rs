//! The delay that a server requests before the next request. Pure.

use super::HttpResponse;
use jiff::Timestamp;
use reqwest::header::RETRY_AFTER;
use std::time::{Duration, SystemTime};

/// The maximum delay that a server can request.
const MAX_WAIT: Duration = Duration::from_secs(3600);
/// Numbers from this value on are timestamps in seconds since 1970, not delays.
const POINT_IN_TIME: u64 = 1_000_000_000;

impl HttpResponse {
    /// The delay of the header `Retry-After`.
    pub fn retry_after(&self, now: SystemTime) -> Option<Duration> {
        wait_of(self.headers.get(RETRY_AFTER)?.to_str().ok()?, now)
    }
}

/// Parses a delay in seconds, which may have a fraction, or a time: as a number since 1970, an HTTP date or in ISO 8601.
/// The result is at most an hour.
pub fn wait_of(text: &str, now: SystemTime) -> Option<Duration> {
    let text = text.trim();
    let until = |at: SystemTime| at.duration_since(now).unwrap_or_default().min(MAX_WAIT);

    if let Ok(at) = text.parse::<Timestamp>() {
        let since_epoch = Duration::from_millis(u64::try_from(at.as_millisecond()).unwrap_or(0));
        return Some(until(SystemTime::UNIX_EPOCH + since_epoch));
    }
    if let Ok(at) = httpdate::parse_http_date(text) {
        return Some(until(at));
    }

    let number = Duration::try_from_secs_f64(text.parse().ok()?).ok()?;
    if number.as_secs() < POINT_IN_TIME {
        return Some(number.min(MAX_WAIT));
    }

    let is_millis = number.as_secs() >= POINT_IN_TIME * 1000;
    let since_epoch = if is_millis { number / 1000 } else { number };
    Some(until(SystemTime::UNIX_EPOCH + since_epoch.min(Duration::from_secs(POINT_IN_TIME * 10))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_are_seconds_or_dates() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(784_111_777);
        assert_eq!(wait_of(" 120", now), Some(Duration::from_secs(120)));
        assert_eq!(wait_of("2.5", now), Some(Duration::from_millis(2500)));
        assert_eq!(wait_of("99999999", now), Some(MAX_WAIT));
        assert_eq!(wait_of("1e999", now), None);
        assert_eq!(wait_of("Sun, 06 Nov 1994 08:49:47 GMT", now), Some(Duration::from_secs(10)));
        assert_eq!(wait_of("Sun, 06 Nov 1994 08:49:07 GMT", now), Some(Duration::ZERO));
        assert_eq!((wait_of("soon", now), wait_of("-1", now)), (None, None));
    }
}
