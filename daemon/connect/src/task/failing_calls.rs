//! Calls that a task retries for as long as they fail.

use levada_env::Instant;
use levada_telemetry::secrets;
use parking_lot::Mutex;
use std::time::Duration;

/// A call that has failed since its last success and is tried again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailingCall {
    /// The call's name, such as `put` or `offset commit`.
    pub call: &'static str,
    /// Time since its first failure.
    pub since: Duration,
    /// How often it failed.
    pub tries: u64,
    /// The last error.
    pub error: String,
}

/// A failing call counts as recovered once it has returned no records and no error for this long. A shorter time would
/// be misleading: a connector that starts over after each failure returns no records for a second or two before it
/// fails again.
const RECOVERED: Duration = Duration::from_secs(10);

struct Entry {
    call: &'static str,
    since: Instant,
    /// Since when the call has returned neither records nor an error.
    idle_since: Option<Instant>,
    tries: u64,
    error: String,
}

/// The failing calls of one task. There are only a few, so a linear search suffices.
#[derive(Default)]
pub(super) struct FailingCalls(Mutex<Vec<Entry>>);

impl FailingCalls {
    /// `call` failed and will be tried again.
    pub(super) fn failed(&self, call: &'static str, error: &str) {
        let error = secrets::masked(error).into_owned();
        let mut entries = self.0.lock();
        match entries.iter_mut().find(|entry| entry.call == call) {
            Some(entry) => (entry.tries, entry.error, entry.idle_since) = (entry.tries + 1, error, None),
            None => entries.push(Entry { call, since: Instant::now(), idle_since: None, tries: 1, error }),
        }
    }

    /// Notes that `call` succeeded.
    pub(super) fn succeeded(&self, call: &'static str) {
        let mut entries = self.0.lock();
        if !entries.is_empty() {
            entries.retain(|entry| entry.call != call);
        }
    }

    /// Notes that `call` neither failed nor did any work. The call counts as recovered if it stays that way for a
    /// while. Returns true if it has recovered or never failed.
    pub(super) fn idle(&self, call: &'static str) -> bool {
        let mut entries = self.0.lock();
        let Some(at) = entries.iter().position(|entry| entry.call == call) else { return true };
        let recovered = entries[at].idle_since.get_or_insert_with(Instant::now).elapsed() > RECOVERED;
        if recovered {
            entries.remove(at);
        }
        recovered
    }

    /// The calls that are failing now.
    pub(super) fn list(&self) -> Vec<FailingCall> {
        let call = |entry: &Entry| FailingCall {
            call: entry.call,
            since: entry.since.elapsed(),
            tries: entry.tries,
            error: entry.error.clone(),
        };
        self.0.lock().iter().map(call).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_listed_as_failing_until_it_succeeds() {
        let calls = FailingCalls::default();
        calls.failed("put", "a");
        calls.failed("pre_commit", "b");
        calls.failed("put", "c");
        let listed = |calls: &FailingCalls| {
            calls.list().into_iter().map(|one| (one.call, one.tries, one.error)).collect::<Vec<_>>()
        };
        assert_eq!(listed(&calls), [("put", 2, "c".to_owned()), ("pre_commit", 1, "b".to_owned())]);
        calls.succeeded("put");
        assert_eq!(listed(&calls), [("pre_commit", 1, "b".to_owned())]);
    }

    #[test]
    fn a_call_that_does_nothing_between_two_failures_has_not_recovered() {
        let calls = FailingCalls::default();
        calls.failed("poll", "a");
        let first = calls.0.lock()[0].since;
        assert!(!calls.idle("poll"));
        calls.failed("poll", "b");
        assert!(!calls.idle("poll"));
        assert_eq!((calls.list()[0].tries, calls.0.lock()[0].since), (2, first));
        calls.0.lock()[0].idle_since = Some(Instant::now() - 2 * RECOVERED);
        assert!(calls.idle("poll") && calls.idle("poll"));
        assert_eq!(calls.list(), []);
    }
}
