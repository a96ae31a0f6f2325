//! Combines all that follows from a table's facts: its steps, its reports, and the changes that need nothing more.

use super::{
    changed_table::ChangedTable,
    diagnosis::{Condition, Diagnosis},
    facts::{CopyFacts, Loss, TableFacts, is_rename, last_revision},
    needs_user::NeedsUser,
    planner::{Trigger, plan},
    steps::{Step, Steps},
    wording::{self, Wording},
};
use levada_connector_api::Diagnostic;
use levada_table_sync::{
    RestoreSuspicion, Review, SuspicionKind,
    change::{Change, ChangeSubject},
    kinds,
};

/// The result for one table.
#[derive(Debug, Default)]
pub struct Assessment {
    /// What users have to know. It may be [empty](ChangedTable::is_empty).
    pub report: ChangedTable,
    /// What the worker has to do.
    pub steps: Vec<Step>,
    /// What the health of change logs says about the table, with the name of each sink.
    pub log_reports: Vec<(String, Diagnostic)>,
    /// Why a user has to decide on the repair of an outdated change log, unless its rows are on their way.
    pub(crate) needs_user: Option<NeedsUser>,
    /// The change logs that have the current rows again but lack some history.
    pub(crate) lost_history: Vec<(String, Loss)>,
    /// What has happened to the table and needs no action.
    pub news: Vec<String>,
    /// What to merge into the source's review, if every copy has been found equal since the last open change.
    pub settlement: Option<Review>,
}

impl TableFacts {
    /// The table's report and its next steps.
    pub fn assess(&self) -> Assessment {
        let diagnosis = Diagnosis::of(self);
        let decision = plan(self, Trigger::Change);
        let steps = Steps::of(self, &diagnosis, &decision);

        let (news, notices): (Vec<_>, Vec<_>) = self.record.notices(&self.own).partition(|notice| self.is_news(notice));
        let news: Vec<_> = news.into_iter().filter(|notice| notice.revision > self.own.settled).collect();

        // While comparisons can still clear a suspected restore, no user has to act.
        let is_left = diagnosis.restore.is_none() && diagnosis.outdated_logs.iter().any(|log| !log.is_refilling);

        let wording = Wording { facts: self, diagnosis: &diagnosis, decision: &decision };
        Assessment {
            report: wording.table_report(&notices, &steps.waiting),
            steps: steps.due,
            log_reports: wording.log_reports(),
            needs_user: decision.as_ref().err().filter(|_| is_left).cloned(),
            lost_history: self.lost_history(),
            news: wording::news(&self.record.table, &news),
            settlement: self.settlement(&diagnosis, &news),
        }
    }

    /// The signal for a question of which the source does not know yet. It would delete those rows when it next sends all.
    pub(crate) fn unrecorded_question(&self) -> Option<RestoreSuspicion> {
        let revision = self.question().filter(|revision| *revision > self.record.doubts().last)?;
        Some(RestoreSuspicion { kind: SuspicionKind::ExtraRows, table: self.record.table.clone(), revision })
    }

    /// Whether the repair of a plain copy waits for the next listing of consumer groups.
    pub(crate) fn waits_for_readers(&self) -> bool {
        let is_plain = !self.source.replaces_copies && (!self.has_log() || self.is_renamed_only_in_keyed());

        is_plain
            && self.keyed_objection.as_ref().is_some_and(NeedsUser::is_about_readers)
            && self.keyed().any(|copy| self.differs(copy) || self.missing_from(copy).any(is_rename))
    }

    /// A change log is meant to keep what its table has dropped. Only a copy of the current rows then needs a decision.
    /// Lost history is a note of each log, so the source does not repeat it.
    fn is_news(&self, notice: &Change) -> bool {
        let is_harmless_drop = notice.is_about_drop() && !self.has_keyed_copy();
        self.feeds_log() && (notice.subject == ChangeSubject::Unpublished || is_harmless_drop)
    }

    /// The `news` are settled with the changes, so that a restart does not repeat them.
    fn settlement(&self, diagnosis: &Diagnosis<'_>, news: &[&Change]) -> Option<Review> {
        // A dropped table has lost its changes, but its copies still have the doubted rows.
        let has_open_doubt = self.last_doubt() > self.own.settled.max(self.own.dismissed);

        let has_open_change = self.open().next().is_some();
        let may_settle = if has_open_change { self.is_corrected_everywhere(diagnosis) } else { !has_open_doubt };
        if !may_settle {
            return None;
        }

        let last = last_revision(self.open().chain(news.iter().copied()))?;
        Some(Review::settled(last))
    }

    fn is_corrected_everywhere(&self, diagnosis: &Diagnosis<'_>) -> bool {
        if !self.source.replaces_copies {
            return self.open_since().is_none();
        }

        let needs_nothing = |(copy, condition): &(&CopyFacts, Condition)| match condition {
            Condition::Current | Condition::SkippedRecords(_) => true,
            Condition::Incomparable => !copy.expects_proof(),
            Condition::Doubted | Condition::Outdated => false,
        };

        // Without a sink the changes stay open, so that one that is added later loses the deleted rows too.
        !diagnosis.keyed.is_empty() && diagnosis.keyed.iter().all(needs_nothing)
    }

    /// The report of a change ends once the current rows are right, so each loss needs one of its own.
    fn lost_history(&self) -> Vec<(String, Loss)> {
        if !self.feeds_log() || self.record.is_gone {
            return Vec::new();
        }

        let mut lost = Vec::new();
        for log in self.logs().filter(|log| log.application.is_none()) {
            let losses = self.losses(self.corrected_in(log)).chain(self.unpublished_loss());
            lost.extend(losses.map(|loss| (log.name.clone(), loss)));
        }
        lost
    }

    /// What the table has missed while it was unpublished. The source sends its rows again, so there is no repair to wait for.
    fn unpublished_loss(&self) -> Option<Loss> {
        let notice = self.record.notices(&self.own).find(|notice| notice.subject == ChangeSubject::Unpublished)?;
        (notice.revision > self.own.settled).then_some(Loss::OfTable(notice.revision))
    }

    /// Whether one of the source's `dismissals` covers the loss. Earlier releases reported it there, and not in the sinks.
    pub(crate) fn is_loss_dismissed(&self, dismissals: &[String]) -> bool {
        if self.unsent().any(|change| change.has_own_id) {
            return false;
        }

        let texts: Vec<_> = self.unsent().map(|change| change.text.as_str()).collect();
        let report = Diagnostic::note("").with_kind(kinds::TABLE_CHANGED).with_table(&self.record.table);
        self.record.is_dismissed(&report.with_occurrence(texts.join("; ")), dismissals)
    }
}
