//! The consumer group positions of sinks. Each worker polls them wherever the tasks run, and REST and
//! metrics read them.

use crate::facts::RunState;
use levada_bus::GroupPosition;
use levada_connect::{
    kinds::UNREAD_RECORDS_DELETED,
    problem::{Problem, ProblemKind},
    task::TaskHealth,
};
use levada_connector_api::{Diagnostic, Remedy, TopicPartition};
use levada_env::{Instant, time::Duration};
use levada_table_format::records::OpenRefill;
use levada_telemetry::plural::counted;
use parking_lot::RwLock;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A transaction that blocks a sink for this long is reported as a note.
const SLOW_TRANSACTION: Duration = Duration::from_secs(5);
/// A transaction of this age is a stall. An exactly-once source keeps a transaction open for up to 15 s by default.
const STUCK_TRANSACTION: Duration = Duration::from_secs(18);

/// The positions of each sink at its last poll.
pub(crate) type Positions = RwLock<BTreeMap<String, Arc<SinkPositions>>>;

/// The result of the last poll of a sink's group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SinkPositions {
    /// Each partition of its topics.
    pub partitions: Vec<GroupPosition>,
    /// Topics of its configuration that do not exist.
    pub missing: Vec<String>,
    /// Whether partitions without a committed offset are read from their start.
    pub from_start: bool,
    /// The refills that a change log's offsets name, by topic. They were read after the positions.
    pub(crate) open_refills: BTreeMap<String, OpenRefill>,
    /// Partitions in which a transaction is open: its first offset, and when that was first seen.
    pub(crate) open_transactions: BTreeMap<TopicPartition, (i64, Instant)>,
    /// When the positions were requested. They include every record from before then.
    pub(crate) requested_at: Option<Instant>,
    /// When the positions were read. A transaction ages only while it is seen to be open.
    pub(crate) read_at: Option<Instant>,
    /// The partitions that make no progress, or too little.
    pub(crate) standstills: Standstills,
    /// For each topic [at risk](Self::topics_at_risk), whether it has had only announcements.
    pub(crate) unwritten: BTreeMap<String, bool>,
}

/// A partition in which records have waited since an earlier poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Standstill {
    /// The committed offset, and since when it has not moved.
    pub offset: i64,
    pub since_ms: i64,
    /// The end of the records that were first seen to wait, and when that was.
    pub end_offset: i64,
    pub waits_since_ms: i64,
    pub looked_up_at_ms: i64,
    pub warning: Option<Diagnostic>,
}

/// The standstills of a sink.
pub(crate) type Standstills = BTreeMap<TopicPartition, Standstill>;

impl SinkPositions {
    /// Notes which partitions end at an open transaction, and since when according to the `previous` positions.
    pub(crate) fn track_transactions(&mut self, previous: Option<&Self>, now: Instant) {
        self.read_at = Some(now);
        for position in self.partitions.iter().filter(|position| position.end < position.high_watermark) {
            let known = previous.and_then(|previous| previous.open_transactions.get(&position.partition));
            let since = known.filter(|(first, _)| *first == position.end).map_or(now, |(_, since)| *since);
            self.open_transactions.insert(position.partition.clone(), (position.end, since));
        }
    }

    /// The topics in which retention has deleted records that the sink has not committed, or is about to.
    pub(crate) fn topics_at_risk(&self) -> BTreeSet<String> {
        let is_at_risk = |position: &&GroupPosition| {
            let is_expiring = self.standstills.get(&position.partition).is_some_and(|it| it.warning.is_some());
            is_expiring || position.committed.unwrap_or(position.first) < position.start
        };
        self.partitions.iter().filter(is_at_risk).map(|position| position.partition.topic.to_string()).collect()
    }

    /// Whether the sink may miss rows if it loses records of a partition.
    pub(crate) fn may_have_rows(&self, partition: &TopicPartition) -> bool {
        self.unwritten.get(&*partition.topic) != Some(&true)
    }

    /// What the positions show to be wrong or at risk (invariant 11).
    pub(crate) fn problems(&self, sink: &str, run: RunState) -> Vec<Problem> {
        let with_rows = self.partitions.iter().filter(|position| self.may_have_rows(&position.partition));
        let mut problems: Vec<_> = with_rows.filter_map(|position| deleted(sink, position, run)).collect();

        let standstills = self.standstills.iter().filter(|(partition, _)| self.may_have_rows(partition));
        let expiring = standstills.filter_map(|(_, standstill)| standstill.warning.clone());
        problems.extend(expiring.map(|warning| ProblemKind::LostRecords.of(warning)));

        if !run.is_suspended() {
            problems.extend(self.blocking_transaction());
        }
        problems
    }

    /// The oldest open transaction, once it has blocked the sink for a while.
    fn blocking_transaction(&self) -> Option<Problem> {
        let (position, age) = self.oldest_transaction().filter(|(_, age)| *age >= SLOW_TRANSACTION)?;

        let TopicPartition { topic, partition } = &position.partition;
        let waiting = counted((position.high_watermark - position.end) as u64, "record waits", "records wait");
        let line = format!(
            "{waiting} behind a transaction that has been open for at least {} s in topic {topic}, partition {partition}, at offset {}; \
             its producer must commit or abort it, or its transaction.timeout.ms must expire",
            age.as_secs(),
            position.end
        );

        let report = if age < STUCK_TRANSACTION { Diagnostic::note(line) } else { Diagnostic::degraded(line) };
        Some(ProblemKind::OpenTransaction.of(report))
    }

    /// Whether an open transaction has blocked the sink for so long that it counts as stalled.
    pub(crate) fn is_blocked(&self) -> bool {
        self.oldest_transaction().is_some_and(|(_, age)| age >= STUCK_TRANSACTION)
    }

    /// The partition with the oldest open transaction, and the age of that transaction.
    fn oldest_transaction(&self) -> Option<(&GroupPosition, Duration)> {
        let opened = self
            .partitions
            .iter()
            .filter_map(|position| Some((position, self.open_transactions.get(&position.partition)?.1)));
        let (position, since) = opened.min_by_key(|(_, since)| *since)?;

        Some((position, self.read_at? - since))
    }

    /// The number of records in a partition that the group has not committed.
    pub fn lag_of(&self, position: &GroupPosition) -> u64 {
        let next = position.committed.unwrap_or(if self.from_start { position.start } else { position.end });
        u64::try_from(position.end.saturating_sub(next)).unwrap_or(0)
    }

    /// The topics that the sink reads. One of `named` counts as existing until a poll has missed it.
    pub(crate) fn existing_topics(&self, named: &[String]) -> Vec<String> {
        if !named.is_empty() {
            let missing = BTreeSet::from_iter(&self.missing);
            return named.iter().filter(|topic| !missing.contains(topic)).cloned().collect();
        }
        let topics: BTreeSet<&str> = self.partitions.iter().map(|position| &*position.partition.topic).collect();
        topics.into_iter().map(str::to_owned).collect()
    }

    /// The total lag of all partitions.
    pub fn lag(&self) -> u64 {
        self.partitions.iter().map(|position| self.lag_of(position)).sum()
    }

    /// The lag of a task's partitions. A failed task's partition stops counting once another task has taken it over.
    pub fn lag_of_task(&self, task: usize, tasks: &[(usize, TaskHealth)]) -> Option<u64> {
        let (_, health) = tasks.iter().find(|(number, _)| *number == task)?;
        let alive = tasks.iter().filter(|(number, health)| *number != task && !health.ended);
        let taken: BTreeSet<&TopicPartition> = alive.flat_map(|(_, health)| &health.partitions).collect();
        let assigned: BTreeSet<&TopicPartition> = health.partitions.iter().collect();
        let of_task = |position: &&GroupPosition| {
            assigned.contains(&position.partition) && !(health.ended && taken.contains(&position.partition))
        };
        health.unread?;
        Some(self.partitions.iter().filter(of_task).map(|position| self.lag_of(position)).sum())
    }
}

/// The records of a partition that were deleted before the sink has committed them.
fn deleted(sink: &str, position: &GroupPosition, run: RunState) -> Option<Problem> {
    let next = position.committed.filter(|next| *next < position.start)?;
    let TopicPartition { topic, partition } = &position.partition;
    let text = format!(
        "{} records of topic {topic}, partition {partition}, were deleted before the sink consumed them \
         (offsets {next} to {}); raise retention.ms or retention.bytes of the topic, or start the sink again \
         sooner",
        position.start - next,
        position.start - 1
    );

    // A running task may have them in its buffer. If not, it reports the gap itself.
    if !run.is_suspended() && run != RunState::Failed {
        return Some(ProblemKind::LostRecords.of(Diagnostic::note(text)));
    }

    let mut report = Diagnostic::degraded(text).with_kind(UNREAD_RECORDS_DELETED).with_topic(&**topic);
    if run.is_suspended() {
        report.remedies.push(Remedy::levada("No repair can begin until you run", "connectors resume", &[sink], &[]));
    }
    Some(ProblemKind::LostRecords.of(report))
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::Severity;

    fn position(partition: i32, committed: Option<i64>) -> GroupPosition {
        let partition = TopicPartition { topic: "t".into(), partition };
        GroupPosition { partition, committed, first: 0, start: 10, end: 50, high_watermark: 50 }
    }

    #[test]
    fn a_transaction_that_stays_open_is_a_note_and_then_a_stall() {
        let (start, mut previous) = (Instant::now(), None);
        let mut poll = |seconds, end| {
            let partitions = vec![GroupPosition { end, high_watermark: 60, ..position(0, None) }];
            let mut positions = SinkPositions { partitions, ..SinkPositions::default() };
            positions.track_transactions(previous.as_ref(), start + Duration::from_secs(seconds));

            let positions = previous.insert(positions);
            let severity = positions.problems("s", RunState::Working).pop().map(|problem| problem.diagnostic.severity);
            (severity, positions.is_blocked())
        };
        assert_eq!(poll(0, 50), (None, false));
        assert_eq!(poll(6, 50), (Some(Severity::Note), false));
        assert_eq!(poll(21, 50), (Some(Severity::Degraded), true));
        assert_eq!(poll(24, 55), (None, false), "another transaction");
        assert_eq!(poll(99, 60), (None, false));
    }

    #[test]
    fn a_paused_sink_that_has_lost_only_announcements_has_no_problem() {
        let mut positions = SinkPositions { partitions: vec![position(0, Some(10))], ..SinkPositions::default() };
        assert!(positions.topics_at_risk().is_empty());

        positions.partitions[0].committed = Some(4);
        assert_eq!(Vec::from_iter(positions.topics_at_risk()), ["t"]);

        for (is_unwritten, problems) in [(false, 1), (true, 0)] {
            positions.unwritten.insert("t".to_owned(), is_unwritten);
            assert_eq!(positions.problems("s", RunState::Paused).len(), problems);
        }
    }

    #[test]
    fn lag_counts_uncommitted_records() {
        let partitions = vec![position(0, Some(45)), position(1, None), position(2, Some(4)), position(3, Some(99))];
        let mut positions = SinkPositions { partitions, from_start: true, ..SinkPositions::default() };
        assert_eq!(positions.lag(), 5 + 40 + 46);

        let [deleted] = &positions.problems("s", RunState::Paused)[..] else { panic!("{positions:?}") };
        let deleted = deleted.message();
        assert!(deleted.starts_with("6 records of topic t, partition 2,") && deleted.contains("4 to 9"), "{deleted}");
        positions.from_start = false;
        assert_eq!(positions.lag(), 5 + 46);
    }

    #[test]
    fn a_failed_task_keeps_its_lag_until_its_partitions_are_reassigned() {
        let positions = SinkPositions {
            partitions: vec![position(0, Some(40)), position(1, Some(49))],
            ..SinkPositions::default()
        };
        let task = |ended, partitions: &[i32]| TaskHealth {
            ended,
            unread: Some(0),
            partitions: partitions.iter().map(|number| position(*number, None).partition).collect(),
            ..TaskHealth::default()
        };
        let lag = |tasks: &[(usize, TaskHealth)]| [0, 1].map(|task| positions.lag_of_task(task, tasks));
        assert_eq!(lag(&[(0, task(true, &[0])), (1, task(false, &[1]))]), [Some(10), Some(1)]);
        assert_eq!(lag(&[(0, task(true, &[0])), (1, task(false, &[0, 1]))]), [Some(0), Some(11)]);
    }
}
