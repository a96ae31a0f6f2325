//! Reports reads that wait because queries do not see a commit which consumers may have seen.

use crate::{
    cdc::machine::{
        events::output::Notice,
        now::Now,
        state::{capture::Capture, commits::LONG_WAIT},
    },
    quoting::identifier,
};
use levada_connector_api::{Diagnostic, Remedy};
use std::time::Duration;

const PENDING_COMMITS: &str = "new and changed tables are not read, because open transactions may be commits that wait for a \
    synchronous standby. Start that standby if it is offline. Otherwise end the transactions that began before this task";

/// The present wait, if any.
#[derive(Debug, Default)]
pub(super) struct CommitWait {
    since: Option<Duration>,
    has_warned: bool,
    /// When a mirror's read was last deferred, while its health reports that.
    reported_at: Option<Duration>,
}

impl CommitWait {
    /// Notes that the `read` was deferred.
    pub(crate) fn deferred(&mut self, capture: &mut Capture, read: &str, now: Now) {
        if now.elapsed <= *self.since.get_or_insert(now.elapsed) + LONG_WAIT {
            return;
        }
        if capture.config.preset.is_mirror() && self.reported_at.replace(now.elapsed).is_none() {
            let grant = format!("GRANT pg_read_all_stats TO {};", identifier(&capture.config.connection.user));
            let remedy = Remedy::sql("or let it see their state, as administrator", grant);
            capture
                .output
                .notices
                .push(Notice::Problems("delay", vec![Diagnostic::degraded(PENDING_COMMITS).with_remedy(remedy)]));
        }
        if !std::mem::replace(&mut self.has_warned, true) {
            capture.output.warn(format!(
                "the {read} waits for transactions that are in the log but that other sessions do not see, or that began \
                 before this task did (pg_stat_activity has them): is a synchronous standby offline?"
            ));
        }
    }

    /// Whether the last attempt was deferred.
    pub(super) fn is_waiting(&self) -> bool {
        self.since.is_some()
    }

    /// Withdraws the report of a read that is no longer attempted, because it was cancelled or its table dropped.
    pub(super) fn expire(&mut self, capture: &mut Capture, now: Now) {
        if self.reported_at.is_some_and(|at| now.elapsed > at + LONG_WAIT) {
            self.end(capture);
        }
    }

    pub(crate) fn end(&mut self, capture: &mut Capture) {
        self.since = None;
        if self.reported_at.take().is_some() {
            capture.output.notices.push(Notice::Problems("delay", Vec::new()));
        }
    }
}
