//! Requests a blocking snapshot of each table that joins the publication, one at a time (`snapshot.new.tables=reload`).
//!
//! A table first waits for the transactions that were writing to it, whose changes the stream may lack. It then waits until the
//! stream has caught up, so that no event from an earlier membership or an earlier table of that name follows its rows.

use super::{
    capture::Capture,
    command::{Command, Query},
    members::Member,
    now::Now,
    output::Notice,
};
use crate::{
    error::{Error, Result},
    signal::TableRequest,
};
use levada_connector_api::{Diagnostic, DiagnosticKind, ErrorKind};
use std::{collections::BTreeMap, time::Duration};

/// The interval between checks for new members, and between requests for the server's position.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const POSITION_INTERVAL: Duration = Duration::from_millis(50);
/// How long a read may be deferred before it is reported.
const REPORT_AFTER: Duration = Duration::from_secs(15);
/// The longest pause after a read that the server has rejected. These pauses double, because each attempt may send records.
const MAX_PAUSE: Duration = Duration::from_secs(300);

/// A read that has not succeeded yet.
#[derive(Debug)]
struct Deferred {
    since: Duration,
    retry_at: Duration,
    problem: Option<Diagnostic>,
}

/// The state that lasts as long as one stream.
#[derive(Debug, Default)]
pub(super) struct Joins {
    /// The position up to which everything was streamed.
    pub reached: u64,
    /// When the next step is due.
    pub due_at: Duration,
    /// The member whose turn it is.
    current: Option<Member>,
    /// The position for which it waits.
    until: Option<u64>,
    /// By token.
    deferred: BTreeMap<u32, Deferred>,
}

impl Joins {
    /// Takes the step that is due between two transactions.
    pub(super) fn work(&mut self, capture: &mut Capture, now: Now) -> Option<Command> {
        if self.due_at > now.elapsed {
            return None;
        }
        self.due_at = now.elapsed + CHECK_INTERVAL;
        if capture.ledger.tables.has_named_whole() {
            return None;
        }
        let Some((member, until)) = self.current.as_ref().zip(self.until) else { return Some(Command::ListMembers) };
        if self.reached < until {
            self.due_at = now.elapsed + POSITION_INTERVAL;
            return Some(Command::RequestPosition);
        }
        self.until = None;
        capture.ledger.members.begin_read(member, capture.config.preset.replaces_targets);
        capture.ledger.tables.request_whole(vec![TableRequest { table: member.name.clone(), filter: None }]);
        None
    }

    /// Takes the publication's members, and chooses the next one to read.
    pub(super) fn listed(&mut self, capture: &mut Capture, present: &[Member], now: Now) -> Option<Command> {
        let absent = capture.ledger.members.take_absent(present);
        if !absent.is_empty() {
            for name in absent {
                capture.ledger.note_unread(name);
            }
            return Some(Command::Checkpoint);
        }
        let (config, included) = (&capture.config.snapshot, capture.config.snapshot.includes());
        let is_wanted = |name: &str| config.signal_table.as_deref() != Some(name) && included(name);
        let unread = capture.ledger.members.unread(present, is_wanted);
        self.deferred.retain(|token, _| unread.iter().any(|member| member.token == *token));
        let problems = self.deferred.values().filter_map(|deferred| deferred.problem.clone());
        capture.output.notices.push(Notice::Problems("joined tables", problems.collect()));
        let retry_at = |member: &&Member| self.deferred.get(&member.token).map_or(Duration::ZERO, |one| one.retry_at);
        let next = unread.into_iter().min_by_key(retry_at).filter(|member| retry_at(member) <= now.elapsed);
        self.current = next.cloned();
        next.map(|member| Command::Query(Query::AwaitWriters(member.oid)))
    }

    /// Takes the end of the WAL after the table's writers, or `None` while they are open.
    pub(super) fn writers_checked(&mut self, until: Option<u64>, now: Now) {
        self.until = until;
        match until {
            Some(_) => self.due_at = now.elapsed,
            None => self.defer("it waits for its open write transactions; pg_locks lists them", false, now),
        }
    }

    /// Takes the result of a member's snapshot, and returns it for the stream. A member that cannot be read stops no other table.
    pub(super) fn read(&mut self, capture: &mut Capture, read: Result<()>, now: Now) -> Result<()> {
        self.due_at = now.elapsed;
        capture.ledger.members.end_read(read.is_ok());
        match read {
            Err(error @ (Error::Server { .. } | Error::Setup(_))) => {
                capture.ledger.covered = None;
                if let Some(member) = &self.current {
                    capture.ledger.note_unread(member.name.clone());
                }
                self.defer(&error.to_string(), error.kind() != ErrorKind::Retriable, now);
                // The tables of a signal share the outcome.
                if capture.ledger.tables.whole_count() > 1 { Err(error) } else { Ok(()) }
            }
            other => other,
        }
    }

    fn defer(&mut self, cause: &str, is_rejected: bool, now: Now) {
        let Some(Member { name, token, .. }) = self.current.take() else { return };
        let since = self.deferred.get(&token).map_or(now.elapsed, |deferred| deferred.since);
        let waited = now.elapsed.saturating_sub(since);
        let pause = if is_rejected { waited.clamp(CHECK_INTERVAL, MAX_PAUSE) } else { CHECK_INTERVAL };
        let problem = (is_rejected || waited > REPORT_AFTER).then(|| {
            let message = format!("the existing rows of table {name} are not read yet: {cause}");
            Diagnostic::degraded(message).with_kind(DiagnosticKind::TABLE_NOT_CAPTURED).with_table(name)
        });
        self.deferred.insert(token, Deferred { since, retry_at: now.elapsed + pause, problem });
    }
}
