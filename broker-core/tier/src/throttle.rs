//! Limits the rate of uploads, downloads or catching up, so that they do not crowd out the clients.

use levada_env::Instant;
use levada_env::time::Duration;
use parking_lot::Mutex;

/// Converts transferred bytes into pauses.
#[derive(Debug)]
pub struct Throttle {
    bytes_per_second: u64,
    /// The time at which the bytes counted so far no longer exceed the rate.
    paid_at: Mutex<Option<Instant>>,
}

impl Throttle {
    /// A throttle to this rate.
    pub fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second: bytes_per_second.max(1), paid_at: Mutex::default() }
    }

    /// Counts `bytes`, and returns how long to pause.
    pub fn take(&self, bytes: u64, now: Instant) -> Duration {
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let mut paid_at = self.paid_at.lock();
        let until = paid_at.filter(|at| *at > now).unwrap_or(now) + cost;
        *paid_at = Some(until);
        until.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_spread_over_time() {
        let (throttle, now) = (Throttle::new(1000), Instant::now());
        assert_eq!(throttle.take(500, now), Duration::from_millis(500));
        assert_eq!(throttle.take(500, now), Duration::from_secs(1));
        assert_eq!(throttle.take(0, now + Duration::from_secs(3)), Duration::ZERO);
    }
}
