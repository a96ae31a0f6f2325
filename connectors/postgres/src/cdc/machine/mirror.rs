//! The periodic jobs of a mirror, between two transactions of the stream: it reads the tables whose copies wait for that, and
//! scans the catalog. A scan is held until the stream has reached its position (ADR 17).

use super::{
    backfill::Backfill,
    capture::Capture,
    chunk::ChunkOutcome,
    command::{Command, MirrorQuery, MirrorScan, Query},
    mirror_read::ReadOutcome,
    mirror_routes::Routes,
    now::Now,
    output::Notice,
};
use crate::{
    catalog::{REVISION_LIFETIME, Revision, TableIdentity},
    error::{Error, Result},
    event::Moment,
    table::RowSource,
};
use levada_connector_api::{Diagnostic, DiagnosticKind, ErrorKind};
use levada_connector_cdc::mirror::{Observation, Phase};
use std::{collections::BTreeMap, time::Duration};

/// The interval between requests for the server's position, and between attempts while a commit is pending.
const RETRY: Duration = Duration::from_millis(50);
/// The pauses after a read that could not begin yet, and after one that the server rejected.
const DEFERRED_RETRY: Duration = Duration::from_millis(500);
const REJECTED_RETRY: Duration = Duration::from_secs(5);
/// The longest pause after a read that met a bad row. These pauses double, because each attempt may fill the topic.
const MAX_BAD_ROW_RETRY: Duration = Duration::from_secs(3600);
/// How long a read may be deferred before it is reported.
const REPORT_AFTER: Duration = Duration::from_secs(15);
/// The pause after a scan is at least this many times its duration, and at most [`MAX_PAUSE`].
const PAUSE_FACTOR: u32 = 20;
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// The maximum number of tables that are named in the connector's health.
const MAX_PROBLEMS: usize = 20;

/// A read that has not succeeded yet.
#[derive(Debug)]
struct Deferred {
    since: Duration,
    /// Zero if a signal has asked for the next attempt.
    retry_at: Duration,
    /// The report, once it is one, and whether a row is the cause.
    problem: Option<(Diagnostic, bool)>,
}

/// A scan that has changed no copy. Another one has no effect either, until the catalog or a copy changes.
#[derive(Debug)]
struct Settled {
    revision: Revision,
    change_count: u64,
    expires_at: Duration,
}

/// The state of a mirror that lasts as long as one stream.
#[derive(Debug, Default)]
pub(super) struct Mirror {
    /// The announced tables.
    pub routes: Routes,
    /// The position up to which everything was streamed.
    pub reached: u64,
    held: Option<MirrorScan>,
    settled: Option<Settled>,
    /// The copies' change count when the last scan began.
    scan_change_count: u64,
    /// When the last scan began, and when the next one is due.
    scan_began: Duration,
    scan_at: Duration,
    /// When the next job is due.
    due_at: Duration,
    deferred: BTreeMap<u32, Deferred>,
    /// Whether a scan has checked the row schemas of all tables, which the configuration may have changed.
    has_checked_all: bool,
}

impl Mirror {
    /// When the next job is due.
    pub(super) fn deadline(&self) -> Duration {
        self.due_at
    }

    /// Makes the jobs due, because a copy has changed.
    pub(super) fn wake(&mut self) {
        self.due_at = Duration::ZERO;
    }

    /// Attempts the deferred reads at once, because a signal has asked for tables.
    pub(super) fn retry_reads(&mut self, capture: &mut Capture) {
        self.deferred.values_mut().for_each(|deferred| deferred.retry_at = Duration::ZERO);
        capture.ledger.stuck.clear();
        self.wake();
    }

    /// Does the job that is due at the stream's `moment`.
    pub(super) fn work(
        &mut self,
        capture: &mut Capture,
        backfill: &mut Backfill,
        moment: Moment,
        now: Now,
    ) -> Option<Command> {
        if self.due_at > now.elapsed {
            return None;
        }
        backfill.expire_report(capture, now);
        if let Some(scan) = self.held.take_if(|scan| scan.until <= self.reached) {
            return self.observe(capture, scan, now);
        }
        self.due_at = now.elapsed + RETRY;
        let is_due = |oid: &u32| self.deferred.get(oid).is_none_or(|deferred| deferred.retry_at <= now.elapsed);
        let readable = capture.planner.copies.pending().filter(|copy| copy.phase != Phase::Awaiting);
        if let Some(oid) = readable.map(|copy| copy.table_id as u32).find(is_due) {
            return Some(backfill.try_mirror_read(oid, moment));
        }
        if self.held.is_some() {
            return Some(Command::RequestPosition);
        }
        if self.scan_at <= now.elapsed {
            (self.scan_began, self.scan_change_count) = (now.elapsed, capture.planner.copies.change_count());
            let is_valid =
                |settled: &&Settled| settled.change_count == self.scan_change_count && now.elapsed < settled.expires_at;
            let revision = self.settled.as_ref().filter(is_valid).map(|settled| settled.revision.clone());
            return Some(Command::Query(Query::Mirror(MirrorQuery::Scan(revision))));
        }
        self.due_at =
            self.deferred.values().map(|deferred| deferred.retry_at).fold(self.scan_at, Duration::min).max(self.due_at);
        None
    }

    /// Holds a scan until the stream has reached it.
    pub(super) fn scanned(&mut self, capture: &Capture, scan: MirrorScan, now: Now) {
        let interval =
            capture.config.streaming.status_interval.clamp(Duration::from_millis(100), Duration::from_secs(10));
        let pause = (now.elapsed.saturating_sub(self.scan_began) * PAUSE_FACTOR).clamp(interval, MAX_PAUSE);
        (self.held, self.scan_at) = (Some(scan), now.elapsed + pause);
        self.wake();
    }

    fn observe(&mut self, capture: &mut Capture, scan: MirrorScan, now: Now) -> Option<Command> {
        if let Some(observation) = &scan.observation {
            self.follow(capture, observation, now.wall.millis());
            let change_count = capture.planner.copies.change_count();
            self.settled = (change_count == self.scan_change_count && observation.outdated.is_empty()).then(|| {
                Settled { revision: scan.revision, change_count, expires_at: now.elapsed + REVISION_LIFETIME }
            });
        }
        let Capture { planner, ledger, .. } = &mut *capture;
        self.deferred
            .retain(|oid, _| planner.copies.fed_by((*oid).into()).is_some_and(|copy| copy.phase != Phase::Following));
        let has_news = planner.copies.has_unstored() || ledger.scanned != scan.from;
        ledger.scanned = scan.from;
        self.report(capture);
        has_news.then_some(Command::Checkpoint)
    }

    /// Updates the copies, and announces those that have changed.
    fn follow(&mut self, capture: &mut Capture, observation: &Observation, now_ms: i64) {
        let Capture { planner, output, .. } = capture;
        let filters = planner.filters().clone();
        let is_selected = |name: &str| name.split_once('.').is_some_and(|(schema, name)| filters.table(schema, name));
        planner.copies.observe(observation, is_selected, now_ms);
        let is_checked = std::mem::replace(&mut self.has_checked_all, true);
        let copies = &planner.copies;
        let changed =
            copies.fed().filter(|copy| copy.phase == Phase::Following && (!is_checked || copies.is_unstored(copy)));
        for oid in changed.map(|copy| copy.table_id as u32).collect::<Vec<_>>() {
            if let Some((table, true)) = planner.mirrored(oid, RowSource::Query, now_ms) {
                output.emitter.announce(&table, None, &mut output.batch);
            }
        }
    }

    /// Takes the present catalog entry of an announced table.
    pub(super) fn identified(&mut self, capture: &mut Capture, oid: u32, present: Option<TableIdentity>, now: Now) {
        let present = present.map(|table| capture.planner.see(table).0);
        if self.routes.number(capture, oid, present.as_ref(), now.wall.millis()) {
            if let Some(observation) = self.held.as_mut().and_then(|scan| scan.observation.as_mut()) {
                observation.outdated.insert(oid.into());
            }
            self.wake();
        }
    }

    /// Takes the result of a read. A table that cannot be read never stops the others.
    pub(super) fn read(
        &mut self,
        capture: &mut Capture,
        oid: u32,
        outcome: Result<ReadOutcome>,
        now: Now,
    ) -> Result<Command> {
        self.routes.forget(oid);
        self.wake();
        let name = capture.planner.copies.fed_by(oid.into()).map(|copy| copy.qualified()).unwrap_or_default();
        let since = self.deferred.get(&oid).map_or(now.elapsed, |deferred| deferred.since);
        let (mut pause, is_bad_row) = (REJECTED_RETRY, matches!(outcome, Err(Error::Data(_))));
        let (cause, is_rejected) = match outcome {
            Ok(ReadOutcome::Complete | ReadOutcome::Retyped) => {
                // The held scan is older than the read.
                if self.held.take().is_some() {
                    self.scan_at = now.elapsed;
                }
                self.deferred.remove(&oid);
                self.report(capture);
                return Ok(Command::Checkpoint);
            }
            Ok(ReadOutcome::NotReady) => {
                (format!("table {name} is not read until it has a usable replica identity"), false)
            }
            Ok(ReadOutcome::Written) => {
                (format!("table {name} is not read until its open write transactions end; pg_locks lists them"), false)
            }
            Err(Error::Data(cause)) => {
                pause = now.elapsed.saturating_sub(since).clamp(REJECTED_RETRY, MAX_BAD_ROW_RETRY);
                (format!("table {name} is stopped: {cause}"), true)
            }
            Err(error @ Error::Server { .. }) => {
                let is_rejected = error.kind() != ErrorKind::Retriable;
                let fix = match error.code() {
                    Some("42501") => "; give the connector's role SELECT on it, and BYPASSRLS if it has row security",
                    _ => "",
                };
                (format!("{error}{fix}"), is_rejected)
            }
            Err(error) => return Err(error),
        };
        let problem = (is_rejected || now.elapsed > since + REPORT_AFTER).then(|| {
            let kind = if is_rejected { DiagnosticKind::TABLE_STOPPED } else { DiagnosticKind::TABLE_NOT_CAPTURED };
            (Diagnostic::degraded(cause).with_kind(kind).with_table(&name), is_bad_row)
        });
        if problem.is_some() {
            capture.ledger.note_unread(name);
        }
        let retry_at = now.elapsed + if problem.is_some() { pause } else { DEFERRED_RETRY };
        self.deferred.insert(oid, Deferred { since, retry_at, problem });
        self.report(capture);
        Ok(Command::Checkpoint)
    }

    fn report(&self, capture: &mut Capture) {
        let stuck = self.deferred.iter().filter(|(_, read)| read.problem.is_some() && !read.retry_at.is_zero());
        capture.ledger.stuck = stuck.map(|(oid, _)| *oid).collect();
        let mut unread: Vec<_> = self.deferred.values().filter_map(|read| read.problem.clone()).collect();
        unread.sort_by(|(one, _), (other, _)| one.table.cmp(&other.table));
        unread.truncate(MAX_PROBLEMS);
        let held =
            capture.planner.copies.held().take(MAX_PROBLEMS).map(|(name, cause)| (name.to_owned(), cause.to_owned()));
        capture.output.notices.push(Notice::Mirror { unread, held: held.collect() });
    }

    /// Checks the chunk of an incremental snapshot or a repair against its copy.
    pub(super) fn check_chunk(
        &mut self,
        capture: &mut Capture,
        outcome: ChunkOutcome,
        is_repair: bool,
    ) -> ChunkOutcome {
        let ChunkOutcome::Rows(rows) = &outcome else {
            // A table that has lost its key is reloaded.
            return if matches!(outcome, ChunkOutcome::Unordered) { ChunkOutcome::Empty } else { outcome };
        };
        let misfit = rows.lines.iter().filter(|_| !is_repair).find_map(|line| rows.table.decode_line(line).err());
        if let Some((error, own)) = misfit.zip(rows.table.mirrored.as_ref()) {
            if !capture.planner.make_textual(&rows.table, &error) && capture.output.rejects_bad_rows() {
                capture.planner.copies.doubt(own.oid.into());
            }
            self.wake();
        }
        let copy = rows.table.mirrored.as_ref().and_then(|own| capture.planner.copies.fed_by(own.oid.into()));
        match copy {
            _ if capture.planner.fits_its_copy(&rows.table) => outcome,
            Some(copy) if copy.phase == Phase::Following => ChunkOutcome::Outdated,
            // A read of the whole table is due.
            _ => ChunkOutcome::Empty,
        }
    }
}
