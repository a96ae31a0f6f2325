//! Decides what the changes of one table mean for its copies.
//!
//! Without `preset=mirror`, the worker compares the copies. It repairs one that differs after a truncation or a change of values,
//! if only keyed sinks receive the rows, and leaves the others to a user. With the preset, the source first sends the rows again,
//! and then each copy is repaired.

use crate::{
    change_log::{ChangeLog, Loss, ManualReason},
    changed_table::ChangedTable,
    schedule::{Cause, Check, Step},
};
use levada_connector_api::Diagnostic;
use levada_table_sync::change::ChangeSubject;
use levada_table_sync::{
    FailedAttempt, Review, Revision, TableRecord,
    change::{
        Certainty::{Certain, Likely, Possible},
        Change,
    },
};

/// A repair counts as failed after this many inconclusive retries, whose pauses add up to an hour. It is retried nevertheless.
pub(crate) const MAX_INCONCLUSIVE: u32 = 10;
/// A repair also counts as failed if it has been inconclusive for the same reason in this many retries, as after a revoked privilege.
const MAX_REPEATS: u32 = 2;

/// Whether a repair whose last comparison was this undecided one counts as failed.
pub(crate) fn is_overdue(attempt: &FailedAttempt) -> bool {
    attempt.is_final || attempt.repeats >= MAX_REPEATS || attempt.number >= MAX_INCONCLUSIVE
}

/// A sink that keeps a table by key.
#[derive(Clone, Debug, Default)]
pub struct KeyedSink {
    /// The connector.
    pub name: String,
    /// Whether it reads the table's own topic. Otherwise the source's transforms may route the rows to it.
    pub is_direct: bool,
    /// Whether it allows automatic comparisons.
    pub compares: bool,
    /// Whether it gives a new column's constant default to the rows that it has.
    pub fills_constants: bool,
    /// Its review of the table.
    pub review: Review,
    /// The end of the last records that it has skipped in the table's topic, while that gap is open.
    pub gap_end_offset: Option<i64>,
    /// What its health says about the table.
    pub obstacle: Option<Obstacle>,
    /// What the table's consumers allow. A mirror's repairs need no consent.
    pub consent: Consent,
}

/// What all consumers of a table allow the worker to send them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Consent {
    /// The table or one of its connectors allows no repair.
    #[default]
    Nothing,
    /// The connectors allow it, but the last listing of consumer groups does not.
    OtherReader(ManualReason),
    /// Rows, but no deletes, because a connector is configured to keep removed rows.
    Writes,
    /// Rows and deletes.
    WritesAndDeletes,
}

/// Why a sink's copy does not become equal by a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The sink has stopped the table. A comparison would only wait, and keep other tables from theirs.
    Stopped,
    /// The sink has discarded a reload. It reports that until a resynchronization, whatever a user dismisses in the source.
    DiscardedReload,
}

/// All that is known of one table.
#[derive(Clone, Debug, Default)]
pub struct TableFacts {
    /// Its changes.
    pub record: TableRecord,
    /// Whether its source has `preset=mirror`.
    pub is_mirror: bool,
    /// The source's review.
    pub own: Review,
    /// The sinks that keep it by key.
    pub sinks: Vec<KeyedSink>,
    /// The sinks with `preset=changes`.
    pub logs: Vec<ChangeLog>,
}

/// The result for one table.
#[derive(Debug, Default)]
pub struct Assessment {
    /// What users have to know. It may be [empty](ChangedTable::is_empty).
    pub report: ChangedTable,
    /// What the worker has to do.
    pub steps: Vec<Step>,
    /// What the health of change logs says about the table, with the name of each sink.
    pub log_reports: Vec<(String, Diagnostic)>,
    /// The change logs that have the current rows again but lack some history.
    pub(crate) lost_history: Vec<(String, Loss)>,
    /// What has happened to the table and needs no action.
    pub news: Vec<String>,
    /// What to merge into the source's review, if every copy has been found equal since the last open change.
    pub settlement: Option<Review>,
}

fn texts<'a>(changes: impl Iterator<Item = &'a Change>) -> Vec<String> {
    changes.map(|change| change.text.clone()).collect()
}

fn last_revision<'a>(changes: impl Iterator<Item = &'a Change>) -> Option<Revision> {
    changes.map(|change| change.revision).max()
}

/// Whether the source's rows are certainly the right ones after a change, and still fit the copy's key and types.
fn is_followed(change: &Change) -> bool {
    use ChangeSubject::{AddedColumn, CapturedColumn, Converted, New, RelabelledColumn, Rewritten, SkippedTruncation};

    let has_known_cause = matches!(
        change.subject,
        New | SkippedTruncation | Rewritten | Converted | AddedColumn(_) | CapturedColumn(_) | RelabelledColumn(_)
    );
    let keeps_keys = !change.removes_rows || change.subject == SkippedTruncation;

    has_known_cause && keeps_keys && change.certainty != Certain && !change.needs_confirmation
}

/// What becomes of a copy that a comparison has found to differ.
enum PlainRepair {
    /// The worker repairs it.
    Due,
    /// The worker would repair it, but for this reason.
    Prevented(String),
    /// Only a user may repair it.
    Manual,
}

impl TableFacts {
    /// The table's report and its next steps.
    pub fn assess(&self) -> Assessment {
        let table = self.record.table.clone();
        let notices = texts(self.record.notices(&self.own).filter(|notice| !self.is_news(notice)));
        let report = ChangedTable { table, notices, ..ChangedTable::default() };
        let mut result = Assessment { report, ..Assessment::default() };
        let holds = texts(self.record.holds(&self.own));
        if !self.is_mirror {
            result.report.max_deletes = self.needed_deletes();
            if !self.record.is_gone {
                self.assess_logs(&mut result);
            }
            self.compare_copies(&mut result);
            self.add_news(&mut result);
        } else if !holds.is_empty() {
            (result.report.causes, result.report.needs_confirmation) = (holds, true);
        } else if !self.record.is_gone && !self.report_restore(&mut result) {
            result.report.max_deletes = self.needed_deletes();
            if !self.send_rows(&mut result) {
                self.repair_copies(&mut result);
                self.repair_gaps(&mut result);
            }
        }
        for KeyedSink { name, .. } in self.sinks.iter().filter(|sink| sink.obstacle == Some(Obstacle::Stopped)) {
            let is_check = |step: &mut Step| step.check.as_ref().is_some_and(|check| check.sink == *name);
            if result.steps.extract_if(.., is_check).count() > 0 && !result.report.causes.is_empty() {
                result.report.remarks.push(format!("that waits until sink {name} resumes the table"));
            }
        }
        result.report.needs_resync = self.sinks.iter().any(|sink| sink.obstacle == Some(Obstacle::DiscardedReload));
        result.report.causes_revision = self.revision_in_id(&result.report.causes);
        result.report.notices_revision = self.revision_in_id(&result.report.notices);
        result
    }

    /// A change log is meant to keep what its table has dropped. Only a copy of the current rows then needs a decision.
    /// Lost history is a finding of each log, so the source does not repeat it.
    fn is_news(&self, notice: &Change) -> bool {
        let needs_no_decision =
            notice.subject == ChangeSubject::Unpublished || (self.sinks.is_empty() && notice.is_about_drop());
        !self.is_mirror && !self.logs.is_empty() && needs_no_decision
    }

    /// Adds the notices that need no action. They are settled with the changes, so that a restart does not repeat them.
    fn add_news(&self, Assessment { news, settlement, .. }: &mut Assessment) {
        let notices = self.record.notices(&self.own);
        let recent: Vec<_> =
            notices.filter(|notice| self.is_news(notice) && notice.revision > self.own.settled).collect();
        news.extend(recent.iter().map(|notice| format!("table {}: {}", self.record.table, notice.text)));

        // A dropped table has lost its changes, but its copies still have the doubted rows.
        let has_nothing_open = self.open().next().is_none() && !self.is_doubted_since(Revision::MIN);
        if let Some(last) = last_revision(recent.into_iter())
            && (settlement.is_some() || has_nothing_open)
        {
            settlement.get_or_insert_default().merge(Review::settled(last));
        }
    }

    /// The revision that distinguishes the changes with these texts from earlier ones that read the same.
    fn revision_in_id(&self, texts: &[String]) -> Option<Revision> {
        last_revision(self.record.changes.iter().filter(|change| change.has_own_id && texts.contains(&change.text)))
    }

    /// Whether a sink that has written the whole topic has all rows of the table.
    pub fn is_settled(&self, sink: &str) -> bool {
        let is_whole = |own: &KeyedSink| own.gap_end_offset.is_none() && self.pending(own).next().is_none();
        self.record.followed_since.is_some()
            && !self.record.has_deferred_change
            && self.sinks.iter().any(|own| own.name == sink && is_whole(own))
    }

    /// Whether a user's resynchronization may delete any number of rows (invariant 15).
    pub fn has_lost_rows(&self) -> bool {
        self.open().any(|change| change.removes_rows) && self.sinks.iter().all(|sink| self.accepts_evidence(sink))
    }

    /// Whether a copy may still have the rows of inheriting tables, which only a user may remove (invariant 15). A
    /// dismissal keeps them.
    pub(crate) fn has_inherited_rows(&self) -> bool {
        let mut reviews = self.sinks.iter().map(|sink| &sink.review).chain(self.logs.iter().map(|log| &log.review));
        reviews.any(|review| Some(review.settled) < self.record.inherited_at)
    }

    /// Whether a change that removes rows explains all extra rows of a copy. It does not explain those of a gap or a
    /// restore, and a routed table may share its copy with others.
    fn accepts_evidence(&self, sink: &KeyedSink) -> bool {
        sink.is_direct && sink.gap_end_offset.is_none() && !self.is_doubted_since(sink.review.settled)
    }

    pub(crate) fn open(&self) -> impl Iterator<Item = &Change> {
        self.record.open_changes(&self.own)
    }

    /// The open changes since a sink's copy was last found equal.
    pub(crate) fn pending(&self, sink: &KeyedSink) -> impl Iterator<Item = &Change> {
        self.open().filter(|change| change.revision > sink.review.settled)
    }

    /// The revision up to which a sink's copy has no open change.
    pub(crate) fn settled_revision(&self, sink: &KeyedSink) -> Revision {
        let settled = sink.review.settled.max(self.own.settled).max(self.own.dismissed);
        if self.pending(sink).next().is_some() { settled } else { self.record.revision }
    }

    /// Whether a sink's last comparison has found differences that are neither corrected nor dismissed.
    pub(crate) fn differs(&self, sink: &KeyedSink) -> bool {
        sink.review.differed > sink.review.settled.max(self.own.settled).max(self.own.accepted)
    }

    /// The limit of deletes that a resynchronization needs for all copies, unless its default is enough.
    fn needed_deletes(&self) -> Option<u64> {
        let differing = self.sinks.iter().filter(|sink| self.differs(sink));
        differing.filter_map(|sink| sink.review.max_deletes).max().filter(|_| !self.has_lost_rows())
    }

    fn send(&self) -> Step {
        Step {
            table: self.record.table.clone(),
            cause: Cause::Change(self.record.revision),
            check: None,
            is_alone: false,
        }
    }

    fn check(&self, sink: &KeyedSink, repairs: bool) -> Step {
        let has_lost_rows =
            repairs && self.accepts_evidence(sink) && self.pending(sink).any(|change| change.removes_rows);
        let check = Some(Check { sink: sink.name.clone(), repairs, has_lost_rows });
        Step { check, is_alone: !sink.is_direct, ..self.send() }
    }

    /// Without the preset: reports the copies that are out of date, and compares those that may be.
    fn compare_copies(&self, Assessment { report, steps, settlement, .. }: &mut Assessment) {
        let in_logs = self.settled_in_logs();

        // The changes after this revision are open for some consumer.
        let mut since = if self.sinks.is_empty() { Revision::MIN } else { Revision::MAX };
        if self.sinks.is_empty() && !self.logs.is_empty() {
            since = if last_revision(self.open()) > Some(in_logs) { in_logs } else { Revision::MAX };
        }
        let mut names_possible = false;
        let mut is_repairing = false;
        for sink @ KeyedSink { name, is_direct, compares, review, .. } in &self.sinks {
            let worst = self.pending(sink).map(|change| change.certainty).max();
            let Some((worst, last)) = worst.zip(last_revision(self.pending(sink))) else { continue };
            since = since.min(review.settled);
            let undecided = FailedAttempt::since(review.undecided.as_ref(), last);
            let can_compare = *compares && !undecided.is_some_and(|attempt| attempt.is_final);
            if self.differs(sink) || (*is_direct && (worst == Certain || (worst == Likely && !can_compare))) {
                match self.plain_repair(sink, last) {
                    PlainRepair::Due => {
                        steps.push(Step { cause: Cause::PlainCopy(self.record.revision), ..self.check(sink, true) });
                        report.remarks.push(format!("the copy in sink {name} is being repaired"));
                        is_repairing = true;
                    }
                    PlainRepair::Prevented(reason) => {
                        report.remarks.push(format!("sink {name} could not be repaired automatically: {reason}"));
                        report.outdated_sinks.push(name.clone());
                    }
                    PlainRepair::Manual => report.outdated_sinks.push(name.clone()),
                }
                names_possible |= worst == Possible;
                continue;
            }
            steps.extend(can_compare.then(|| self.check(sink, false)));
            if let Some(attempt) = undecided.filter(|_| *is_direct) {
                report.remarks.push(format!("the copy in sink {name} could not be compared: {}", attempt.reason));
                names_possible |= worst == Possible;
            } else if can_compare {
                report.remarks.push(format!("the copy in sink {name} is being compared"));
            }
        }
        if !self.logs.is_empty() && self.unsent().any(|change| change.revision > in_logs) {
            since = since.min(in_logs);
        }
        let is_named = |change: &&Change| change.revision > since && (names_possible || change.certainty != Possible);
        report.causes = texts(self.open().filter(is_named));
        if report.causes.is_empty() {
            report.remarks.clear();
        }

        report.is_automatic |= is_repairing && report.outdated_sinks.is_empty();

        let is_open_for_nobody = since == Revision::MAX;
        if is_open_for_nobody {
            *settlement = last_revision(self.open()).map(Review::settled);
        }
    }

    /// Without the preset: decides on a copy that is out of date, and whose `last` open change has this revision
    /// (invariant 15).
    fn plain_repair(&self, sink: &KeyedSink, last: Revision) -> PlainRepair {
        // A rewrite alone may be maintenance. The differences are then a user's own edits of the copy.
        let is_explained = self.pending(sink).any(|change| change.subject != ChangeSubject::Rewritten);
        let keeps_rows = self.has_inherited_rows() || self.doubted_sinks().contains(&sink.name.as_str());
        if !self.differs(sink) || !is_explained || !self.pending(sink).all(is_followed) || keeps_rows {
            return PlainRepair::Manual;
        }

        match &sink.consent {
            Consent::Nothing => return PlainRepair::Manual,
            Consent::OtherReader(reason) => return PlainRepair::Prevented(reason.to_string()),
            Consent::Writes if self.pending(sink).any(|change| change.removes_rows) => return PlainRepair::Manual,
            Consent::Writes | Consent::WritesAndDeletes => {}
        }

        // A repair that has failed is not repeated, because it may have been a user's, with a lower limit on deletes.
        let failed = FailedAttempt::since(sink.review.failed.as_ref(), last);
        let undecided = FailedAttempt::since(sink.review.undecided.as_ref(), last).filter(|last| is_overdue(last));
        failed.or(undecided).map_or(PlainRepair::Due, |attempt| PlainRepair::Prevented(attempt.reason.clone()))
    }

    /// Whether a repair waits for the next listing of consumer groups.
    pub(crate) fn waits_for_readers(&self) -> bool {
        self.sinks.iter().any(|sink| matches!(sink.consent, Consent::OtherReader(_)) && self.differs(sink))
    }

    /// Has the source send the rows again if a change needs that, and returns whether one does.
    fn send_rows(&self, Assessment { report, steps, .. }: &mut Assessment) -> bool {
        let has_differed =
            |change: &Change| self.sinks.iter().any(|sink| change.revision > sink.review.settled && self.differs(sink));
        let may_be_harmless = |change: &Change| change.certainty == Possible || self.is_filled_in(change);
        let is_unsent =
            |change: &&Change| !self.is_repairable(change) && (!may_be_harmless(change) || has_differed(change));
        report.causes = texts(self.open().filter(is_unsent));
        if report.causes.is_empty() {
            return false;
        }

        let Some(last) = last_revision(self.open()) else { return false };
        steps.push(self.send());
        let failed = FailedAttempt::since(self.own.failed.as_ref(), last);
        report.remarks.push(failed.map_or("its rows are being sent again", |failed| &failed.reason).to_owned());
        report.is_automatic = failed.is_none();
        report.outdated_sinks.extend(self.sinks.iter().filter(|_| failed.is_some()).map(|sink| sink.name.clone()));
        true
    }

    /// Whether every sink should have followed a change by DDL alone, and a comparison can prove that.
    fn is_filled_in(&self, change: &Change) -> bool {
        let can_prove = |sink: &KeyedSink| {
            let undecided = FailedAttempt::since(sink.review.undecided.as_ref(), change.revision);
            let is_hopeless = undecided.is_some_and(|attempt| attempt.is_final || attempt.number >= MAX_REPEATS);
            sink.fills_constants && sink.is_direct && sink.compares && !is_hopeless
        };

        change.is_constant && self.logs.is_empty() && !self.sinks.is_empty() && self.sinks.iter().all(can_prove)
    }

    fn is_repairable(&self, change: &Change) -> bool {
        change.is_sparse || change.revision <= self.own.sent
    }

    /// Adds what the copies need after the rows were sent.
    fn repair_copies(&self, Assessment { report, steps, settlement, .. }: &mut Assessment) {
        // Without a sink the changes stay open, so that one that is added later loses the deleted rows too.
        let mut is_settled = !self.sinks.is_empty();
        let mut named_since = Revision::MAX;
        let mut is_unproven = false;
        for sink @ KeyedSink { name, is_direct, compares, review, .. } in &self.sinks {
            let Some(last) = last_revision(self.pending(sink)) else { continue };
            let undecided = FailedAttempt::since(review.undecided.as_ref(), last);
            let can_compare = *compares && !undecided.is_some_and(|attempt| attempt.is_final);
            let needs_repair = self.pending(sink).any(|change| self.is_repairable(change));
            if !(can_compare || (needs_repair && (*is_direct || self.differs(sink)))) {
                // Nothing has shown that the change is harmless.
                if let Some(FailedAttempt { reason, .. }) = undecided.filter(|_| *is_direct && *compares) {
                    report.remarks.push(format!("the copy in sink {name} could not be compared: {reason}"));
                    (is_settled, is_unproven, named_since) = (false, true, named_since.min(review.settled));
                }
                continue;
            }
            is_settled = false;
            steps.extend(can_compare.then(|| self.check(sink, needs_repair)));
            if !needs_repair {
                if self.pending(sink).any(|change| change.is_constant) {
                    named_since = named_since.min(review.settled);
                    report.remarks.push(format!("the copy in sink {name} is being compared"));
                }
                continue;
            }
            named_since = named_since.min(review.settled);
            let failure =
                FailedAttempt::since(review.failed.as_ref(), last).or(undecided.filter(|last| is_overdue(last)));
            let failure = failure.map(|failure| failure.reason.as_str());
            if let Some(reason) = failure.or((!compares).then_some("it has verify.table.changes=false")) {
                report.outdated_sinks.push(name.clone());
                report.remarks.push(format!("sink {name} could not be repaired automatically: {reason}"));
            } else {
                let attempt = undecided.map(|last| format!(" (the last attempt was inconclusive: {})", last.reason));
                report
                    .remarks
                    .push(format!("the copy in sink {name} is being repaired{}", attempt.unwrap_or_default()));
            }
        }
        let is_named = |change: &Change| is_unproven || change.is_constant || self.is_repairable(change);
        report.causes = texts(self.open().filter(|change| change.revision > named_since && is_named(change)));
        report.is_automatic = !report.causes.is_empty() && report.outdated_sinks.is_empty() && !is_unproven;

        if is_settled {
            *settlement = last_revision(self.open()).map(Review::settled);
        }
    }

    /// Repairs the copies whose sinks have skipped records. A gap is no evidence of deletes, so the default limit applies
    /// (invariant 15). The sink reports the gap until its copy is equal (invariant 17).
    fn repair_gaps(&self, Assessment { steps, .. }: &mut Assessment) {
        for sink in
            self.sinks.iter().filter(|sink| sink.is_direct && sink.compares && self.pending(sink).next().is_none())
        {
            steps.extend(sink.gap_end_offset.map(|end| Step { cause: Cause::Gap(end), ..self.check(sink, true) }));
        }
    }
}
