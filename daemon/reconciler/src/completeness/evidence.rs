//! Turns each fact about a table into a [`Reason`], from which its [standing](levada_status::standing::TableStanding) follows (invariant 11).
//!
//! The source's owner has the most facts: [`of_mirror`] or [`of_log`] for each copy, and a [`SinkEvidence`] for each sink.
//! Any worker can add [`of_stored_table`], which is all that a pipeline without a preset has.

use super::moment::{Rows, Wait};
use crate::{
    pipeline::{Pipeline, Sink},
    planning::{CopyFacts, TableFacts},
};
use levada_connector_api::TableCondition;
use levada_status::{
    reports::{Report, Subject, TableIndex},
    standing::{Reason, is_allowed_loss},
};
use levada_table_format::calls::EndpointFault;
use levada_table_sync::{UnreadTables, source::Phase};
use std::collections::{BTreeMap, BTreeSet};

/// The reasons whose conditions hold.
fn present<const N: usize>(reasons: [(Reason, bool); N]) -> BTreeSet<Reason> {
    reasons.into_iter().filter(|(_, holds)| *holds).map(|(reason, _)| reason).collect()
}

/// What the source's offsets and the reviews say about a mirror's copy.
pub(crate) fn of_mirror(facts: &TableFacts, sink: &CopyFacts) -> BTreeSet<Reason> {
    // A resynchronization removes the changes whose comparison has found a difference.
    let differs = facts.differs(sink) && facts.missing_from(sink).next().is_some();

    present([
        (Reason::Outdated, differs || sink.gap_end_offset.is_some()),
        (Reason::Resyncing, facts.record.followed_since.is_none()),
    ])
}

/// The same for a table in a change log.
pub(crate) fn of_log(facts: &TableFacts, log: &CopyFacts, unread: &UnreadTables) -> BTreeSet<Reason> {
    present([
        (Reason::Repair, log.is_refilling || facts.awaits_marker(log)),
        (Reason::Outdated, facts.needs_rows(log)),
        (Reason::Snapshot, unread.read_of(&facts.record).is_some()),
    ])
}

/// What the states and the reports of a source and one of its sinks say about their tables.
pub(crate) struct SinkEvidence<'a> {
    pipeline: &'a Pipeline,
    sink: &'a Sink,
    /// The sink's topics that have ever had a record.
    with_records: BTreeSet<&'a str>,
    of_all_tables: BTreeSet<Reason>,
    reports: BTreeMap<&'a str, Vec<&'a Report>>,
}

impl<'a> SinkEvidence<'a> {
    pub(crate) fn new(
        pipeline: &'a Pipeline,
        sink: &'a Sink,
        index: &'a TableIndex,
        with_records: BTreeSet<&'a str>,
    ) -> Self {
        let source = &pipeline.source.connector;

        let mut of_all_tables = present([
            // A list that may be cut proves nothing about the tables that it lacks.
            (Reason::Unverified, source.may_omit_faults || sink.connector.may_omit_faults),
            // The source waits before a gap in its stream, so the database may no longer have its last commits.
            (Reason::Stopped, pipeline.source.gap.is_some()),
            // A user can move the offsets of a sink that has left its group. A mirror stores its own in its target.
            (Reason::Unchecked, !pipeline.is_mirror() && sink.checked_run.is_none()),
        ]);
        of_all_tables.extend(source.hindrance.into_iter().chain(sink.connector.hindrance));

        let reports = index.assign(source.faults.iter().chain(&sink.connector.faults));
        Self { pipeline, sink, with_records, of_all_tables, reports }
    }

    /// The reasons of a table whose rows are in these `topics`.
    pub(crate) fn of(&self, table: &str, topics: &[String]) -> BTreeSet<Reason> {
        let mut reasons = self.without_reports(topics);
        reasons.extend(self.reports_of(table).filter_map(Reason::of_report));
        reasons
    }

    /// Adds what speaks against the `rows` of such a table, and what has to happen then.
    pub(crate) fn add_to(&self, rows: &mut Rows, table: &str, topic_key: &str, topics: &[String]) {
        let reports = || self.reports_of(table).filter(|report| !is_allowed_loss(&report.diagnostic));
        rows.reasons.extend(self.without_reports(topics));
        rows.reasons.extend(reports().filter_map(Reason::of_report));

        // A store that does not respond may do so at the next retry.
        let is_lasting_stop = |report: &Report| {
            Reason::of_report(report) == Some(Reason::Stopped)
                && EndpointFault::of(&report.diagnostic) != Some(EndpointFault::Unavailable)
        };

        // No repair follows a verification that a user has started.
        let differs = self.sink.gaps.differences.values().any(|differing| differing == table);
        let mut refills = self.pipeline.repairs.iter().flat_map(|repairs| &repairs.refills);
        let is_left_to_user = differs && !refills.any(|refill| refill.tables.contains_key(topic_key));

        if self.pipeline.source.gap.is_some() {
            rows.wait = Wait::Source;
        } else if is_left_to_user || reports().any(is_lasting_stop) {
            rows.wait = rows.wait.max(Wait::User);
        }
    }

    fn reports_of(&self, table: &str) -> impl Iterator<Item = &'a Report> {
        self.reports.get(table).into_iter().flatten().copied()
    }

    fn without_reports(&self, topics: &[String]) -> BTreeSet<Reason> {
        let is_written = |topic: &String| self.pipeline.source.connector.topics.contains(topic);

        // A cut would say that the table has never had a row. Only a working sink gets a gap for a deleted topic, and
        // for a new one only with its first record.
        let is_lost = |topic: &String| is_written(topic) && !self.with_records.contains(topic.as_str());

        let mut reasons =
            present([(Reason::EmptyTopic, !self.pipeline.is_mirror() && topics.first().is_some_and(is_lost))]);
        reasons.extend(&self.of_all_tables);
        reasons
    }
}

/// What any worker can find out about a table that a source has stored, or is reading.
pub(crate) struct StoredTable<'a> {
    pub name: &'a str,
    pub phase: Phase,
    /// Whether the source's progress lists it.
    pub is_being_read: bool,
    /// Whether the source reports a change without row events.
    pub has_changed: bool,
    /// Whether it lacks a first read, or the topic in which the sink would find it.
    pub is_awaited: bool,
    /// The source's problems that concern it.
    pub source_problems: &'a [&'a Report],
}

pub(crate) fn of_stored_table(table: &StoredTable<'_>) -> BTreeSet<Reason> {
    let problems = || table.source_problems.iter().copied();

    // A table that has only left the publication is gone for the source, but the database still has it.
    let is_gone = matches!(table.phase, Phase::Gone | Phase::Superseded);
    let is_uncaptured = problems().any(|problem| names_uncaptured(problem, table.name));

    present([
        (Reason::Dropped, is_gone && !is_uncaptured),
        (Reason::StoppedForUser, table.phase == Phase::Stopped),
        (Reason::Stopped, table.phase != Phase::Following && problems().any(prevents_read)),
        (Reason::Reading, table.is_being_read),
        (Reason::Changed, table.has_changed),
        (Reason::Waiting, table.is_awaited),
    ])
}

/// Whether a problem of the source keeps it from reading a table that it does not follow yet.
fn prevents_read(problem: &Report) -> bool {
    !problem.kind.is_conclusion() && matches!(problem.condition, None | Some(TableCondition::NotCaptured))
}

fn names_uncaptured(problem: &Report, table: &str) -> bool {
    let is_named = |subject: &Subject| matches!(subject, Subject::Table { name, .. } if name == table);
    problem.condition == Some(TableCondition::NotCaptured) && problem.subjects.iter().any(is_named)
}
