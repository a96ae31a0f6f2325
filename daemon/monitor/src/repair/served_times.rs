//! Until when each table of a sink is complete for the readers of the catalog. Pure.
//!
//! A sink can have committed more than its moment shows. A table's time counts here only once a served moment includes all
//! commits that were made before that time was known.

use std::collections::BTreeMap;

/// By topic key, in milliseconds since the epoch.
pub(super) type Times = BTreeMap<String, i64>;

/// Which of a sink's commits the catalog serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Served {
    All,
    /// Those up to this time.
    Until(i64),
}

#[derive(Default)]
pub(super) struct ServedTimes {
    known: Times,
    /// Later times, and when they were known. They are not replaced, or a busy sink's moments would never reach them.
    waiting: Option<(i64, Times)>,
}

impl ServedTimes {
    /// Takes the times of the sink's own tables, which must have been read before `served` and `now_ms`.
    pub(super) fn observe(&mut self, times: Times, served: Served, now_ms: i64) {
        let Served::Until(served_ms) = served else {
            *self = Self { known: times, waiting: None };
            return;
        };

        if let Some((_, reached)) = self.waiting.take_if(|(since_ms, _)| *since_ms <= served_ms) {
            self.known = reached;
        }
        self.waiting.get_or_insert((now_ms, times));
    }

    pub(super) fn of(&self, topic_key: &str) -> Option<i64> {
        self.known.get(topic_key).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_counts_once_a_moment_includes_the_commits_before_it() {
        let mut served = ServedTimes::default();

        for (now_ms, state, expected) in [
            (10, Served::Until(5), None),
            (20, Served::All, Some(19)),
            (30, Served::Until(15), Some(19)),
            (9000, Served::Until(15), Some(19)),
            (9010, Served::Until(35), Some(29)),
            (9020, Served::Until(9010), Some(9009)),
        ] {
            served.observe([("t".to_owned(), now_ms - 1)].into(), state, now_ms);
            assert_eq!(served.of("t"), expected, "at {now_ms}");
        }
    }
}
