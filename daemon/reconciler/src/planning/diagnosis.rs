//! Finds the copies of a table that are out of date, and those that a comparison has to decide on.

use super::facts::{CopyFacts, MAX_REPEATS, TableFacts};
use levada_table_sync::{
    Revision,
    change::{Certainty, Change, ChangeSubject},
};

/// What is wrong with a table's copies. It does not depend on what the worker is allowed to do.
#[derive(Default)]
pub(super) struct Diagnosis<'a> {
    /// Set while a suspected restore of the server takes precedence over the table's other changes.
    pub restore: Option<SuspectedRestore<'a>>,
    /// The changes for which a mirror's source has to send all rows again.
    pub unsent: Vec<&'a Change>,
    /// The change logs that may lack some of the table's current rows.
    pub outdated_logs: Vec<&'a CopyFacts>,
    /// The copies by key. A mirror's are examined only once the table flows, and its rows have been sent.
    pub keyed: Vec<(&'a CopyFacts, Condition)>,
}

/// The state of a copy by key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    /// It lacks no change.
    Current,
    /// It lacks no change, but its sink has skipped the records before this offset.
    SkippedRecords(i64),
    /// It may lack a change, and a comparison will show whether it does.
    Doubted,
    /// It may lack a change, and no comparison can show that.
    Incomparable,
    /// It needs a repair.
    Outdated,
}

/// A server that looks restored. Its copies are compared, and one that differs waits for a user, because it may have the
/// only good rows (invariant 15).
///
/// The source records the suspicion as a change of the table: at its start, or when the audit finds a difference after a restart.
pub(super) struct SuspectedRestore<'a> {
    pub revision: Revision,
    /// The copies that have not been found equal since.
    pub copies: Vec<&'a CopyFacts>,
}

impl<'a> Diagnosis<'a> {
    pub(super) fn of(facts: &'a TableFacts) -> Self {
        if facts.source.replaces_copies {
            return Self::of_mirror(facts);
        }

        let keyed = conditions(facts);
        if facts.record.is_gone {
            return Self { keyed, ..Self::default() };
        }

        // Once a comparison can no longer clear every log, the suspicion is reported as a reason to ask the user.
        let restore = SuspectedRestore::of(facts, |copy| copy.keeps_history);
        let restore = restore.filter(|restore| restore.copies.iter().all(|log| restore.can_clear(log)));

        let outdated_logs = facts.logs().filter(|log| facts.needs_rows(log)).collect();
        Self { restore, outdated_logs, keyed, ..Self::default() }
    }

    fn of_mirror(facts: &'a TableFacts) -> Self {
        if facts.is_stopped() || facts.record.is_gone {
            return Self::default();
        }

        // The usual comparison clears a lone suspicion. Any other change would have its rows sent first.
        let is_alone = facts.open().all(|change| change.subject == ChangeSubject::SuspectedRestore);
        if let Some(restore) = SuspectedRestore::of(facts, |copy| !copy.keeps_history)
            && (!is_alone || restore.copies.iter().any(|copy| restore.has_differed(copy)))
        {
            return Self { restore: Some(restore), ..Self::default() };
        }

        let unsent: Vec<_> = facts.open().filter(|change| needs_all_rows(facts, change)).collect();
        if !unsent.is_empty() {
            return Self { unsent, ..Self::default() };
        }

        Self { keyed: conditions(facts), ..Self::default() }
    }
}

impl<'a> SuspectedRestore<'a> {
    /// `None` if no copy may have the only good rows. An application's table cannot be compared, so it does not count.
    fn of(facts: &'a TableFacts, is_concerned: impl Fn(&CopyFacts) -> bool) -> Option<Self> {
        let revision = facts.suspected_restore()?;
        let sinks = facts.copies.iter().filter(|copy| copy.application.is_none() && is_concerned(copy));
        let copies: Vec<_> = sinks.filter(|copy| facts.is_unproven_since_restore(copy)).collect();

        (!copies.is_empty()).then_some(Self { revision, copies })
    }

    fn has_differed(&self, copy: &CopyFacts) -> bool {
        copy.review.differed >= self.revision && copy.review.settled < self.revision
    }

    /// Whether a comparison may still find a copy equal.
    pub(super) fn can_clear(&self, copy: &CopyFacts) -> bool {
        copy.can_be_compared(self.revision) && !copy.has_gap && !self.has_differed(copy)
    }
}

fn conditions(facts: &TableFacts) -> Vec<(&CopyFacts, Condition)> {
    facts.keyed().map(|copy| (copy, condition(facts, copy))).collect()
}

fn condition(facts: &TableFacts, copy: &CopyFacts) -> Condition {
    let Some(last) = facts.last_missing(copy) else {
        // The sink reports its gap until its copy is equal (invariant 17). Only a mirror's is repaired for that.
        let is_repaired = facts.source.replaces_copies && copy.is_direct && copy.compares;
        return match copy.gap_end_offset {
            Some(end_offset) if is_repaired => Condition::SkippedRecords(end_offset),
            _ => Condition::Current,
        };
    };

    if is_outdated(facts, copy, last) {
        Condition::Outdated
    } else if copy.can_be_compared(last) {
        Condition::Doubted
    } else {
        Condition::Incomparable
    }
}

/// Whether a copy by key counts as wrong. The `last` change that it may lack has this revision.
fn is_outdated(facts: &TableFacts, copy: &CopyFacts, last: Revision) -> bool {
    if facts.source.replaces_copies {
        let needs_repair = facts.missing_from(copy).any(|change| needs_only_repair(facts, change));
        return needs_repair && (copy.is_direct || copy.can_be_compared(last) || facts.differs(copy));
    }

    let is_presumed_wrong = match facts.missing_from(copy).map(|change| change.certainty).max() {
        Some(Certainty::Certain) => true,
        Some(Certainty::Likely) => !copy.can_be_compared(last),
        _ => false,
    };
    facts.differs(copy) || (copy.is_direct && is_presumed_wrong)
}

/// Whether a repair by key is all that a mirror's copies need for a change: it affects few rows, or all have been sent.
pub(super) fn needs_only_repair(facts: &TableFacts, change: &Change) -> bool {
    change.is_sparse || change.revision <= facts.own.sent
}

/// Whether a mirror's source has to send all rows for a change. One that may be harmless waits for a comparison.
fn needs_all_rows(facts: &TableFacts, change: &Change) -> bool {
    let may_be_harmless = change.certainty == Certainty::Possible || is_filled_in(facts, change);
    let has_differed = facts.keyed().any(|copy| change.revision > copy.review.settled && facts.differs(copy));

    !needs_only_repair(facts, change) && (!may_be_harmless || has_differed)
}

/// Whether every sink should have followed a change by DDL alone, and a comparison can prove that.
fn is_filled_in(facts: &TableFacts, change: &Change) -> bool {
    let can_prove = |copy: &CopyFacts| {
        let undecided = copy.undecided_since(change.revision);
        let is_hopeless = undecided.is_some_and(|attempt| attempt.is_final || attempt.number >= MAX_REPEATS);
        !copy.keeps_history && copy.fills_constants && copy.is_direct && copy.compares && !is_hopeless
    };

    change.is_constant && !facts.copies.is_empty() && facts.copies.iter().all(can_prove)
}
