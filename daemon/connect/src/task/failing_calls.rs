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

impl FailingCall {
    /// Whether the call goes to the connector's own database, store or server. A sink's `poll` goes to the log.
    pub fn is_to_endpoint(&self, is_sink: bool) -> bool {
        if is_sink { ["put", "pre_commit", TARGET_CHECK].contains(&self.call) } else { self.call == "poll" }
    }
}

/// The name of the call with which an idle sink checks its target.
pub(crate) const TARGET_CHECK: &str = "the check of the target";

/// A failing call counts as recovered once it has returned no records and no error for this long. A shorter time would
/// be misleading: a connector that starts over after each failure returns no records for a second or two before it
/// fails again.
const RECOVERED: Duration = Duration::from_secs(10);

/// What a connector's own evidence says about a call that has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Connection {
    Lost,
    /// It has reached its server again, and the call has not failed since.
    Restored,
    /// The call has failed again although it had reached its server, so a connection proves nothing.
    Relapsed,
}

struct Entry {
    call: &'static str,
    since: Instant,
    /// Since when the call has returned neither records nor an error.
    idle_since: Option<Instant>,
    tries: u64,
    error: String,
    connection: Connection,
}

/// The failing calls of one task. There are only a few, so a linear search suffices.
#[derive(Default)]
pub(super) struct FailingCalls(Mutex<Vec<Entry>>);

impl FailingCalls {
    /// `call` failed and will be tried again.
    pub(super) fn failed(&self, call: &'static str, error: &str) {
        let error = secrets::masked(error).into_owned();
        let mut entries = self.0.lock();
        let Some(entry) = entries.iter_mut().find(|entry| entry.call == call) else {
            let connection = Connection::Lost;
            return entries.push(Entry { call, since: Instant::now(), idle_since: None, tries: 1, error, connection });
        };

        entry.tries += 1;
        entry.error = error;
        entry.idle_since = None;
        if entry.connection == Connection::Restored {
            entry.connection = Connection::Relapsed;
        }
    }

    /// Notes that the connector has reached its server since `call` failed. An idle server gives no other sign of that.
    pub(super) fn reconnected(&self, call: &'static str) {
        let mut entries = self.0.lock();
        for entry in entries.iter_mut().filter(|entry| entry.call == call && entry.connection == Connection::Lost) {
            entry.connection = Connection::Restored;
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
        self.0.lock().iter().filter(|entry| entry.connection != Connection::Restored).map(call).collect()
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

    #[test]
    fn a_new_connection_ends_a_failure_unless_the_call_keeps_failing_with_one() {
        let calls = FailingCalls::default();
        calls.failed("poll", "the database system is starting up");
        calls.reconnected("poll");
        assert_eq!(calls.list(), []);

        calls.failed("poll", "the slot is active");
        calls.reconnected("poll");
        assert_eq!(calls.list()[0].tries, 2);
    }
}
