//! Follows a comparison of some copies, and decides which changes its result settles.

use super::{
    command::{Command, Response},
    turn::Turn,
};
use crate::{
    pipeline::{Pipeline, Sink},
    planning::{Check, Deletes, unaffected_range},
};
use levada_connector_api::TableCondition;
use levada_status::repairs::{CompareRequest, Compared, Ticket};
use levada_table_format::records::DeleteLimit;
use levada_table_sync::{Outcome, Review, Revision, TableRecord, Verdict, change::ChangeSubject};
use std::collections::{BTreeMap, BTreeSet};

/// A source's tables before their copies in one sink are compared. A later change stays open, whatever the result.
pub struct Baseline {
    is_mirror: bool,
    /// Each table's name, its topic key, and its revision.
    tables: Vec<(String, String, Revision)>,
}

impl Baseline {
    /// `known` has the sink's reviews of the source's tables.
    pub fn new<'a>(
        records: impl IntoIterator<Item = &'a TableRecord>,
        is_mirror: bool,
        known: &BTreeMap<String, Review>,
    ) -> Self {
        let entry = |record: &TableRecord| {
            let name = record.topic_key(is_mirror);
            let revision = known.get(&name).cloned().unwrap_or_default().baseline(record.revision);
            (record.table.clone(), name, revision)
        };

        // The former name of a renamed table has the same topic, and so the same reviews.
        let changed = records.into_iter().filter(|record| record.has_changes() && !record.is_gone);
        Self { is_mirror, tables: changed.map(entry).collect() }
    }

    /// What the sink has to store for these outcomes. `known` has its reviews as they are now.
    pub fn reviews(
        &self,
        outcomes: &BTreeMap<String, Outcome>,
        is_repair: bool,
        known: &BTreeMap<String, Review>,
    ) -> Vec<(String, Review)> {
        let review = |(table, name, revision): &(String, String, Revision)| {
            let before = known.get(name).cloned().unwrap_or_default();
            Some((name.clone(), before.compared(*revision, outcomes.get(table)?, is_repair, self.is_mirror)))
        };
        self.tables.iter().filter_map(review).collect()
    }
}

/// What is to be compared.
pub(crate) struct Scope {
    pub sink: String,
    pub tables: Vec<String>,
    pub repairs: bool,
    pub limit: DeleteLimit,
    pub is_requested: bool,
}

impl Scope {
    pub(crate) fn of_check(check: &Check, tables: Vec<String>) -> Self {
        let limit = check.repair.map(Deletes::limit).unwrap_or_default();
        Self { sink: check.sink.clone(), tables, repairs: check.repair.is_some(), limit, is_requested: false }
    }
}

/// A comparison that the worker runs.
pub(crate) struct Comparison {
    ticket: Ticket,
    sink: String,
    repairs: bool,
    baseline: Baseline,
    /// The names under which it has requested the tables, by their topic keys.
    names: BTreeMap<String, String>,
    is_cancelled: bool,
}

impl Comparison {
    pub(crate) fn start(turn: &mut Turn<'_>, scope: &Scope) -> Self {
        let pipeline = turn.pipeline;
        let sink = pipeline.sink(&scope.sink);

        let tables: BTreeSet<_> = scope.tables.iter().collect();
        let records = pipeline.records.iter().filter(|record| tables.contains(&record.table));
        let no_reviews = BTreeMap::new();
        let known = sink.map_or(&no_reviews, |sink| &sink.connector.reviews);
        let baseline = Baseline::new(records.clone(), pipeline.is_mirror(), known);
        let names = records.clone().map(|record| (pipeline.topic_key(record), record.table.clone())).collect();

        // Any other limit on deletes is a share of the rows that were compared (invariant 15).
        let mut unaffected = BTreeMap::new();
        if scope.repairs && !scope.is_requested && scope.limit == DeleteLimit::UNLIMITED {
            for record in records {
                let range = unaffected_range(&turn.consumers.facts(record), &scope.sink);
                unaffected.extend(range.map(|range| (record.table.clone(), range)));
            }
        }

        let ticket = turn.tickets.draw();
        turn.commands.push(Command::Compare(CompareRequest {
            ticket,
            sink: scope.sink.clone(),
            names_source: sink.is_some_and(|sink| !pipeline.feeds(sink)),
            tables: scope.tables.clone(),
            repairs: scope.repairs,
            max_deletes: scope.limit.max_deletes(),
            is_requested: scope.is_requested,
            unaffected,
            audit: None,
        }));
        Self { ticket, sink: scope.sink.clone(), repairs: scope.repairs, baseline, names, is_cancelled: false }
    }

    /// The names under which it has requested the tables that are renamed by now, with their present names.
    pub(crate) fn renames(&self, pipeline: &Pipeline) -> BTreeMap<String, String> {
        let rename = |(key, now): (&str, &TableRecord)| {
            Some((self.names.get(key).filter(|name| **name != now.table)?.clone(), now.table.clone()))
        };
        pipeline.renamed().into_iter().filter_map(rename).collect()
    }

    pub(crate) fn cancel(&mut self, commands: &mut Vec<Command>) {
        if !self.is_cancelled {
            self.is_cancelled = true;
            commands.push(Command::CancelComparison(self.ticket));
        }
    }

    /// Stores and returns the outcome of each table that has kept its name, once the comparison has ended.
    pub(crate) fn finish(&self, turn: &mut Turn<'_>) -> Option<BTreeMap<String, Outcome>> {
        let compared = turn.responses.iter().find_map(|response| match response {
            Response::Compared(ticket, compared) if *ticket == self.ticket => Some(compared),
            _ => None,
        })?;

        let pipeline = turn.pipeline;
        let Some(sink) = pipeline.sink(&self.sink) else { return Some(compared.outcomes.clone()) };

        let mut outcomes = self.outcomes(pipeline, sink, compared);

        // Under its former name, the run has found no table or another one. That must not count as a failed attempt.
        let renames = self.renames(pipeline);
        outcomes.retain(|table, _| !renames.contains_key(table));
        if !self.is_cancelled {
            turn.store_reviews(&self.sink, self.baseline.reviews(&outcomes, self.repairs, &sink.connector.reviews));
        }
        Some(outcomes)
    }

    fn outcomes(&self, pipeline: &Pipeline, sink: &Sink, compared: &Compared) -> BTreeMap<String, Outcome> {
        let mut outcomes = compared.outcomes.clone();

        // The scan of a log fails at an event that identifies no row, so a busy table needs no exact comparison for that.
        if self.repairs && sink.is_change_log() {
            for record in pipeline.records.iter().filter(|record| compared.counted.contains(&record.table)) {
                if record.changes.iter().any(|change| change.subject == ChangeSubject::Unchecked) {
                    outcomes.insert(record.table.clone(), Outcome { verdict: Verdict::Equal, ..Outcome::default() });
                }
            }
        }

        if !(self.repairs && pipeline.is_mirror() && sink.connector.is_mirror) {
            return outcomes;
        }

        // A resynchronization has replaced the rows that were only counted, unless the sink has discarded it.
        for (table, outcome) in &mut outcomes {
            if compared.counted.contains(table) {
                *outcome = Outcome { verdict: Verdict::Equal, ..Outcome::default() };
            }
        }
        for fault in sink.connector.faults_of(TableCondition::ReloadDiscarded) {
            if let Some(outcome) = fault.diagnostic.table.as_ref().and_then(|table| outcomes.get_mut(table)) {
                outcome.verdict = Verdict::Different;
                outcome.reason = fault.reason();
            }
        }
        outcomes
    }
}
