//! Chooses the repair of a table's change logs, or the reason why a user has to decide (ADR 26).
//!
//! A table with a key is compared, as a mirror's copy is, and stays readable. A truncation is the fallback. Whatever is
//! sent reaches every consumer of the topic, so all have to allow it (invariant 15).
//!
//! A log is truncated only where no comparison corrects it, and never after a gap in the stream or for an archive.

use crate::{
    assessment::{TableFacts, is_overdue},
    change_log::{ChangeLog, ManualReason, spares_archive},
    schedule::{Cause, Check, MAX_FAILED_REPAIRS, Step},
};
use levada_table_sync::{
    FailedAttempt, Revision,
    change::{Certainty, Change, LogRepair},
    history::MAX_CHANGES,
};

/// What the worker does for the logs of one table.
pub(crate) struct LogPlan {
    pub repair: LogRepair,
    pub steps: Vec<Step>,
    /// Why the attempts so far have failed. They are repeated nevertheless.
    pub failures: Vec<String>,
}

impl LogPlan {
    pub(crate) fn of(facts: &TableFacts) -> Result<Self, ManualReason> {
        let outdated = facts.logs.iter().filter(|log| facts.needs_rows(log));
        let outdated: Vec<_> = outdated.map(|log| OutdatedLog { facts, log }).collect();
        check_consent(facts, &outdated)?;

        let failed_read = failed_read(facts);
        let mut repair = outdated.iter().map(OutdatedLog::repair).max().unwrap_or(LogRepair::Reload);
        if failed_read.is_some() {
            // That read may have begun with a truncation, and sent only a part of the rows.
            repair = repair.max(LogRepair::Compare);
        }

        let truncation = outdated.iter().find_map(|log| log.why_truncated(repair));
        let missing = || outdated.iter().flat_map(OutdatedLog::missing);
        if facts.record.has_archive && (truncation.is_some() || !missing().all(spares_archive)) {
            return Err(ManualReason::Archive);
        }
        if let Some(reason) = outdated.iter().find_map(OutdatedLog::exceeded_limit) {
            return Err(reason);
        }
        if let Some(reason) = truncation {
            if outdated.iter().any(OutdatedLog::is_doubted) {
                return Err(ManualReason::Incomparable(reason));
            }
            repair = LogRepair::Reload;
        } else if outdated.iter().any(|outdated| outdated.log.is_writing && outdated.is_new()) {
            // A comparison would find nearly every row missing. If one is due, it follows.
            repair = LogRepair::Overwrite;
        }

        let mut failures = Vec::from_iter(failed_read.map(|failure| failure.reason.clone()));
        let mut writing = outdated.iter().filter(|outdated| outdated.log.is_writing);
        let step =
            |check| Step { table: facts.record.table.clone(), cause: Cause::Log(repair), check, is_alone: false };
        let steps = if repair == LogRepair::Compare {
            failures.extend(outdated.iter().filter_map(OutdatedLog::overdue_comparison));
            writing.map(|log| step(Some(log.check()))).collect()
        } else {
            Vec::from_iter(writing.next().map(|_| step(None)))
        };
        Ok(Self { repair, steps, failures })
    }
}

/// Fails unless the consumers allow a repair, and the source has marked its cause as safe to repair.
fn check_consent(facts: &TableFacts, outdated: &[OutdatedLog<'_>]) -> Result<(), ManualReason> {
    if let Some(reason) = facts.logs.iter().find_map(|log| log.manual_reason.clone()) {
        return Err(reason);
    }
    if facts.has_inherited_rows() {
        return Err(ManualReason::InheritedRows);
    }

    if !facts.doubted_sinks().is_empty() {
        return Err(ManualReason::SuspectedRestore);
    }

    // An unconfirmed suspicion causes no repair, but does not prevent one either.
    let missing = || outdated.iter().flat_map(OutdatedLog::missing);
    let has_cause = facts.logs.iter().any(|log| log.has_gap) || missing().any(|change| change.log_repair.is_some());
    let is_held = missing().any(|change| change.log_repair.is_none() && !change.is_suspicion());
    if is_held || !has_cause { Err(ManualReason::Unconfirmed) } else { Ok(()) }
}

/// The failure of the last attempt to send the rows for the open changes.
fn failed_read(facts: &TableFacts) -> Option<&FailedAttempt> {
    FailedAttempt::since(facts.own.failed.as_ref(), facts.unsent().map(|change| change.revision).max()?)
}

/// A log that may lack some of the table's current rows.
struct OutdatedLog<'a> {
    facts: &'a TableFacts,
    log: &'a ChangeLog,
}

impl<'a> OutdatedLog<'a> {
    fn missing(&self) -> impl Iterator<Item = &'a Change> + use<'a> {
        self.facts.missing_from(self.log)
    }

    /// The revision up to which it needs nothing.
    fn closed(&self) -> Revision {
        let own = &self.facts.own;
        self.facts.corrected_in(self.log).max(own.sent).max(own.settled).max(own.dismissed)
    }

    /// Whether it may have rows that its table has lost in a gap.
    fn is_doubted(&self) -> bool {
        self.facts.is_doubted_since(self.closed())
    }

    /// `attempt`, if it has covered all missing changes.
    fn current(&self, attempt: Option<&'a FailedAttempt>) -> Option<&'a FailedAttempt> {
        FailedAttempt::since(attempt, self.missing().map(|change| change.revision).max()?)
    }

    /// A full history drops its oldest changes, and one of those may be open too.
    fn may_lack_changes(&self) -> bool {
        let changes = &self.facts.record.changes;
        let closed = self.closed();

        changes.len() >= MAX_CHANGES
            && !changes.iter().any(|change| change.certainty == Certainty::Likely && change.revision <= closed)
    }

    /// Whether it has a gap that the rows alone close. They are read in chunks, which may have failed.
    fn is_new(&self) -> bool {
        let facts = self.facts;
        if !self.log.has_gap || !self.log.was_empty || !facts.record.has_key {
            return false;
        }

        let has_failed = FailedAttempt::since(facts.own.failed.as_ref(), facts.overwritten_revision()).is_some();
        !has_failed && !self.is_doubted()
    }

    /// Whether it has a gap that only a truncation closes.
    fn has_skipped(&self) -> bool {
        self.log.has_gap && !self.is_new()
    }

    /// The mildest repair that would correct it.
    fn repair(&self) -> LogRepair {
        if self.is_new() && self.missing().next().is_none() {
            return LogRepair::Overwrite;
        }
        if self.has_skipped() || self.may_lack_changes() {
            return LogRepair::Reload;
        }

        let closed = self.closed();
        let changes = self.facts.unsent().filter(|change| change.revision > closed);
        changes.map(|change| change.log_repair.unwrap_or(LogRepair::Reload)).max().unwrap_or(LogRepair::Reload)
    }

    /// Why only a truncation corrects it, if the table's logs are to get this `repair`.
    fn why_truncated(&self, repair: LogRepair) -> Option<String> {
        let ChangeLog { name, review, .. } = self.log;

        if let Some(application) = &self.log.application
            && (self.log.has_gap || repair == LogRepair::Compare)
        {
            return Some(format!("application {application} keeps its rows"));
        }
        if self.has_skipped() {
            return Some(format!("sink {name} has skipped records"));
        }
        if self.repair() == LogRepair::Reload {
            return Some("it has no key, or its key, a mask or a type has changed".to_owned());
        }
        if repair != LogRepair::Compare {
            return None;
        }
        if !self.log.compares {
            return Some(format!("sink {name} has verify.table.changes=false"));
        }

        // A later change makes no target readable. One repair may have been interrupted.
        let unreadable = review.undecided.as_ref().filter(|last| last.is_final && last.revision > self.closed());
        let unrepaired = self.current(review.failed.as_ref()).filter(|last| last.number + 1 >= MAX_FAILED_REPAIRS);
        unreadable.or(unrepaired).map(|attempt| format!("in sink {name}, {}", attempt.reason))
    }

    /// Whether a change explains any number of extra rows. After a gap, a wrong server looks like such a change.
    fn has_lost_rows(&self) -> bool {
        self.missing().any(|change| change.removes_rows) && !self.is_doubted()
    }

    fn exceeded_limit(&self) -> Option<ManualReason> {
        self.current(self.log.review.failed.as_ref())?;

        let rows = self.log.review.max_deletes.filter(|_| !self.has_lost_rows())?;
        Some(ManualReason::TooManyDeletes { sink: self.log.name.clone(), rows })
    }

    /// A comparison that decides nothing, as for a locked table, shows no need for a truncation.
    fn overdue_comparison(&self) -> Option<String> {
        let attempt = self.current(self.log.review.undecided.as_ref()).filter(|last| is_overdue(last))?;
        Some(format!("sink {} could not be repaired automatically: {}", self.log.name, attempt.reason))
    }

    fn check(&self) -> Check {
        Check { sink: self.log.name.clone(), repairs: true, has_lost_rows: self.has_lost_rows() }
    }
}
