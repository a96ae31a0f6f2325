//! What is known of one table and its copies, and which of its changes each copy may still lack.

use super::needs_user::NeedsUser;
use levada_table_sync::{
    FailedAttempt, Review, Revision, StreamGap, TableRecord,
    change::{Certainty, Change, ChangeSubject, LogRepair},
};

/// A repair counts as failed after this many inconclusive retries, whose pauses add up to an hour. It is retried nevertheless.
pub(crate) const MAX_INCONCLUSIVE: u32 = 10;
/// A repair also counts as failed if it has been inconclusive for the same reason in this many retries, as after a revoked privilege.
pub(super) const MAX_REPEATS: u32 = 2;

/// All that is known of one table.
#[derive(Clone, Debug, Default)]
pub struct TableFacts {
    /// The table's changes.
    pub record: TableRecord,
    /// How its source sends rows again.
    pub source: SourceFacts,
    /// The source's review of the table.
    pub own: Review,
    /// The sinks and stream applications that keep the table.
    pub copies: Vec<CopyFacts>,
    /// Why its consumers do not allow rows that no user has requested. Whatever is sent reaches all of them.
    pub objection: Option<NeedsUser>,
    /// Why they do not allow the repair of a copy by key. It differs from `objection` only beside a change log.
    pub keyed_objection: Option<NeedsUser>,
    /// Whether the source or a sink is configured to keep the rows that the table has lost.
    pub keeps_removed_rows: bool,
}

/// What a source does when it sends a table's rows again.
#[derive(Clone, Copy, Debug, Default)]
pub struct SourceFacts {
    /// Whether it marks the beginning and the end of the rows, so that they replace a copy. A mirror's source does.
    pub replaces_copies: bool,
    /// Whether it sends a truncation before the rows.
    pub truncates_first: bool,
    /// Whether it sends a truncation and all rows by itself after a gap in its stream.
    pub resends_after_gap: bool,
    /// Set while it waits for the permission to continue after such a gap.
    pub gap: Option<StreamGap>,
}

/// One sink's or one stream application's copy of a table.
#[derive(Clone, Debug, Default)]
pub struct CopyFacts {
    /// The connector that shows its reports. For an application, that is the source.
    pub name: String,
    /// Set if it is the table of this stream application.
    pub application: Option<String>,
    /// Whether it is a change log, which takes every event. Any other copy keeps the current rows by key.
    pub keeps_history: bool,
    /// Whether it certainly receives the table's rows. Otherwise the source's transforms may route them to it.
    pub is_direct: bool,
    /// Whether it allows automatic comparisons.
    pub compares: bool,
    /// Whether it gives a new column's constant default to the rows that it has.
    pub fills_constants: bool,
    /// Whether it binds columns by their announced numbers, so that a rename needs no rows.
    pub follows_renames: bool,
    /// Whether it would write the table's rows now. Otherwise they might expire before it does.
    pub is_writing: bool,
    /// What its sink's health says about the table.
    pub obstacle: Option<Obstacle>,
    /// What its comparisons have found.
    pub review: Review,
    /// For a copy by key, the end of the last records that it has skipped, while that gap is open.
    pub gap_end_offset: Option<i64>,
    /// Whether a change log lacks records of the table, and no rows have been requested since.
    pub has_gap: bool,
    /// Whether that log was empty before each such gap, so that it has no row that the table has lost.
    pub was_empty: bool,
    /// Whether rows are on their way to a change log.
    pub is_refilling: bool,
}

/// Why a sink's copy does not become equal by a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The sink has stopped the table. A comparison would only wait, and keep other tables from theirs.
    Stopped,
    /// The sink has discarded a resynchronization. It reports that until the next one, whatever a user dismisses in the source.
    DiscardedResync,
}

/// Changes that are missing from a log's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The source's stream had a gap, which concerns all tables.
    OfStream,
    /// One table has lost changes. The number distinguishes this loss from others.
    OfTable(i64),
}

pub(super) fn last_revision<'a>(changes: impl Iterator<Item = &'a Change>) -> Option<Revision> {
    changes.map(|change| change.revision).max()
}

/// Whether a repair whose last comparison was this undecided one counts as failed.
pub(super) fn is_overdue(attempt: &FailedAttempt) -> bool {
    attempt.is_final || attempt.repeats >= MAX_REPEATS || attempt.number >= MAX_INCONCLUSIVE
}

/// Whether a change is the rename of a column, announced or not.
pub(super) fn is_rename(change: &Change) -> bool {
    matches!(change.subject, ChangeSubject::RenamedColumn(_))
}

/// Whether a change needs no truncation and has removed no row. Extra rows cannot be distinguished from archived ones.
pub(super) fn spares_archive(change: &Change) -> bool {
    matches!(change.log_repair, Some(LogRepair::Overwrite | LogRepair::Compare))
        && !change.removes_rows
        && !matches!(change.subject, ChangeSubject::Gap | ChangeSubject::Refiltered | ChangeSubject::Restricted)
}

impl CopyFacts {
    /// Whether a change can make this copy wrong. Whatever reads a table's changes for one copy asks this first.
    pub(crate) fn is_affected_by(&self, change: &Change) -> bool {
        !(self.follows_renames && change.is_announced_rename)
    }

    /// The last comparison since a `revision` that has decided nothing.
    pub(super) fn undecided_since(&self, revision: Revision) -> Option<&FailedAttempt> {
        FailedAttempt::since(self.review.undecided.as_ref(), revision)
    }

    /// Whether a comparison is allowed, and may still decide on the changes up to a `revision`.
    pub(super) fn can_be_compared(&self, revision: Revision) -> bool {
        self.compares && !self.undecided_since(revision).is_some_and(|attempt| attempt.is_final)
    }

    /// Whether a mirror's change stays open until a comparison of this copy has shown that it is harmless.
    pub(super) fn expects_proof(&self) -> bool {
        self.is_direct && self.compares
    }
}

impl TableFacts {
    /// The copies that keep the current rows by key.
    pub(crate) fn keyed(&self) -> impl Iterator<Item = &CopyFacts> {
        self.copies.iter().filter(|copy| !copy.keeps_history)
    }

    /// The copies that are change logs.
    pub(crate) fn logs(&self) -> impl Iterator<Item = &CopyFacts> {
        self.copies.iter().filter(|copy| copy.keeps_history)
    }

    pub(crate) fn has_keyed_copy(&self) -> bool {
        self.keyed().next().is_some()
    }

    pub(crate) fn has_log(&self) -> bool {
        self.logs().next().is_some()
    }

    /// Whether the table's rows reach a change log. Such a sink takes no record of a mirror.
    pub(super) fn feeds_log(&self) -> bool {
        !self.source.replaces_copies && self.has_log()
    }

    /// The changes that are neither corrected in all copies nor dismissed. An announced rename is open only while a copy lacks it.
    pub(super) fn open(&self) -> impl Iterator<Item = &Change> {
        let is_lacked = |rename: &&Change| self.copies.iter().any(|copy| self.lacks_rename(copy, rename));
        let renames = self.record.changes.iter().filter(|change| change.is_announced_rename).filter(is_lacked);

        self.record.open_changes(&self.own).filter(|change| !change.is_announced_rename).chain(renames)
    }

    /// Whether a copy needs rows for an announced rename. The topic keeps the events with the former name, so the
    /// settlement of a later change proves nothing about a sink that is added afterwards.
    fn lacks_rename(&self, copy: &CopyFacts, rename: &Change) -> bool {
        let resent = if copy.keeps_history { self.own.sent } else { self.own.sent.min(self.own.settled) };

        copy.is_affected_by(rename) && rename.revision > copy.review.settled.max(self.own.dismissed).max(resent)
    }

    /// The revision of the table's last change that affects a copy, whether that is corrected or not.
    pub(crate) fn last_change_in(&self, copy: &CopyFacts) -> Revision {
        let (affecting, others): (Vec<_>, Vec<_>) =
            self.record.changes.iter().partition(|change| copy.is_affected_by(change));

        if last_revision(others.into_iter()) == Some(self.record.revision) {
            return last_revision(affecting.into_iter()).unwrap_or(0);
        }
        self.record.revision
    }

    /// The reported changes since the source last sent all rows.
    pub(super) fn unsent(&self) -> impl Iterator<Item = &Change> {
        self.open().filter(|change| change.revision > self.own.sent && change.certainty != Certainty::Possible)
    }

    /// Those of the [unsent](Self::unsent) changes that affect a copy.
    pub(super) fn unsent_for(&self, copy: &CopyFacts) -> impl Iterator<Item = &Change> {
        self.unsent().filter(move |change| copy.is_affected_by(change))
    }

    /// The revision up to which a copy lacks no change. The rows that were sent again suffice only for a change log.
    pub(super) fn corrected_revision(&self, copy: &CopyFacts) -> Revision {
        let corrected =
            if copy.keeps_history { self.corrected_in(copy).max(self.own.sent) } else { copy.review.settled };
        corrected.max(self.own.settled).max(self.own.dismissed)
    }

    /// The open changes that a copy may lack.
    pub(crate) fn missing_from(&self, copy: &CopyFacts) -> impl Iterator<Item = &Change> {
        let keeps_history = copy.keeps_history;
        let corrected = self.corrected_revision(copy);

        // A log ignores a mere possibility, and another read would be no more exact.
        let concerns_log =
            |change: &Change| change.certainty != Certainty::Possible && change.subject != ChangeSubject::InexactRead;
        self.open().filter(move |change| {
            if change.is_announced_rename {
                return self.lacks_rename(copy, change);
            }
            change.revision > corrected && (!keeps_history || concerns_log(change))
        })
    }

    /// The revision of the last change that a copy may lack.
    pub(super) fn last_missing(&self, copy: &CopyFacts) -> Option<Revision> {
        last_revision(self.missing_from(copy))
    }

    /// Whether the source has stopped the table until a user resynchronizes it.
    pub(crate) fn is_stopped(&self) -> bool {
        self.record.holds(&self.own).next().is_some()
    }

    /// The revision of the last [doubt](levada_table_sync::Doubts), such as a gap or a restore, or of the last question.
    pub(super) fn last_doubt(&self) -> Revision {
        self.record.doubts().last.max(self.question().unwrap_or(0))
    }

    /// Whether a doubt has arisen since a copy was corrected. No migration explains the copy's extra rows then.
    pub(super) fn is_doubted(&self, copy: &CopyFacts) -> bool {
        self.last_doubt() > self.corrected_revision(copy)
    }

    /// The last change whose repair has stopped at extra rows that no change explains, so that a user is asked about them.
    pub(super) fn question(&self) -> Option<Revision> {
        let asked_at = |review: &Review| {
            FailedAttempt::since(review.failed.as_ref(), review.differed).and(review.max_deletes)?;

            let repaired =
                || self.open().filter(|change| review.settled < change.revision && change.revision <= review.differed);
            if repaired().any(|change| change.removes_rows) {
                return None;
            }
            last_revision(repaired())
        };

        self.copies.iter().filter_map(|copy| asked_at(&copy.review)).max()
    }

    /// The revision at which the server has looked restored, until a user has had the rows sent again or has dismissed that.
    pub(super) fn suspected_restore(&self) -> Option<Revision> {
        let closed = self.own.settled.max(self.own.dismissed).max(self.own.sent);
        Some(self.record.doubts().restore).filter(|suspicion| *suspicion > closed)
    }

    /// Whether a copy may have the only good rows, because it has not been found equal since a suspected restore.
    pub(crate) fn is_unproven_since_restore(&self, copy: &CopyFacts) -> bool {
        let gets_rows = !copy.keeps_history || self.feeds_log();
        gets_rows && Some(self.corrected_revision(copy)) < self.suspected_restore()
    }

    /// Whether that holds for any copy.
    pub(super) fn has_unproven_copy(&self) -> bool {
        self.copies.iter().any(|copy| self.is_unproven_since_restore(copy))
    }

    /// Whether a copy may still have the rows of inheriting tables. A dismissal keeps them.
    pub(super) fn has_inherited_rows(&self) -> bool {
        self.copies.iter().any(|copy| Some(copy.review.settled) < self.record.inherited_at)
    }

    /// Whether a sink that keeps the table by key has all its rows once it has written the whole topic.
    pub fn is_settled(&self, sink: &str) -> bool {
        let is_whole = |copy: &CopyFacts| copy.gap_end_offset.is_none() && self.last_missing(copy).is_none();

        self.record.followed_since.is_some()
            && !self.record.has_deferred_change
            && self.keyed().any(|copy| copy.name == sink && is_whole(copy))
    }

    /// The revision up to which a copy by key has no open change.
    pub(crate) fn settled_revision(&self, copy: &CopyFacts) -> Revision {
        if self.last_missing(copy).is_some() { self.corrected_revision(copy) } else { self.record.revision }
    }

    /// Whether a copy's last comparison has found differences that are neither corrected nor dismissed.
    pub(crate) fn differs(&self, copy: &CopyFacts) -> bool {
        copy.review.differed > copy.review.settled.max(self.own.settled).max(self.own.accepted)
    }

    /// The last comparison of a copy's missing changes, if it has decided nothing.
    pub(super) fn undecided<'a>(&self, copy: &'a CopyFacts) -> Option<&'a FailedAttempt> {
        copy.undecided_since(self.last_missing(copy)?)
    }

    /// The last repair of a copy's missing changes, if it has left differences.
    pub(super) fn incomplete_repair<'a>(&self, copy: &'a CopyFacts) -> Option<&'a FailedAttempt> {
        FailedAttempt::since(copy.review.failed.as_ref(), self.last_missing(copy)?)
    }

    /// The same, or else the last of too many repairs that have decided nothing.
    pub(super) fn failed_repair<'a>(&self, copy: &'a CopyFacts) -> Option<&'a FailedAttempt> {
        self.incomplete_repair(copy).or(self.undecided(copy).filter(|attempt| is_overdue(attempt)))
    }

    /// The source's last attempt to send the rows for these `changes`, if it has failed.
    pub(super) fn failed_read<'a>(&self, changes: impl Iterator<Item = &'a Change>) -> Option<&FailedAttempt> {
        FailedAttempt::since(self.own.failed.as_ref(), last_revision(changes)?)
    }

    /// The revision up to which a log has the table's current rows, because it was found equal or has got them again.
    pub(super) fn corrected_in(&self, log: &CopyFacts) -> Revision {
        // A verification of an archive ignores extra rows, so it proves nothing about their removal.
        let unproven = self.unsent_for(log).filter(|change| self.record.has_archive && !spares_archive(change));
        let verified = unproven.map(|change| change.revision - 1).fold(log.review.settled, Revision::min);

        let resent = self.open().filter(|change| self.source.resends_after_gap && change.subject == ChangeSubject::Gap);
        resent.map(|change| change.revision).fold(verified, Revision::max)
    }

    /// The revision up to which the logs need no report: the rows were sent again, or each log has them.
    pub(crate) fn settled_in_logs(&self) -> Revision {
        let corrected = self.logs().map(|log| self.corrected_in(log)).min();
        corrected.map_or(self.own.sent, |corrected| corrected.max(self.own.sent))
    }

    /// Outside a mirror, the changes after this revision are open for some copy. `None` if no copy lacks any.
    pub(super) fn open_since(&self) -> Option<Revision> {
        // Without a copy the changes stay open for one that is added later.
        if self.copies.is_empty() {
            return Some(Revision::MIN);
        }

        // Beside a copy by key, a merely possible change is left to the comparison of that copy.
        let in_logs = self.settled_in_logs();
        let last = if self.has_keyed_copy() { last_revision(self.unsent()) } else { last_revision(self.open()) };
        let is_open_for_log = self.has_log() && last > Some(in_logs);

        let behind = self.keyed().filter(|copy| self.last_missing(copy).is_some());
        behind.map(|copy| copy.review.settled).chain(is_open_for_log.then_some(in_logs)).min()
    }

    /// The revision up to which the rows alone correct all logs.
    pub(crate) fn overwritten_revision(&self) -> Revision {
        let missing = self.logs().flat_map(|log| self.missing_from(log));
        let remaining = missing.filter(|change| change.log_repair != Some(LogRepair::Overwrite));
        remaining.map(|change| change.revision - 1).fold(self.record.revision, Revision::min)
    }

    /// Whether a log may lack some of the table's current rows, and none are on their way for that.
    pub(crate) fn needs_rows(&self, log: &CopyFacts) -> bool {
        log.has_gap || self.last_missing(log).is_some()
    }

    /// Whether only copies by key need rows, for a rename that the change logs beside them have followed.
    pub(crate) fn is_renamed_only_in_keyed(&self) -> bool {
        let mut missing = self.keyed().flat_map(|copy| self.missing_from(copy));

        missing.any(|change| change.is_announced_rename)
            && !self.open().any(|change| change.removes_rows)
            && !self.logs().any(|log| self.needs_rows(log))
    }

    /// Whether a log's readers keep the previous table until the worker ends its repair (invariant 23).
    pub(crate) fn is_withheld(&self, log: &CopyFacts) -> bool {
        self.record.awaits_repair_end && !self.record.is_gone && log.keeps_history && log.application.is_none()
    }

    /// The logs whose readers keep the previous table although it is gone, so that only a dismissal ends that.
    pub(super) fn stranded_logs(&self) -> impl Iterator<Item = &CopyFacts> {
        let record = &self.record;
        let is_stranded = record.is_gone && record.awaits_repair_end && self.own.dismissed < record.revision;
        self.logs().filter(move |log| is_stranded && log.application.is_none())
    }

    /// Whether a withheld log lacks nothing but the end marker.
    pub(crate) fn awaits_marker(&self, log: &CopyFacts) -> bool {
        self.is_withheld(log) && !self.needs_rows(log)
    }

    /// Whether a log may differ from the table even after it has committed the topic.
    pub(crate) fn is_incomplete(&self, log: &CopyFacts) -> bool {
        log.is_refilling || self.needs_rows(log) || self.is_withheld(log)
    }

    /// What the source's stream has missed up to `revision`, since it last sent all rows. No repair restores that history.
    pub(crate) fn losses(&self, revision: Revision) -> impl Iterator<Item = Loss> + use<> {
        let last = |subject: ChangeSubject| {
            last_revision(self.unsent().filter(|change| change.subject == subject && change.revision <= revision))
        };

        let of_stream = last(ChangeSubject::Gap).map(|_| Loss::OfStream);
        let of_table = [ChangeSubject::Skipped, ChangeSubject::Restricted, ChangeSubject::Unfiltered].map(last);
        let of_table = of_table.into_iter().flatten().max().map(Loss::OfTable);
        of_stream.into_iter().chain(of_table)
    }
}
