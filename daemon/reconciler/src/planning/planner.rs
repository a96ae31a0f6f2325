//! Decides whether a table may be repaired, and how many rows that may delete from each copy (invariant 15).
//!
//! Automatic repairs, the audit, the forecast for a new sink and `levada repair` all call [`plan`].
//!
//! # When Levada deletes a row without an event from the database
//! Only if a user has requested it, or if no check finds a reason to ask the user first:
//!
//! - [`check_table`] has the reasons against any repair of the table.
//! - [`check_method`] has those against the repair that its changes need, such as a truncation.
//! - [`check_keyed_copy`] has those against the repair of one copy by key, while the others are repaired.
//!
//! | Repair | What it may delete |
//! |---|---|
//! | [`Repair::ByKey`] | What [`allowed_deletes`] returns for each copy, or [`audit_deletes`] in an audit |
//! | [`Repair::Overwrite`] | Nothing |
//! | [`Repair::Truncate`] | All rows of a change log, until the table's rows have arrived again |
//! | [`Repair::Replace`] | What the limit in the source's end marker allows. The sink enforces it (`DeleteLimit`). |
//! | [`Repair::Resynchronize`] | What the user allows, and by default 1 %, unless [`request_deletes_any`] |
//!
//! # Add a reason to ask the user first
//! 1. Add a variant with its sentence to [`NeedsUser`].
//! 2. Return it from one of the checks, usually [`check_table`]. The reports, the audit and the forecast follow.
//! 3. If it also holds for [`Trigger::Request`], list its name under `hazard` in `openapi.yaml`, and in the test of `needs_user.rs`.
//! 4. Test it in `src/tests/planner.rs`.

use super::{
    diagnosis::Diagnosis,
    facts::{CopyFacts, TableFacts, is_rename, spares_archive},
    method::Method,
    needs_user::NeedsUser,
};
use levada_table_format::records::DeleteLimit;
use levada_table_sync::{
    StreamGap, TableRecord,
    change::{Certainty, Change, ChangeSubject},
};

/// Why a repair is considered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// The table has changed without row events, or a copy has a gap. Nobody has asked for the repair.
    Change,
    /// The audit has found a small difference that no change explains.
    Audit,
    /// `levada repair` would resynchronize the table. With `levada resync`, a user overrules the reasons against that.
    Request,
}

/// What may be done for a table.
#[derive(Debug)]
pub(crate) enum Repair<'a> {
    /// The differences of these copies are sent, apart from those that wait for a user. There may be none.
    ByKey(Vec<(&'a CopyFacts, Result<Deletes, NeedsUser>)>),
    /// All rows are sent, and supersede those with the same key in the change logs.
    Overwrite,
    /// The change logs get a truncation, and then all rows.
    Truncate,
    /// A mirror's source sends all rows, which replace each copy.
    Replace,
    /// All rows are sent, and each copy by key is then repaired.
    Resynchronize,
}

/// How many rows a repair by key may delete from a copy. If the copy has more extra rows, the repair changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deletes {
    /// No row.
    Nothing,
    /// One row in a hundred.
    OnePercent,
    /// Any number, because the source's catalog shows that rows are gone.
    Any,
}

impl Deletes {
    /// The limit that a comparison enforces.
    pub fn limit(self) -> DeleteLimit {
        match self {
            Self::Nothing => DeleteLimit::Rows(0),
            Self::OnePercent => DeleteLimit::OnePercent,
            Self::Any => DeleteLimit::UNLIMITED,
        }
    }
}

/// The repair of a table, or the reason why a user has to decide on it.
pub(crate) fn plan(facts: &TableFacts, trigger: Trigger) -> Result<Repair<'_>, NeedsUser> {
    check_table(facts, trigger)?;

    match trigger {
        Trigger::Change => plan_for_changes(facts),
        Trigger::Audit => Ok(Repair::ByKey(facts.copies.iter().map(|copy| (copy, Ok(audit_deletes(copy)))).collect())),
        Trigger::Request => Ok(Repair::Resynchronize),
    }
}

fn plan_for_changes(facts: &TableFacts) -> Result<Repair<'_>, NeedsUser> {
    let diagnosis = Diagnosis::of(facts);
    let method = Method::mildest(facts, &diagnosis);
    check_method(facts, &diagnosis, &method)?;

    // The change logs share their topic, and so one decision.
    let decide = |copy: &CopyFacts| {
        if !copy.keeps_history {
            check_keyed_copy(facts, copy)?;
        }
        Ok(allowed_deletes(facts, copy))
    };

    Ok(match method {
        Method::ByKey(copies) => Repair::ByKey(copies.into_iter().map(|copy| (copy, decide(copy))).collect()),
        Method::Overwrite => Repair::Overwrite,
        Method::Truncate(_) => Repair::Truncate,
        Method::Replace => Repair::Replace,
    })
}

/// Why a user has to decide on an outdated copy by key, given the `decision` on its table. `None` if the worker repairs it.
pub(super) fn why_not_repaired<'a>(
    decision: &'a Result<Repair<'_>, NeedsUser>,
    copy: &CopyFacts,
) -> Option<&'a NeedsUser> {
    match decision {
        Ok(Repair::ByKey(copies)) => match copies.iter().find(|(own, _)| std::ptr::eq(*own, copy)) {
            Some((_, decision)) => decision.as_ref().err(),
            None => Some(&NeedsUser::NotKeyed),
        },
        Ok(_) => Some(&NeedsUser::NotKeyed),
        Err(reason) => Some(reason),
    }
}

/// The reasons against any repair of the table. Users read the first one that holds.
fn check_table(facts: &TableFacts, trigger: Trigger) -> Result<(), NeedsUser> {
    let is_request = trigger == Trigger::Request;

    if is_request && may_be_other_server(facts) {
        return Err(NeedsUser::OtherServer);
    }
    if (is_request || facts.source.replaces_copies) && facts.is_stopped() {
        return Err(NeedsUser::Stopped);
    }

    // A mirror's consumers expect its rows after a change. `check_keyed_copy` asks those of a copy by key.
    let is_for_logs = facts.feeds_log() && !facts.is_renamed_only_in_keyed();
    let needs_consent = trigger == Trigger::Audit || (trigger == Trigger::Change && is_for_logs);
    if needs_consent && let Some(objection) = &facts.objection {
        return Err(objection.clone());
    }

    if (is_request || !facts.source.replaces_copies) && facts.has_inherited_rows() {
        return Err(NeedsUser::InheritedRows);
    }
    if is_request && facts.record.has_archive && facts.source.truncates_first {
        return Err(NeedsUser::Archive);
    }
    Ok(())
}

/// The reasons against the `method` that the worker has chosen for the table's changes.
fn check_method(facts: &TableFacts, diagnosis: &Diagnosis<'_>, method: &Method<'_>) -> Result<(), NeedsUser> {
    if diagnosis.restore.is_some() || (facts.feeds_log() && facts.has_unproven_copy()) {
        return Err(NeedsUser::SuspectedRestore);
    }

    // The other reasons protect change logs.
    let logs = &diagnosis.outdated_logs;
    if logs.is_empty() {
        return Ok(());
    }
    let missing: Vec<_> = logs.iter().flat_map(|log| facts.missing_from(log)).collect();

    // The source marks the changes that are safe to repair. An unmarked suspicion causes no repair, and prevents none.
    let has_problem = logs.iter().any(|log| log.has_gap) || missing.iter().any(|change| change.log_repair.is_some());
    if !has_problem || missing.iter().any(|change| is_unconfirmed(change)) {
        return Err(NeedsUser::Unconfirmed);
    }

    let truncates = matches!(method, Method::Truncate(_));
    if facts.record.has_archive && (truncates || !missing.iter().all(|change| spares_archive(change))) {
        return Err(NeedsUser::Archive);
    }

    // A truncation would circumvent the limit that has stopped a repair by key.
    for log in logs {
        if let Some(rows) = log.review.max_deletes
            && facts.incomplete_repair(log).is_some()
            && !explains_extra_rows(facts, log)
        {
            return Err(NeedsUser::TooManyDeletes { sink: log.name.clone(), rows });
        }
    }

    // After a gap in the stream, only a comparison can limit what is deleted.
    if let Method::Truncate(reason) = method
        && logs.iter().any(|log| facts.is_doubted(log))
    {
        return Err(NeedsUser::Incomparable(reason.clone()));
    }
    Ok(())
}

/// The reasons against the repair of one copy that keeps its rows by key.
fn check_keyed_copy(facts: &TableFacts, copy: &CopyFacts) -> Result<(), NeedsUser> {
    let failure = facts.failed_repair(copy).map(|attempt| NeedsUser::RepairFailed(attempt.reason.clone()));

    // A mirror's repair is repeated for as long as its copy can be compared.
    if facts.source.replaces_copies {
        let can_be_compared = facts.last_missing(copy).is_none_or(|last| copy.can_be_compared(last));
        return if can_be_compared { Ok(()) } else { Err(failure.unwrap_or(NeedsUser::ComparisonsOff)) };
    }

    // A rewrite alone may be maintenance. The differences are then a user's own edits of the copy.
    let is_explained = facts.missing_from(copy).any(|change| change.subject != ChangeSubject::Rewritten);
    let is_safe = facts.missing_from(copy).all(is_safe_in_plain_copy) && !facts.is_unproven_since_restore(copy);

    // A rename concerns every row, so a comparison would only add a read. The repair sends nothing to an equal copy.
    let is_wrong = facts.differs(copy) || facts.missing_from(copy).any(is_rename);
    if !is_wrong || !is_explained || !is_safe {
        return Err(NeedsUser::Unexplained);
    }
    if let Some(objection) = &facts.keyed_objection {
        return Err(objection.clone());
    }
    if facts.keeps_removed_rows && facts.missing_from(copy).any(|change| change.removes_rows) {
        return Err(NeedsUser::KeepsRemovedRows);
    }

    // A repair that has failed is not repeated, because it may have been a user's, with a lower limit on deletes.
    failure.map_or(Ok(()), Err)
}

/// The reasons that can arise between the plan to send a change log's rows and the source's receipt of that request.
/// `planned` is the table as it was then, and `objection` is that of its present consumers.
pub(crate) fn check_resend(
    planned: &TableRecord,
    now: &TableRecord,
    objection: Option<NeedsUser>,
    truncates: bool,
) -> Result<(), NeedsUser> {
    if now.doubts().last > planned.revision {
        return Err(NeedsUser::Unconfirmed);
    }
    if let Some(objection) = objection {
        return Err(objection);
    }
    if truncates && now.has_archive {
        return Err(NeedsUser::Archive);
    }
    Ok(())
}

/// How many rows the repair of a table's changes may delete from a copy.
fn allowed_deletes(facts: &TableFacts, copy: &CopyFacts) -> Deletes {
    if explains_extra_rows(facts, copy) {
        Deletes::Any
    } else if copy.keeps_history || facts.source.replaces_copies {
        Deletes::OnePercent
    } else {
        // The user of a plain copy may be keeping rows on purpose, such as those of a dropped partition.
        Deletes::Nothing
    }
}

/// How many rows the audit may delete from a copy.
pub(crate) fn audit_deletes(copy: &CopyFacts) -> Deletes {
    // Every row of a change log has come from its topic, but an application may have written to a mirror's target.
    if copy.keeps_history { Deletes::OnePercent } else { Deletes::Nothing }
}

/// Whether a user's resynchronization may delete any number of rows, unless that user sets a limit.
pub(crate) fn request_deletes_any(facts: &TableFacts) -> bool {
    facts.open().any(|change| change.removes_rows) && facts.keyed().all(|copy| accepts_evidence(facts, copy))
}

/// Whether the limit on deletes protects a table's change logs, so that a user's truncation would circumvent it.
pub(crate) fn limits_logs(facts: &TableFacts) -> bool {
    let has_gap = facts.source.gap.is_some() || facts.unsent().any(|change| change.subject == ChangeSubject::Gap);
    let has_exceeded = facts.logs().any(|log| facts.needs_rows(log) && log.review.max_deletes.is_some());

    has_gap || (has_exceeded && !request_deletes_any(facts))
}

/// Whether a change that a copy lacks explains any number of extra rows in it.
fn explains_extra_rows(facts: &TableFacts, copy: &CopyFacts) -> bool {
    facts.missing_from(copy).any(|change| change.removes_rows) && accepts_evidence(facts, copy)
}

/// Whether a copy's extra rows can have no other cause than a change that has removed rows.
fn accepts_evidence(facts: &TableFacts, copy: &CopyFacts) -> bool {
    // After a gap or a restore, a wrong server looks like such a change.
    let is_doubted = copy.gap_end_offset.is_some() || facts.is_doubted(copy);
    // A routed table may share its copy by key with others.
    let may_be_shared = !copy.keeps_history && !copy.is_direct;

    !is_doubted && !may_be_shared
}

/// Whether the source may have resumed on another server, so that a resynchronization would accept that server's rows.
fn may_be_other_server(facts: &TableFacts) -> bool {
    if facts.source.gap == Some(StreamGap::Diverged) || facts.has_unproven_copy() {
        return true;
    }

    // Such a source leaves the repair of its other tables to a user.
    let is_left_to_user = |change: &Change| {
        let has_own_cause = matches!(change.subject, ChangeSubject::InheritedRows | ChangeSubject::Unsendable);
        is_unconfirmed(change) && !has_own_cause
    };

    // Other sources mark no change as safe to repair, so the lack of that mark says nothing about their copies by key.
    let marks_changes = !facts.source.replaces_copies && facts.source.truncates_first;
    let is_in_keyed_copy = |change: &&Change| facts.keyed().any(|copy| change.revision > copy.review.settled);

    facts.logs().any(|log| facts.missing_from(log).any(is_left_to_user))
        || (marks_changes && facts.unsent().filter(is_in_keyed_copy).any(is_left_to_user))
}

/// Whether a change is more than a suspicion, and its source has not marked it as safe to repair.
fn is_unconfirmed(change: &Change) -> bool {
    change.log_repair.is_none() && !change.is_suspicion()
}

/// Whether the source's rows are certainly the right ones after a change, and their repair deletes none without evidence.
/// A row that no longer fits the copy's columns fails the repair, and not the sink.
fn is_safe_in_plain_copy(change: &Change) -> bool {
    use ChangeSubject::{
        AddedColumn, CapturedColumn, Converted, New, RelabelledColumn, RenamedColumn, RetypedColumn, Rewritten,
        SkippedTruncation,
    };

    let has_known_cause = match change.subject {
        RenamedColumn(_) => true,
        New | SkippedTruncation | Rewritten | Converted | AddedColumn(_) | CapturedColumn(_) | RelabelledColumn(_)
        | RetypedColumn(_) => change.certainty != Certainty::Certain,
        _ => false,
    };
    let keeps_keys = !change.removes_rows || change.subject == SkippedTruncation;

    has_known_cause && keeps_keys && !change.needs_confirmation
}
