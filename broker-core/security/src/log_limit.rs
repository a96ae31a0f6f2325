//! Rate limits for log lines that any client can cause. Each kind has its own limit, so that one kind cannot hide the
//! others.

use std::collections::BTreeMap;

use levada_env::time::{Duration, Instant};
use parking_lot::Mutex;

/// One line of each kind is logged per interval. The others are counted.
const INTERVAL: Duration = Duration::from_secs(10);

/// Maximum number of distinct kinds. A client can invent any number, such as user names, so further kinds share one
/// counter.
const MAX_KINDS: usize = 64;

/// The limit on each kind of line.
#[derive(Debug, Default)]
pub struct LogLimit(Mutex<BTreeMap<String, Limited>>);

#[derive(Debug)]
struct Limited {
    last: Instant,
    left_out: u64,
}

impl LogLimit {
    /// Returns the number of lines suppressed since the last one if a line of this kind may be logged now.
    pub fn admit(&self, kind: String, now: Instant) -> Option<u64> {
        let mut kinds = self.0.lock();
        if kinds.len() >= MAX_KINDS && !kinds.contains_key(&kind) {
            kinds.retain(|_, limited| now.duration_since(limited.last) < INTERVAL);
        }
        let kind = if kinds.len() >= MAX_KINDS && !kinds.contains_key(&kind) { String::new() } else { kind };
        match kinds.get_mut(&kind) {
            Some(limited) if now.duration_since(limited.last) < INTERVAL => {
                limited.left_out += 1;
                None
            }
            Some(limited) => {
                limited.last = now;
                Some(std::mem::take(&mut limited.left_out))
            }
            None => {
                kinds.insert(kind, Limited { last: now, left_out: 0 });
                Some(0)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_one_line_per_interval_with_the_suppressed_count() {
        let (limit, start) = (LogLimit::default(), Instant::now());
        let admit = |kind: &str, at| limit.admit(kind.to_owned(), at);
        assert_eq!((admit("a", start), admit("b", start)), (Some(0), Some(0)));
        assert_eq!((admit("a", start), admit("a", start + INTERVAL / 2)), (None, None));
        assert_eq!((admit("a", start + INTERVAL), admit("b", start + INTERVAL)), (Some(2), Some(0)));
        assert_eq!(admit("a", start + INTERVAL * 2), Some(0));
    }

    #[test]
    fn kinds_beyond_the_limit_share_one_counter() {
        let (limit, start) = (LogLimit::default(), Instant::now());
        let lines = (0..MAX_KINDS * 3).filter(|number| limit.admit(number.to_string(), start).is_some()).count();
        assert_eq!(lines, MAX_KINDS + 1);
        assert_eq!(limit.0.lock().len(), MAX_KINDS + 1);
        assert_eq!(limit.admit("new".to_owned(), start + INTERVAL), Some(0));
        assert_eq!(limit.0.lock().len(), 1);
    }
}
