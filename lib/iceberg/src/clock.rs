//! The wall clock.

use std::time::SystemTime;

/// Milliseconds since 1970, as snapshots and metadata record them.
pub fn now_ms() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as i64)
}
