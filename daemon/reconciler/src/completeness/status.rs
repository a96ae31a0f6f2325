//! The status of each table in one sink: its standing, with the figures and the messages that users see beside it.

use super::{
    evidence::{self, StoredTable},
    freshness::{CopyFreshness, Stage},
};
use crate::planning::ChangedTable;
use levada_connector_api::{ItemProgress, Progress, SourceOffset, SourcePartition};
use levada_status::{
    reports::{Feed, Report, TableIndex},
    standing::{Flow, Reason, TableStanding},
};
use levada_table_sync::{
    TableRecord, Verdict,
    source::{Phase, TableCopy},
};
use serde::{Deserialize, Serialize, Serializer};
use std::collections::BTreeMap;

/// One table of a pipeline.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableStatus {
    /// Its qualified name in the source.
    pub table: String,
    /// Its topic.
    pub topic: Option<String>,
    /// The topic that its present name would have, if it has another one, as after a rename.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub named_topic: Option<String>,
    /// Whether it flows, and whether it is right and complete.
    #[serde(flatten, serialize_with = "with_state")]
    pub standing: TableStanding,
    /// The sinks of its pipeline that do not get its changes because of a stop.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stopped_in: Vec<String>,
    /// The records that the source has sent to its topic since the source's tasks have started.
    pub records_sent: Option<u64>,
    /// Why it is stopped or out of date, and what else its users should know.
    pub details: Vec<String>,
    /// The rows that the source has read, while it copies the table.
    pub rows_read: Option<u64>,
    /// Its records that the sink has yet to write.
    pub lag: Option<u64>,
    /// The age of the time until which it is complete. Without one, for how long an overdue or outdated copy has had no
    /// evidence.
    pub age_ms: Option<u64>,
    /// The stage that its copy waits for, if that has lasted longer than the sink's limit.
    pub waits_for: Option<Stage>,
    /// The result of its last verification.
    pub verdict: Option<Verdict>,
    /// When a verification or the audit last found it equal, in milliseconds since the epoch. `None` while it is out of date.
    pub equal_at_ms: Option<i64>,
    /// Whether its copy is audited or has been verified, so that the lack of that time says something.
    #[serde(skip)]
    pub is_compared: bool,
    /// Whether it is too large for the audit's budget.
    pub is_out_of_reach: bool,
    /// Whether its copy shows the applied position. `None` unless a running sink applies whole transactions.
    pub in_step: Option<bool>,
}

/// Writes a standing together with the members `state` and `user_action`, which divide the name of its state.
fn with_state<S: Serializer>(standing: &TableStanding, serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Members<'a> {
        state: String,
        user_action: Option<&'static str>,
        #[serde(flatten)]
        standing: &'a TableStanding,
    }

    let name = standing.state_name();
    let (state, user_action) = match standing.flow {
        Flow::Paused => ("stopped", Some(name)),
        Flow::Ended if standing.reasons.contains(&Reason::Removed) => ("dropped", Some(name)),
        _ => (name, None),
    };
    Members { state: state.replace(' ', "_"), user_action, standing }.serialize(serializer)
}

/// What the comparisons of a copy have proven.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LastEqual {
    /// When it was last found equal, in milliseconds since the epoch.
    pub equal_at_ms: Option<i64>,
    /// Whether it is too large for the audit's budget.
    pub is_out_of_reach: bool,
}

/// What a source and one of its sinks report.
#[derive(Debug, Default)]
pub struct SinkFacts {
    /// Why one of them moves no records.
    pub hindrances: Vec<Reason>,
    /// Whether the source streams, and needs no topic for a table. Only a mirror writes a record for a table without rows.
    pub streams_without_topics: bool,
    /// The source's offsets.
    pub offsets: Vec<(SourcePartition, Option<SourceOffset>)>,
    /// The source's progress.
    pub progress: Progress,
    /// The source's changed tables. Only its owner knows all of them, and its reports name only some.
    pub changes: Vec<ChangedTable>,
    /// The source's reports.
    pub source_reports: Vec<Report>,
    /// The sink's reports.
    pub sink_reports: Vec<Report>,
    /// How the source feeds the sink.
    pub feed: Feed,
    /// The sink's lag by topic.
    pub lags: BTreeMap<String, u64>,
    /// How the sink's copies stand for the source's owner, by source table.
    pub freshness: BTreeMap<String, CopyFreshness>,
    /// The last verdicts by target table. They are only shown, and a wrong table also has a report.
    pub verdicts: BTreeMap<String, Verdict>,
    /// What comparisons have proven, by source table.
    pub proofs: BTreeMap<String, LastEqual>,
}

/// The problems that concern one table.
#[derive(Default)]
struct Problems<'a> {
    of_source: Vec<&'a Report>,
    of_sink: Vec<&'a Report>,
}

impl Problems<'_> {
    fn reasons(&self) -> impl Iterator<Item = Reason> {
        self.of_source.iter().chain(&self.of_sink).filter_map(|problem| Reason::of_report(problem))
    }

    /// The lines for users. A problem that the health omits counts only if its connector has no other.
    fn details(&self) -> Vec<String> {
        // The table's changes say the same, without a command for all its sinks.
        let is_stop = |problem: &Report| Reason::of_report(problem).is_some_and(Reason::stops_table);
        let is_repeated = |problem: &Report| problem.kind.is_conclusion() && !is_stop(problem);
        let of_source: Vec<_> = self.of_source.iter().copied().filter(|problem| !is_repeated(problem)).collect();

        let mut details = Vec::new();
        for problems in [&of_source, &self.of_sink] {
            let has_listed = problems.iter().any(|problem| problem.is_listed);
            let shown = problems.iter().filter(|problem| problem.is_listed || !has_listed);
            details.extend(shown.map(|problem| problem.diagnostic.to_string()));
        }
        details
    }
}

impl SinkFacts {
    /// The status of each table, sorted by name.
    pub fn tables(&self) -> Vec<TableStatus> {
        let copies = self.copies();
        let names = copies.iter().map(|(table, copy)| ((*table).to_owned(), Vec::from_iter(topic_of(copy))));
        let index = TableIndex::new(self.feed.clone(), names.collect());

        let mut verdicts = BTreeMap::new();
        for (name, verdict) in &self.verdicts {
            for table in index.stored_as(name) {
                let worst = verdicts.entry(table.as_str()).or_insert(*verdict);
                *worst = Verdict::max(*worst, *verdict);
            }
        }

        let unfinished = self.progress.items.iter().filter(|item| !item.finished);
        let reads: BTreeMap<_, _> = unfinished.map(|item| (item.name.as_str(), item)).collect();
        let changes: BTreeMap<_, _> = self.changes.iter().map(|change| (change.table.as_str(), change)).collect();

        let named_topics: BTreeMap<_, _> = self.offsets.iter().filter_map(named_topic).collect();

        let mut problems = self.problems(&index);
        let mut tables = Vec::new();
        for (&table, copy) in &copies {
            let problems = problems.remove(table).unwrap_or_default();
            let status = self.table(table, copy, &problems, reads.get(table).copied(), changes.get(table).copied());
            let proof = self.proofs.get(table);
            let is_outdated = status.standing.is_out_of_date();

            tables.push(TableStatus {
                named_topic: named_topics.get(table).map(|topic| (*topic).to_owned()),
                verdict: verdicts.get(table).copied(),
                equal_at_ms: proof.and_then(|proof| proof.equal_at_ms).filter(|_| !is_outdated),
                is_compared: proof.is_some() || is_outdated,
                is_out_of_reach: proof.is_some_and(|proof| proof.is_out_of_reach),
                ..status
            });
        }
        tables
    }

    /// The status of each of these topics. They stand for the tables of a source that stores nothing about any.
    pub fn topics(&self, topics: &[String]) -> Vec<TableStatus> {
        let names = topics.iter().map(|topic| (topic.clone(), vec![topic.clone()]));
        let index = TableIndex::new(self.feed.clone(), names.collect());
        let mut problems = self.problems(&index);

        let describe = |topic: &String| {
            let problems = problems.remove(topic.as_str()).unwrap_or_default();

            TableStatus {
                table: topic.clone(),
                topic: Some(topic.clone()),
                standing: TableStanding::of(problems.reasons().chain(self.hindrances.iter().copied()), None),
                details: problems.details(),
                lag: self.lags.get(topic).copied(),
                ..TableStatus::default()
            }
        };
        topics.iter().map(describe).collect()
    }

    /// The tables that the source has stored, or is reading.
    fn copies(&self) -> BTreeMap<&str, TableCopy> {
        let stored = self.offsets.iter().filter_map(|(partition, history)| {
            let history = history.as_ref()?;
            Some((TableRecord::name_and_topic(partition, history)?.0, TableCopy::from_offset(history.clone())))
        });
        let mut copies: BTreeMap<_, _> = stored.collect();

        for item in self.progress.items.iter().filter(|item| !item.finished) {
            copies.entry(&item.name).or_default();
        }

        copies.retain(|_, copy| copy.phase() != Phase::Vacated);
        copies
    }

    fn problems<'a>(&'a self, index: &'a TableIndex) -> BTreeMap<&'a str, Problems<'a>> {
        let assign = |reports: &'a [Report]| index.assign(reports.iter().filter(|report| report.is_problem()));

        let mut problems = BTreeMap::<_, Problems<'_>>::new();
        for (table, reports) in assign(&self.source_reports) {
            problems.entry(table).or_default().of_source = reports;
        }
        for (table, reports) in assign(&self.sink_reports) {
            problems.entry(table).or_default().of_sink = reports;
        }
        problems
    }

    /// A table's status, without its verdict.
    fn table(
        &self,
        table: &str,
        copy: &TableCopy,
        problems: &Problems<'_>,
        read: Option<&ItemProgress>,
        change: Option<&ChangedTable>,
    ) -> TableStatus {
        let topic = topic_of(copy);
        let lag = topic.as_ref().and_then(|topic| self.lags.get(topic)).copied();
        let freshness = self.freshness.get(table);

        let has_changed = change.is_some_and(|change| !change.causes.is_empty());
        let mut reasons = evidence::of_stored_table(&StoredTable {
            name: table,
            phase: copy.phase(),
            is_being_read: read.is_some(),
            has_changed,
            is_awaited: !self.streams_without_topics && (lag.is_none() || copy.phase() != Phase::Following),
            source_problems: &problems.of_source,
        });
        reasons.extend(problems.reasons());
        reasons.extend(&self.hindrances);

        let standing = match freshness {
            Some(copy) => copy.standing.with(reasons),
            None => TableStanding::of(reasons, None),
        };

        let mut details = problems.details();
        if !has_changed {
            details.extend(freshness.and_then(|copy| copy.cause.clone()));
        }
        details.extend(change.into_iter().flat_map(|change| change.causes.iter().chain(&change.notices)).cloned());

        let has_age = |copy: &&CopyFreshness| {
            let is_outdated = standing.flow < Flow::Reading && standing.is_out_of_date() && copy.age_ms > 0;
            standing.complete_until_ms.is_some() || copy.waits_for.is_some() || is_outdated
        };
        let age_ms = freshness.filter(has_age).map(|copy| copy.age_ms);

        TableStatus {
            table: table.to_owned(),
            topic,
            standing,
            details,
            rows_read: read.map(|item| item.rows.done),
            lag,
            age_ms,
            waits_for: freshness.and_then(|copy| copy.waits_for),
            ..TableStatus::default()
        }
    }
}

/// The name of the table with this offset and its [`TableStatus::named_topic`], without parsing its whole history.
fn named_topic((partition, history): &(SourcePartition, Option<SourceOffset>)) -> Option<(&str, &str)> {
    let history = history.as_ref()?;
    Some((TableRecord::name_and_topic(partition, history)?.0, history.get("named_topic")?.as_str()?))
}

/// `None` until the source has stored the table.
fn topic_of(copy: &TableCopy) -> Option<String> {
    Some(copy.topic().to_owned()).filter(|topic| !topic.is_empty())
}
