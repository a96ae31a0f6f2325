//! Lists the publication's members for `snapshot.new.tables=reload`. Unless the source has [`super::loads`], it
//! requests a blocking snapshot of each table that joins, one at a time.
//!
//! A table first waits for the transactions that were writing to it, whose changes the stream may lack. It then waits until the
//! stream has caught up, so that no event from an earlier membership or an earlier table of that name follows its rows.

use super::{Scheduler, loads::Loads, read_failures::classify};
use crate::{
    cdc::machine::{
        command::{Command, Query},
        now::Now,
        state::{
            capture::Capture,
            members::{Member, is_read_when_joining},
        },
    },
    error::{Error, Result},
    signal::TableRequest,
};
use levada_table_sync::source::scheduler::{Failure, Purpose};
use std::{collections::BTreeMap, time::Duration};

/// The interval between checks for new members, and between requests for the server's position.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const POSITION_INTERVAL: Duration = Duration::from_millis(50);
/// How long a requested table may take to become a member. The monitor publishes a new table in one check and lists it
/// in the next, and its checks are up to 10 s apart.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The state that lasts as long as one stream.
#[derive(Debug, Default)]
pub(crate) struct Joins {
    /// The position up to which everything was streamed.
    pub reached: u64,
    /// When the next step is due.
    pub due_at: Duration,
    /// The member whose turn it is.
    current: Option<Member>,
    /// The position for which it waits.
    until: Option<u64>,
    /// The deadlines of the requested tables that are not members yet.
    join_deadlines: BTreeMap<String, Duration>,
}

impl Joins {
    /// Takes the step that is due between two transactions.
    pub(crate) fn work(&mut self, capture: &mut Capture, loads: &Loads, now: Now) -> Option<Command> {
        if self.due_at > now.elapsed {
            return None;
        }
        self.due_at = now.elapsed + loads.paced(CHECK_INTERVAL);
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
    pub(crate) fn listed(
        &mut self,
        capture: &mut Capture,
        scheduler: &mut Scheduler,
        present: &[Member],
        now: Now,
    ) -> Option<Command> {
        if self.expire_requests(capture, present, now) {
            return Some(Command::Checkpoint);
        }
        if capture.load_limits.is_some() {
            return None;
        }

        let unread = capture.ledger.members.unread(present, is_read_when_joining(&capture.config.snapshot));
        scheduler.retain(|failed| !failed.is_required() || unread.iter().any(|member| purpose(member) == failed));

        let retry_at = |member: &&Member| scheduler.due_at(purpose(member));
        let next = unread.into_iter().min_by_key(retry_at).filter(|member| retry_at(member) <= now.elapsed);
        self.current = next.cloned();
        next.map(|member| Command::Query(Query::AwaitWriters(member.oid)))
    }

    /// Withdraws the requests for tables that have not become members in time. Returns whether there were any.
    fn expire_requests(&mut self, capture: &mut Capture, present: &[Member], now: Now) -> bool {
        let deadlines = std::mem::take(&mut self.join_deadlines);
        let mut has_expired = false;

        for name in capture.ledger.members.absent(present) {
            let deadline = deadlines.get(&name).copied().unwrap_or(now.elapsed + JOIN_TIMEOUT);
            if now.elapsed < deadline {
                self.join_deadlines.insert(name, deadline);
            } else {
                capture.output.warn(format!("table {name} is not read, because it is not in the publication"));
                capture.ledger.members.withdraw(&name);
                capture.ledger.note_unread(name);
                has_expired = true;
            }
        }
        has_expired
    }

    /// Takes the end of the WAL after the table's writers, or `None` while they are open.
    pub(crate) fn writers_checked(&mut self, scheduler: &mut Scheduler, until: Option<u64>, now: Now) {
        self.until = until;
        match until {
            Some(_) => self.due_at = now.elapsed,
            None => {
                let cause = "it waits for its open write transactions; pg_locks lists them. A standby waits for all \
                             write transactions that were open on its primary";
                self.defer(scheduler, &Failure::Busy(cause.to_owned()), now);
            }
        }
    }

    /// Takes the result of a member's snapshot, and returns it for the stream. A member that cannot be read stops no other table.
    pub(crate) fn read(
        &mut self,
        capture: &mut Capture,
        scheduler: &mut Scheduler,
        read: Result<()>,
        now: Now,
    ) -> Result<()> {
        self.due_at = now.elapsed;
        capture.ledger.members.end_read(read.is_ok());

        // The snapshot skips a table that no longer has the requested name.
        let is_skipped = |member: &&Member| capture.ledger.tables.whole_finished().all(|table| table != member.name);
        let skipped = self.current.as_ref().filter(is_skipped).map(|member| member.oid);
        capture.ledger.misread.extend(skipped);

        match read {
            Err(error @ (Error::Server { .. } | Error::Setup(_) | Error::Denied(_))) => {
                capture.ledger.covered = None;
                let failure = classify(&error).unwrap_or_else(|| Failure::Rejected(error.to_string()));
                if let Some(member) = &self.current {
                    capture.ledger.note_failed(member.name.clone(), failure.cause());
                }
                self.defer(scheduler, &failure, now);
                // The tables of a signal share the outcome.
                if capture.ledger.tables.whole_count() > 1 { Err(error) } else { Ok(()) }
            }
            other => other,
        }
    }

    fn defer(&mut self, scheduler: &mut Scheduler, failure: &Failure, now: Now) {
        if let Some(member) = self.current.take() {
            scheduler.failed(purpose(&member), &member.name, failure, now.elapsed);
        }
    }
}

fn purpose(member: &Member) -> Purpose {
    Purpose::Load(member.oid.into())
}
