//! Computes the delay that a response's headers request before the next request. Pure.

use levada_http::{HttpResponse, wait_of};
use reqwest::header::HeaderMap;
use std::time::{Duration, SystemTime};

/// The delay after a rate limit that names none, as GitHub requires it.
const UNSTATED_WAIT: Duration = Duration::from_secs(60);

/// The delay of `Retry-After`, or the time until an exhausted rate limit resets, from `X-RateLimit-*`, `RateLimit-*` or
/// the IETF draft's `RateLimit` header.
pub(super) fn requested_wait(response: &HttpResponse, now: SystemTime) -> Option<Duration> {
    let wait = response.retry_after(now).or_else(|| limited(&response.headers, now));
    wait.or_else(|| names_limit(response).then_some(UNSTATED_WAIT))
}

/// GitHub's secondary limits may differ from a missing permission only in the body.
fn names_limit(response: &HttpResponse) -> bool {
    response.status.as_u16() == 403 && response.text().to_ascii_lowercase().contains("rate limit")
}

fn limited(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    for prefix in ["x-ratelimit-", "x-rate-limit-", "ratelimit-"] {
        if text(&format!("{prefix}remaining")).is_some_and(is_zero) {
            // A delay is preferred, because it does not depend on the two clocks.
            return ["reset-after", "reset"].iter().find_map(|name| wait_of(text(&format!("{prefix}{name}"))?, now));
        }
    }
    // RateLimit: "default";r=0;t=30, or in older drafts: limit=100, remaining=0, reset=30.
    let parts: Vec<_> = text("ratelimit")?.split([';', ',']).filter_map(|part| part.trim().split_once('=')).collect();
    let value = |names: [&str; 2]| parts.iter().find(|(name, _)| names.contains(name)).map(|(_, value)| value.trim());
    if is_zero(value(["r", "remaining"])?) { wait_of(value(["t", "reset"])?, now) } else { None }
}

/// A negative count is not zero: gateways send -1 while they enforce no limit.
fn is_zero(count: &str) -> bool {
    count.trim().parse::<f64>().is_ok_and(|count| (0.0..1.0).contains(&count))
}

#[cfg(test)]
mod tests {
    use super::*;
    use reqwest::{StatusCode, header::HeaderName};

    #[test]
    fn honors_rate_limit_headers() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
        let wait = |headers: &[(&str, &str)]| {
            let header = |(name, value): &(&str, &str)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap());
            let headers = headers.iter().map(header).collect();
            let response = HttpResponse { status: StatusCode::OK, headers, body: bytes::Bytes::new(), cut: false };
            requested_wait(&response, now).map(|wait| wait.as_secs())
        };
        assert_eq!(wait(&[("retry-after", "7"), ("x-ratelimit-remaining", "0"), ("x-ratelimit-reset", "9")]), Some(7));
        assert_eq!(wait(&[("x-ratelimit-remaining", "0"), ("x-ratelimit-reset", "1700000020")]), Some(20));
        assert_eq!(wait(&[("x-ratelimit-remaining", "0"), ("x-ratelimit-reset", "1700000020000")]), Some(20));
        assert_eq!(wait(&[("x-ratelimit-remaining", "1"), ("x-ratelimit-reset", "9")]), None);
        assert_eq!(wait(&[("x-ratelimit-remaining", "-1"), ("x-ratelimit-reset", "3600")]), None);
        assert_eq!(wait(&[("ratelimit", "\"default\";r=0;t=30")]), Some(30));
        assert_eq!(wait(&[("ratelimit", "limit=100, remaining=0, reset=40")]), Some(40));
        assert_eq!(wait(&[("ratelimit", "limit=100, remaining=3, reset=40")]), None);
        assert_eq!(wait(&[("retry-after", "99999999")]), Some(3600));

        for delay in ["40.0", "1700000040.250", "2023-11-14T22:14:00Z", "2023-11-14T22:14Z"] {
            assert_eq!(wait(&[("retry-after", delay)]), Some(40), "{delay}");
            assert_eq!(wait(&[("x-ratelimit-remaining", "0.0"), ("x-ratelimit-reset", delay)]), Some(40), "{delay}");
        }
        assert_eq!(wait(&[("x-ratelimit-remaining", "0"), ("x-ratelimit-reset-after", "4.5")]), Some(4));
    }
}
