//! Chooses the mildest method that corrects a table's outdated copies. `planner.rs` decides whether it is allowed.
//!
//! A change log whose table has a key is compared, as a mirror's copy is, and stays readable. A truncation is the
//! fallback (ADR 26).

use super::{
    diagnosis::{Condition, Diagnosis},
    facts::{CopyFacts, TableFacts},
    needs_user::TruncationReason,
};
use levada_table_sync::{
    FailedAttempt, Revision,
    change::{Certainty, Change, ChangeSubject, LogRepair},
    history::MAX_CHANGES,
};

/// The repairs for one cause that may leave differences. A later one can succeed after a foreign key has rejected rows.
pub(crate) const MAX_FAILED_REPAIRS: u32 = 3;

/// What would correct the outdated copies.
pub(super) enum Method<'a> {
    /// Each of these copies is compared with the table, and its differences are sent.
    ByKey(Vec<&'a CopyFacts>),
    /// All rows are sent, and supersede those with the same key.
    Overwrite,
    /// A truncation is sent, and then all rows.
    Truncate(TruncationReason),
    /// A mirror's source sends all rows, which replace each copy.
    Replace,
}

impl<'a> Method<'a> {
    pub(super) fn mildest(facts: &TableFacts, diagnosis: &Diagnosis<'a>) -> Self {
        if !diagnosis.unsent.is_empty() {
            return Self::Replace;
        }
        if !diagnosis.outdated_logs.is_empty() {
            return Self::for_logs(facts, &diagnosis.outdated_logs);
        }

        let is_wrong = |condition: &Condition| matches!(condition, Condition::Outdated | Condition::SkippedRecords(_));
        Self::ByKey(
            diagnosis.keyed.iter().filter(|(_, condition)| is_wrong(condition)).map(|(copy, _)| *copy).collect(),
        )
    }

    /// The logs share their topic, so all get what the worst of them needs.
    fn for_logs(facts: &TableFacts, logs: &[&'a CopyFacts]) -> Self {
        // A failed read may have begun with a truncation, and sent only a part of the rows.
        let least = if facts.failed_read(facts.unsent()).is_some() { LogRepair::Compare } else { LogRepair::Overwrite };
        let needed = logs.iter().map(|log| needed_by(facts, log)).fold(least, LogRepair::max);

        if let Some(reason) = logs.iter().find_map(|log| why_truncated(facts, log, needed)) {
            return Self::Truncate(reason);
        }

        // A comparison would find nearly every row of a new log missing. If one is due, it follows.
        let has_new_log = logs.iter().any(|log| log.is_writing && is_new(facts, log));
        if needed == LogRepair::Overwrite || has_new_log { Self::Overwrite } else { Self::ByKey(logs.to_vec()) }
    }
}

/// The mildest repair that would correct one log.
fn needed_by(facts: &TableFacts, log: &CopyFacts) -> LogRepair {
    if is_new(facts, log) && facts.last_missing(log).is_none() {
        return LogRepair::Overwrite;
    }

    let closed = facts.corrected_revision(log);
    if has_skipped(facts, log) || may_have_forgotten_change(facts, closed) {
        return LogRepair::Resync;
    }

    let changes = facts.unsent_for(log).filter(|change| change.revision > closed || change.is_announced_rename);
    changes.map(|change| change.log_repair.unwrap_or(LogRepair::Resync)).max().unwrap_or(LogRepair::Resync)
}

/// Why only a truncation corrects a log, if the table's logs together have `needed` this repair.
fn why_truncated(facts: &TableFacts, log: &CopyFacts, needed: LogRepair) -> Option<TruncationReason> {
    let sink = log.name.clone();

    if let Some(application) = &log.application
        && (log.has_gap || needed == LogRepair::Compare)
    {
        return Some(TruncationReason::Application(application.clone()));
    }
    if has_skipped(facts, log) {
        return Some(TruncationReason::SkippedRecords(sink));
    }
    if needed_by(facts, log) == LogRepair::Resync {
        return Some(TruncationReason::NoCommonKey);
    }
    if needed != LogRepair::Compare {
        return None;
    }
    if !log.compares {
        return Some(TruncationReason::ComparisonsOff(sink));
    }

    // A later change makes no target readable. One repair may have been interrupted.
    let closed = facts.corrected_revision(log);
    let unreadable = log.review.undecided.as_ref().filter(|last| last.is_final && last.revision > closed);
    let unrepaired = facts.incomplete_repair(log).filter(|last| last.number + 1 >= MAX_FAILED_REPAIRS);
    unreadable.or(unrepaired).map(|attempt| TruncationReason::Failed { sink, reason: attempt.reason.clone() })
}

/// A full history drops its oldest changes, and one of those may be later than the `closed` revision too.
fn may_have_forgotten_change(facts: &TableFacts, closed: Revision) -> bool {
    let changes = &facts.record.changes;

    changes.len() >= MAX_CHANGES
        && !changes.iter().any(|change| change.certainty == Certainty::Likely && change.revision <= closed)
}

/// Whether a log has a gap that the rows alone close. They are read in chunks, which may have failed.
fn is_new(facts: &TableFacts, log: &CopyFacts) -> bool {
    if !log.has_gap || !log.was_empty || !facts.record.has_key {
        return false;
    }

    let has_failed = FailedAttempt::since(facts.own.failed.as_ref(), facts.overwritten_revision()).is_some();
    !has_failed && !facts.is_doubted(log)
}

/// Whether a log has a gap that only a truncation closes.
fn has_skipped(facts: &TableFacts, log: &CopyFacts) -> bool {
    log.has_gap && !is_new(facts, log)
}

/// Whether `levada verify --repair` is known to correct every copy within the default limit on deletes. A report then
/// recommends it before a resynchronization, because it truncates no copy.
pub(super) fn is_key_sufficient(facts: &TableFacts) -> bool {
    let is_comparable = |copy: &CopyFacts| {
        let has_gap = copy.has_gap || copy.gap_end_offset.is_some();
        let is_unreadable = copy.review.undecided.as_ref().is_some_and(|last| last.is_final);
        copy.is_direct && !has_gap && !is_unreadable && copy.review.max_deletes.is_none()
    };

    facts.record.has_key && facts.open().all(keeps_keys) && facts.copies.iter().all(is_comparable)
}

/// Whether the table still has each row of its copies, under the same key and with types that they can take.
fn keeps_keys(change: &Change) -> bool {
    use ChangeSubject::{Gap, Refiltered, RemaskedColumn, Restricted, Skipped};

    if change.removes_rows || matches!(change.subject, Gap | Refiltered | Restricted | Skipped) {
        return false;
    }

    match change.log_repair {
        Some(LogRepair::Overwrite | LogRepair::Compare) => true,
        Some(LogRepair::Resync) => matches!(change.subject, RemaskedColumn(_)),
        // The source has no preset, so that a resynchronization truncates nothing, or the database may be another one.
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_table_sync::TableRecord;

    #[test]
    fn only_a_change_that_keeps_all_keys_is_repaired_by_key() {
        use ChangeSubject::{AddedColumn, Gap, Key, RemaskedColumn};

        for (subject, log_repair, has_key, expected) in [
            (RemaskedColumn("item".into()), Some(LogRepair::Resync), true, true),
            (RemaskedColumn("item".into()), Some(LogRepair::Resync), false, false),
            (Key, Some(LogRepair::Resync), true, false),
            (AddedColumn("item".into()), Some(LogRepair::Overwrite), true, true),
            (AddedColumn("item".into()), None, true, false),
            (Gap, Some(LogRepair::Compare), true, false),
        ] {
            let change =
                Change { revision: 10, log_repair, ..Change::new(Certainty::Likely, subject.clone(), "it moved") };
            let record = TableRecord { has_key, changes: vec![change], ..TableRecord::default() };

            assert_eq!(is_key_sufficient(&TableFacts { record, ..TableFacts::default() }), expected, "{subject:?}");
        }
    }
}
