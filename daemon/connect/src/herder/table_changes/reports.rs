//! Updates and dismisses the reports of a source's changed tables.

use super::{comparison::store, consumers::Consumers};
use crate::{
    herder::{
        error::HerderError,
        handle::HerderHandle,
        mirror_reports,
        table_reports::{self, Step, notices, open_changes},
    },
    store::{Review, TableRecord},
};
use levada_connector_api::{Diagnostic, DiagnosticKind, Remedy};
use levada_connector_cdc::mirror::resync_remedy;
use levada_env::{Clock, RealClock};
use std::collections::BTreeSet;

/// The comparison or repair of a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Check {
    pub sink: String,
    /// The source, if the verification has to name it.
    pub named_source: Option<String>,
    pub repairs: bool,
    /// Whether the catalog shows that any number of rows may be gone.
    pub has_lost_rows: bool,
}

/// The next step for one table.
pub(super) struct Due {
    pub record: TableRecord,
    /// `None` if the source has to send the rows again.
    pub check: Option<Check>,
    /// Whether it must not share a run: a table that the sink may lack, or that had no result before, must not keep others
    /// from theirs.
    pub is_alone: bool,
    /// When it last had no result.
    pub attempted_ms: i64,
}

impl HerderHandle {
    /// Dismisses the current changes of tables, or of all reported ones if `tables` is empty. Returns the tables' names.
    pub async fn dismiss_table_changes(&self, source: &str, tables: &[String]) -> Result<Vec<String>, HerderError> {
        self.view.config_of(source)?;
        self.assess_tables(source).await;
        let reports = self.view.changed_tables(source);
        let reported: Vec<_> = reports.iter().map(|report| report.table.clone()).collect();
        let mut names = if tables.is_empty() { reported.clone() } else { Vec::new() };
        for table in tables {
            let unknown = || HerderError::NotFound(format!("Connector {source} reports no change of a table {table}"));
            names.push(find_table(table, reported.iter())?.ok_or_else(unknown)?);
        }
        if let Some(held) = reports.iter().find(|report| report.needs_confirmation && names.contains(&report.table)) {
            return Err(HerderError::BadRequest(format!(
                "Connector {source} holds table {}, and a dismissal would hide that; resynchronize the table, or exclude it",
                held.table
            )));
        }
        let records = self.offset_store.changed_tables.of(source).into_iter();
        let reviews = records.filter(|record| names.contains(&record.table)).map(|record| {
            let review =
                Review { dismissed_ms: record.last_ms(), dismissed_at_ms: RealClock.wall_ms(), ..Review::default() };
            ((source.to_owned(), record.review_name(self.view.is_mirror(source))), review)
        });
        let stored = self.view.statuses.reviews.add(source, reviews.collect());
        self.view.statuses.write_notes(vec![stored]).await?;
        self.view.events.add(source, "dismissal", None, format!("changes of tables dismissed: {}", names.join(", ")));
        self.assess_tables(source).await;
        Ok(names)
    }

    /// Called before a source's offsets are reset. Its reports end with them, and its next snapshot has no event for a deleted
    /// row. So both become gaps of the sinks that have copied its tables (invariant 17).
    pub(in crate::herder) async fn remember_source_reset(&self, source: &str) -> Result<(), HerderError> {
        let (view, stored) = (&*self.view, self.offset_store.all(source).await?);
        let (consumers, reports) = (Consumers::of(view, &self.options, source).await, view.changed_tables(source));
        let gap =
            |report: Diagnostic| report.with_kind(DiagnosticKind::GAP).with_occurrence(RealClock.wall_ms().to_string());
        let mut sinks = BTreeSet::new();
        for record in TableRecord::all(&stored).filter(|record| !record.is_gone && consumers.is_current(record)) {
            let table = &record.table;
            let open = reports.iter().find(|report| report.table == *table && !report.causes.is_empty());
            for sink in consumers.keyed(&record).into_iter().filter(|sink| !view.topics(&sink.name).is_empty()) {
                if let Some(causes) = open.filter(|_| sink.is_direct).map(|report| report.causes.join("; ")) {
                    let text = format!(
                        "its copy of {table} was not corrected before the offsets of {source} were reset: {causes}"
                    );
                    let report = gap(Diagnostic::degraded(text)).with_table(table).with_topic(&record.topic);
                    view.statuses
                        .put_gap(&sink.name, &report.with_remedy(resync_remedy("Run", Some(source), table, None)));
                }
                sinks.insert(sink.name);
            }
        }
        for sink in sinks {
            let text = format!(
                "the offsets of source {source} were reset, so rows that it has deleted may remain in the target"
            );
            let repair = Remedy::levada("after its snapshot, run", "verify", &[&sink], &["--repair"]);
            view.statuses.put_gap(&sink, &gap(Diagnostic::note(text)).with_remedy(repair));
        }
        Ok(())
    }

    /// Removes the comparisons of a deleted sink. Those of a source stay, like the offsets that they refer to.
    pub(in crate::herder) async fn forget_reviews(&self, sink: &str) {
        if let Some(tombstone) = self.view.statuses.reviews.remove(sink)
            && let Err(error) = self.view.statuses.write_notes(vec![tombstone]).await
        {
            tracing::warn!(connector = sink, %error, "the reviews of changed tables could not be removed");
        }
    }

    /// Updates a source's reports. Returns the steps that they need, the most urgent first.
    pub(super) async fn assess_tables(&self, source: &str) -> Vec<Due> {
        let (view, is_mirror) = (&*self.view, self.view.is_mirror(source));
        let is_open = |record: &TableRecord| {
            let own = view.own_review(source, record);
            !(notices(record, &own).notices.is_empty()
                && open_changes(record, &own).is_empty()
                && mirror_reports::holds(record, &own).is_empty())
        };
        let records: Vec<_> = self.offset_store.changed_tables.of(source).into_iter().filter(is_open).collect();
        if records.is_empty() {
            view.changed_tables.write().remove(source);
            return Vec::new();
        }
        let consumers = Consumers::of(view, &self.options, source).await;
        let assess = if is_mirror { mirror_reports::assess } else { table_reports::assess };
        let (mut reports, mut settled, mut due) = (Vec::new(), Vec::new(), Vec::new());
        for record in records.iter().filter(|record| consumers.is_current(record)) {
            let (own, sinks) = (view.own_review(source, record), consumers.keyed(record));
            let assessment = assess(record, &own, &sinks);
            reports.extend(assessment.report);
            let names = || (source.to_owned(), record.review_name(is_mirror));
            settled
                .extend(assessment.settled_ms.map(|settled_ms| (names(), Review { settled_ms, ..Review::default() })));
            for step in assessment.steps {
                let (Step::Compare(index) | Step::Repair(index)) = step else {
                    due.push(Due { record: record.clone(), check: None, is_alone: false, attempted_ms: 0 });
                    continue;
                };
                let Some(sink) = sinks.get(index) else { continue };
                let (repairs, review) = (step == Step::Repair(index), &sink.review);
                let has_lost_rows = repairs
                    && sink.is_direct
                    && open_changes(record, &own)
                        .iter()
                        .any(|change| change.removes_rows && change.at_ms > review.settled_ms);
                let named_source = consumers.source_to_name(&sink.name);
                let undecided = review.undecided.as_ref().filter(|last| last.started_ms >= review.settled_ms);
                due.push(Due {
                    record: record.clone(),
                    check: Some(Check { sink: sink.name.clone(), named_source, repairs, has_lost_rows }),
                    is_alone: !sink.is_direct || undecided.is_some(),
                    attempted_ms: undecided.map_or(0, |last| last.started_ms),
                });
            }
        }
        view.changed_tables.write().insert(source.to_owned(), reports);
        store(view, source, settled).await;
        due.sort_by_key(|due| (due.is_alone, due.attempted_ms));
        due
    }
}

/// The table with this qualified name, or the only one that has this name in any schema.
pub(super) fn find_table<'a>(
    wanted: &str,
    known: impl Iterator<Item = &'a String> + Clone,
) -> Result<Option<String>, HerderError> {
    if known.clone().any(|name| name == wanted) {
        return Ok(Some(wanted.to_owned()));
    }
    let mut found = known.filter(|name| name.split_once('.').is_some_and(|(_, short)| short == wanted));
    match (found.next(), found.next()) {
        (Some(one), Some(other)) => {
            Err(HerderError::BadRequest(format!("{wanted} may be {one} or {other}; name its schema")))
        }
        (one, _) => Ok(one.cloned()),
    }
}
