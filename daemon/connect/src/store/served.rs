//! What the Iceberg catalog serves of a sink: which tables, and at which moments (invariant 24). These are stored formats.

use levada_connector_api::Diagnostic;
use levada_status::{MAX_RECORDED_TABLES, standing::Reason};
use levada_table_format::is_default;
use levada_table_sync::{Revision, consistency::Moment, target::warehouse::ServedTime};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// With the default commit interval, the earlier moments have expired.
const MAX_TIMES: usize = 48;
/// How long the tables keep a moment after its replacement, for running queries and pinned readers.
const REPLACED_MS: i64 = 30 * 60_000;
/// How long a failing table keeps its last whole version. It keeps all later snapshots too, which slows its commits.
const FAILING_MS: i64 = 24 * 3_600_000;

/// States that a sink's table has been whole, and that its source still captures it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServedTable {
    /// The sink's name.
    pub sink: String,
    /// The `exclusive_output` that the sink declared. The status record says nothing about another warehouse.
    pub output: Option<String>,
    /// The source's name.
    pub source: String,
    /// The table's topic.
    pub topic: String,
    /// Its qualified name in the source, unless [`ServedMoments::names`] has a newer one.
    pub table: String,
    /// See [`ServedName::named_topic`].
    #[serde(skip_serializing_if = "is_default")]
    pub named_topic: Option<String>,
    /// Its snapshots from this time on have all its rows, and nothing that its masks and its row filter hide. It is in
    /// milliseconds since the epoch.
    pub whole_ms: i64,
    /// The revision of the last mask or row filter that has raised that time, or 0.
    #[serde(skip_serializing_if = "is_default")]
    pub hiding_revision: Revision,
}

/// What a table was called at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServedName {
    /// Its qualified name in the source.
    pub table: String,
    /// The topic that this name would have before transforms, if the table has kept another one.
    #[serde(skip_serializing_if = "is_default")]
    pub named_topic: Option<String>,
}

impl ServedTable {
    /// Its name.
    pub fn name(&self) -> ServedName {
        ServedName { table: self.table.clone(), named_topic: self.named_topic.clone() }
    }

    /// The same table under another name.
    #[must_use]
    pub fn named(self, ServedName { table, named_topic }: ServedName) -> Self {
        Self { table, named_topic, ..self }
    }

    /// Whether its snapshot of this time may have what a later mask or row filter hides (invariant 16).
    pub fn is_hidden_at(&self, time_ms: i64) -> bool {
        self.hiding_revision > 0 && time_ms < self.whole_ms
    }
}

/// The last moments of a sink of current tables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServedMoments {
    /// See [`ServedTable::output`].
    pub output: Option<String>,
    /// The source whose commits they follow.
    pub source: String,
    /// The newest one.
    pub last: Moment,
    /// The names at that moment which the [`ServedTable`]s may not have yet, by topic. So a name changes with its moment.
    #[serde(skip_serializing_if = "is_default")]
    pub names: BTreeMap<String, ServedName>,
    /// Their times, oldest first.
    pub times: Vec<ServedTime>,
    /// Oldest first. Each holds until the next.
    pub verdicts: Vec<StepStatus>,
    /// When a further moment was announced whose time is not chosen yet. Requests wait for it.
    pub announced_ms: Option<i64>,
    /// The notes on the tables that hold the newest moment, or fail at it.
    #[serde(skip_serializing_if = "is_default")]
    pub notes: Vec<Diagnostic>,
    /// The note that the sink has reached no later moment for a long time.
    #[serde(skip_serializing_if = "is_default")]
    pub stall: Option<Diagnostic>,
}

/// Which listed tables are out of step, from one moment on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StepStatus {
    /// The `snapshot_time_ms` of that moment.
    pub from_ms: i64,
    /// The reasons, by topic.
    pub out_of_step: BTreeMap<String, Reason>,
    /// Whether there are too many to name. No table then counts as in step.
    pub is_cut: bool,
    /// Those of them whose loads fail, by topic. Releases up to 0.6.0 have served all.
    #[serde(skip_serializing_if = "is_default")]
    pub failing: BTreeMap<String, FailingTable>,
    /// The new columns that are left out because they lack their values, by topic.
    #[serde(skip_serializing_if = "is_default")]
    pub withheld: BTreeMap<String, Vec<String>>,
}

/// A table whose loads fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailingTable {
    /// The time of the last moment at which it was served.
    pub whole_ms: i64,
    /// When it began to fail.
    pub since_ms: i64,
}

impl StepStatus {
    /// Why the table of a topic is out of step.
    pub fn reason(&self, topic: &str) -> Option<Reason> {
        self.out_of_step.get(topic).copied().or(self.is_cut.then_some(Reason::Unverified))
    }

    fn named_tables(&self) -> usize {
        self.out_of_step.len() + self.withheld.len()
    }
}

impl ServedMoments {
    /// The verdict on the moment with this time, unless it is forgotten.
    pub fn verdict(&self, snapshot_ms: i64) -> Option<&StepStatus> {
        self.verdicts.iter().rfind(|verdict| verdict.from_ms <= snapshot_ms)
    }

    /// The time of the oldest moment that the tables have to keep.
    pub(crate) fn kept_ms(&self, now_ms: i64) -> i64 {
        let is_recent = |pair: &&[ServedTime]| now_ms.saturating_sub(pair[1].effective_ms) < REPLACED_MS;
        self.times.windows(2).find(is_recent).map_or(self.last.snapshot_time_ms, |pair| pair[0].snapshot_ms)
    }

    /// The times of the last whole versions that the failing tables have to keep, by topic.
    pub(crate) fn whole_times(&self, now_ms: i64) -> BTreeMap<String, i64> {
        let failing = self.verdicts.last().into_iter().flat_map(|verdict| &verdict.failing);
        let recent = failing.filter(|(_, table)| now_ms.saturating_sub(table.since_ms) < FAILING_MS);
        recent.map(|(topic, table)| (topic.clone(), table.whole_ms)).collect()
    }

    /// Adds a later moment.
    pub fn push(&mut self, moment: Moment, effective_ms: i64) {
        // Readers take the last entry up to a time, so the times must grow even if a clock has stepped back.
        let earliest_ms = self.times.last().map_or(0, |last| last.effective_ms.saturating_add(1));
        let effective_ms = effective_ms.max(earliest_ms).max(moment.snapshot_time_ms);

        self.times.push(ServedTime { snapshot_ms: moment.snapshot_time_ms, effective_ms });
        self.times.drain(..self.times.len().saturating_sub(MAX_TIMES));
        self.last = moment;
        self.announced_ms = None;
        self.stall = None;
    }

    /// Sets the verdict on the newest moment.
    pub fn judge(&mut self, mut verdict: StepStatus) {
        let from_ms = self.last.snapshot_time_ms;
        self.verdicts.pop_if(|last| last.from_ms == from_ms);

        verdict.from_ms = self.verdicts.last().map_or(from_ms, |last| last.from_ms);
        if self.verdicts.last() != Some(&verdict) {
            self.verdicts.push(StepStatus { from_ms, ..verdict });
        }

        // The status record must fit one Kafka record (invariant 9).
        let named = |verdicts: &[StepStatus]| verdicts.iter().map(StepStatus::named_tables).sum::<usize>();
        while self.verdicts.len() > MAX_TIMES
            || (self.verdicts.len() > 1 && named(&self.verdicts) > MAX_RECORDED_TABLES)
        {
            self.verdicts.remove(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stopped(count: usize) -> StepStatus {
        let out_of_step = (0..count).map(|number| (format!("t{number}"), Reason::Stopped)).collect();
        StepStatus { out_of_step, ..StepStatus::default() }
    }

    #[test]
    fn each_moment_keeps_its_verdict_and_none_is_effective_before_the_previous() {
        let mut served = ServedMoments::default();
        for (snapshot_time_ms, effective_ms, count) in [(10, 50, 0), (20, 40, 1), (30, 60, 1), (70, 65, 0)] {
            served.push(Moment { snapshot_time_ms, ..Moment::default() }, effective_ms);
            served.judge(stopped(count));
        }

        assert_eq!(served.times.iter().map(|time| time.effective_ms).collect::<Vec<_>>(), [50, 51, 60, 70]);
        assert_eq!(
            [9, 10, 30, 70].map(|time| served.verdict(time).map(|verdict| verdict.reason("t0"))),
            [None, Some(None), Some(Some(Reason::Stopped)), Some(None)]
        );

        served.judge(stopped(MAX_RECORDED_TABLES + 1));
        assert_eq!([30, 70].map(|time| served.verdict(time).is_some()), [false, true]);
    }

    #[test]
    fn a_moment_is_kept_while_it_is_served_and_for_half_an_hour_after_its_replacement() {
        let replaced_ms = 100 * REPLACED_MS;
        let mut served = ServedMoments::default();

        served.push(Moment { snapshot_time_ms: 10, ..Moment::default() }, 10);
        assert_eq!(served.kept_ms(replaced_ms), 10);

        served.push(Moment { snapshot_time_ms: replaced_ms, ..Moment::default() }, replaced_ms);
        assert_eq!(served.kept_ms(replaced_ms + REPLACED_MS - 1), 10);
        assert_eq!(served.kept_ms(replaced_ms + REPLACED_MS), replaced_ms);
    }
}
