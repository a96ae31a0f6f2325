//! Lines that any stranger can cause: each kind a few at a time, so that one does not hide the others.

use std::collections::BTreeMap;

use levada_env::time::{Duration, Instant};
use parking_lot::Mutex;

/// One line of a kind in this time; the others are counted.
const EVERY: Duration = Duration::from_secs(10);

/// Kinds that are told apart. A stranger can make up as many as he likes, such as names of users; further ones count as one.
const KINDS: usize = 64;

/// The limit on each kind of line.
#[derive(Debug, Default)]
pub struct LogLimit(Mutex<BTreeMap<String, Limited>>);

#[derive(Debug)]
struct Limited {
    last: Instant,
    left_out: u64,
}

impl LogLimit {
    /// Whether to write a line of this kind now: then how many were left out since the last one.
    pub fn admit(&self, kind: String, now: Instant) -> Option<u64> {
        let mut kinds = self.0.lock();
        if kinds.len() >= KINDS && !kinds.contains_key(&kind) {
            kinds.retain(|_, limited| now.duration_since(limited.last) < EVERY);
        }
        let kind = if kinds.len() >= KINDS && !kinds.contains_key(&kind) { String::new() } else { kind };
        match kinds.get_mut(&kind) {
            Some(limited) if now.duration_since(limited.last) < EVERY => {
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
    fn one_line_of_a_kind_in_a_while_says_how_many_were_left_out() {
        let (limit, start) = (LogLimit::default(), Instant::now());
        let admit = |kind: &str, at| limit.admit(kind.to_owned(), at);
        assert_eq!((admit("a", start), admit("b", start)), (Some(0), Some(0)));
        assert_eq!((admit("a", start), admit("a", start + EVERY / 2)), (None, None));
        assert_eq!((admit("a", start + EVERY), admit("b", start + EVERY)), (Some(2), Some(0)));
        assert_eq!(admit("a", start + EVERY * 2), Some(0));
    }

    #[test]
    fn many_kinds_are_one() {
        let (limit, start) = (LogLimit::default(), Instant::now());
        let lines = (0..KINDS * 3).filter(|number| limit.admit(number.to_string(), start).is_some()).count();
        assert_eq!(lines, KINDS + 1);
        assert_eq!(limit.0.lock().len(), KINDS + 1);
        assert_eq!(limit.admit("new".to_owned(), start + EVERY), Some(0));
        assert_eq!(limit.0.lock().len(), 1);
    }
}
