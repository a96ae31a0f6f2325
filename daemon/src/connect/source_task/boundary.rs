//! When an exactly-once source task ends its transaction. Pure.
//!
//! A transaction ends only directly behind a checkpoint. Otherwise it would hold records that its offsets don't cover, and the task would
//! send those records again after a restart.

use levada_connector_api::Config;
use levada_env::Instant;
use std::time::Duration;

/// With `poll`, polls that follow each other without a pause share a transaction for this long. A commit waits for the disk several times.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);

/// `transaction.boundary`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TransactionBoundary {
    /// A transaction ends with a poll.
    #[default]
    Poll,
    /// A transaction ends when this time has passed since the last one.
    Interval(Duration),
    /// A transaction ends at each checkpoint that the connector sets.
    Connector,
}

impl TransactionBoundary {
    /// Reads a connector's configuration. `flush_interval` is the default of `transaction.boundary.interval.ms`.
    pub(super) fn from_config(config: &Config, flush_interval: Duration) -> Result<Self, String> {
        let given = |key: &str| config.get(key).map(|text| text.trim()).filter(|text| !text.is_empty());
        match given("transaction.boundary").unwrap_or("poll").to_ascii_lowercase().as_str() {
            "poll" => Ok(Self::Poll),
            "connector" => Ok(Self::Connector),
            "interval" => {
                let key = "transaction.boundary.interval.ms";
                let Some(text) = given(key) else { return Ok(Self::Interval(flush_interval)) };
                let millis =
                    text.parse().map_err(|_| format!("{key} is \"{text}\"; it must be a number of milliseconds"))?;
                Ok(Self::Interval(Duration::from_millis(millis)))
            }
            other => Err(format!("transaction.boundary is \"{other}\"; it must be poll, interval or connector")),
        }
    }
}

/// Where the task is in what its source has given it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// Behind a checkpoint that is not the last one of its poll.
    InsidePoll,
    /// Behind the last checkpoint of a poll.
    EndOfPoll,
    /// Behind a poll without records.
    Idle,
}

/// The current transaction of a task.
#[derive(Debug)]
pub(super) struct Transaction {
    boundary: TransactionBoundary,
    /// When the transaction before this one was committed.
    pub(super) since: Instant,
    /// Whether the offsets that wait for the commit cover every record of the transaction.
    pub(super) is_covered: bool,
}

impl Transaction {
    pub(super) fn new(boundary: TransactionBoundary, now: Instant) -> Self {
        Self { boundary, since: now, is_covered: true }
    }

    /// Whether the task commits at this place.
    pub(super) fn is_due(&self, place: Place, now: Instant) -> bool {
        let age = now.saturating_duration_since(self.since);
        self.is_covered
            && match (self.boundary, place) {
                (TransactionBoundary::Connector, _) | (TransactionBoundary::Poll, Place::Idle) => true,
                (_, Place::InsidePoll) => false,
                (TransactionBoundary::Poll, Place::EndOfPoll) => age >= BUSY_INTERVAL,
                (TransactionBoundary::Interval(interval), _) => age >= interval,
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn due(boundary: TransactionBoundary, is_covered: bool, age_ms: u64) -> [bool; 3] {
        let since = Instant::now();
        let transaction = Transaction { boundary, since, is_covered };
        let now = since + Duration::from_millis(age_ms);
        [Place::InsidePoll, Place::EndOfPoll, Place::Idle].map(|place| transaction.is_due(place, now))
    }

    #[test]
    fn each_boundary_commits_at_its_places_and_never_with_uncovered_records() {
        let interval = TransactionBoundary::Interval(Duration::from_secs(1));
        assert_eq!(due(TransactionBoundary::Poll, true, 99), [false, false, true]);
        assert_eq!(due(TransactionBoundary::Poll, true, 100), [false, true, true]);
        assert_eq!(due(interval, true, 999), [false; 3]);
        assert_eq!(due(interval, true, 1000), [false, true, true]);
        assert_eq!(due(TransactionBoundary::Connector, true, 0), [true; 3]);
        for boundary in [TransactionBoundary::Poll, interval, TransactionBoundary::Connector] {
            assert_eq!(due(boundary, false, 1_000_000), [false; 3]);
        }
    }
}
