//! Evidence that a stage of a mirror or a change log has everything up to some time. Pure.

use crate::TableRecord;
use levada_connector_api::{Gauge, Progress};
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

/// The probes that wait for one stage (invariant 9).
const MAX_PROBES: usize = 64;
const AGE_GAUGE: &str = "evidence_age_ms";
const UPSTREAM_GAUGE: &str = "upstream_waits";
const UNREAD_COUNT_GAUGE: &str = "unread_tables";
const UNREAD_GAUGE: &str = "table_unread";
/// A task's progress has room for a hundred gauges.
const MAX_UNREAD_NAMES: usize = 50;

/// Converts a consumer's position in a log to a time. A probe says where the log ended at a time, and a consumer that has
/// reached that position has everything up to that time. This needs no write to the log.
#[derive(Clone, Debug)]
pub struct Probes<T, P> {
    waiting: VecDeque<(T, P)>,
    passed: Option<T>,
}

impl<T, P> Default for Probes<T, P> {
    fn default() -> Self {
        Self { waiting: VecDeque::new(), passed: None }
    }
}

impl<T: Copy + Ord, P: Copy + Ord> Probes<T, P> {
    /// Notes that everything up to the time `at` lies before `end`.
    pub fn add(&mut self, at: T, end: P) {
        // A later end would be a stricter condition for the same time.
        if self.waiting.back().is_some_and(|(last, known)| *last >= at && *known <= end) {
            return;
        }
        self.waiting.retain(|(_, known)| *known < end);
        if self.waiting.len() >= MAX_PROBES {
            // Fewer probes make the result older than necessary, but never newer.
            self.waiting = self.waiting.iter().copied().step_by(2).collect();
        }
        self.waiting.push_back((at, end));
    }

    /// Takes the consumer's position, and returns the time up to which it has everything.
    pub fn reach(&mut self, position: P) -> Option<T> {
        let passed = self.waiting.partition_point(|(_, end)| *end <= position);
        self.passed = self.passed.max(self.waiting.drain(..passed).map(|(at, _)| at).max());
        self.passed
    }
}

/// What a source knows of its own delay. It travels in the task's progress, so it works in every placement, and as an age, so
/// that no two clocks are compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SourceEvidence {
    /// The committed offsets cover every change that is older than this.
    pub age: Option<Duration>,
    /// Whether the server is a replica that waits for its primary.
    pub upstream_waits: bool,
}

impl SourceEvidence {
    /// Its form in a task's progress.
    pub fn gauges(self) -> impl Iterator<Item = Gauge> {
        let age = self.age.map(|age| (AGE_GAUGE, i64::try_from(age.as_millis()).unwrap_or(i64::MAX)));
        let values = age.into_iter().chain(self.upstream_waits.then_some((UPSTREAM_GAUGE, 1)));
        values.map(|(name, value)| Gauge { name: name.to_owned(), labels: Vec::new(), value })
    }

    /// Reads what [`Self::gauges`] has added to the progress of a task.
    pub fn of(progress: &Progress) -> Self {
        let value = |name: &str| u64::try_from(progress.gauges.iter().find(|gauge| gauge.name == name)?.value).ok();
        Self { age: value(AGE_GAUGE).map(Duration::from_millis), upstream_waits: value(UPSTREAM_GAUGE).is_some() }
    }
}

/// What the pending read of a table means for its copies. The numbers are the values of a gauge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unread {
    /// All of them may lack rows.
    Lacking = 1,
    /// It is a refill in step, so a copy that keeps its rows stays right.
    InStep = 2,
}

impl Unread {
    /// That of a table which does or does not have a refill in step.
    pub fn of(is_in_step: bool) -> Self {
        if is_in_step { Self::InStep } else { Self::Lacking }
    }
}

/// The tables of a change log that its [`SourceEvidence`] does not cover, because their topics still lack rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum UnreadTables {
    /// Any table may be among them.
    #[default]
    Unknown,
    /// By their qualified names.
    Named(BTreeMap<String, Unread>),
}

impl UnreadTables {
    /// Whether a table may be among them.
    pub fn may_contain(&self, table: &str) -> bool {
        match self {
            Self::Unknown => true,
            Self::Named(names) => names.contains_key(table),
        }
    }

    /// The read of a table that is known to be among them. The list may be older than its rename.
    pub fn read_of(&self, record: &TableRecord) -> Option<Unread> {
        std::iter::once(&record.table).chain(&record.freed_names).find_map(|name| self.get(name))
    }

    /// The read of a table that is known to be among them.
    pub fn get(&self, table: &str) -> Option<Unread> {
        match self {
            Self::Unknown => None,
            Self::Named(names) => names.get(table).copied(),
        }
    }

    /// Its form in a task's progress.
    pub fn gauges(&self) -> Vec<Gauge> {
        let Self::Named(names) = self else { return Vec::new() };

        let mut gauges =
            vec![Gauge { name: UNREAD_COUNT_GAUGE.to_owned(), labels: Vec::new(), value: names.len() as i64 }];
        for (name, unread) in names.iter().take(MAX_UNREAD_NAMES) {
            let labels = vec![("table".to_owned(), name.clone())];
            gauges.push(Gauge { name: UNREAD_GAUGE.to_owned(), labels, value: *unread as i64 });
        }
        gauges
    }

    /// Reads what [`Self::gauges`] has added to the progress of a task.
    pub fn of(progress: &Progress) -> Self {
        let listed = progress.gauges.iter().filter(|gauge| gauge.name == UNREAD_GAUGE);
        let entry = |gauge: &Gauge| {
            let (_, table) = gauge.labels.first()?;
            Some((table.clone(), Unread::of(gauge.value == Unread::InStep as i64)))
        };
        let names: BTreeMap<_, _> = listed.filter_map(entry).collect();

        let count = progress.gauges.iter().find(|gauge| gauge.name == UNREAD_COUNT_GAUGE);
        if count.is_some_and(|count| count.value == names.len() as i64) { Self::Named(names) } else { Self::Unknown }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_advances_on_an_idle_log_and_waits_for_a_consumer_that_lags() {
        let mut probes = Probes::default();
        let mut step = |at, end, position| {
            probes.add(at, end);
            probes.reach(position)
        };
        let times = [step(1, 10, 9), step(2, 10, 10), step(3, 10, 10), step(4, 20, 10), step(5, 30, 25)];
        assert_eq!(times, [None, Some(2), Some(3), Some(3), Some(4)]);
    }

    #[test]
    fn the_progress_distinguishes_a_refill_in_step() {
        let unread = UnreadTables::Named([("a".to_owned(), Unread::InStep), ("b".to_owned(), Unread::Lacking)].into());

        assert_eq!(UnreadTables::of(&Progress { gauges: unread.gauges(), ..Progress::default() }), unread);
    }

    #[test]
    fn too_many_unread_tables_stand_for_all() {
        for (count, expected) in [(0, false), (MAX_UNREAD_NAMES, false), (MAX_UNREAD_NAMES + 1, true)] {
            let gauges =
                UnreadTables::Named((0..count).map(|number| (number.to_string(), Unread::Lacking)).collect()).gauges();

            assert_eq!(UnreadTables::of(&Progress { gauges, ..Progress::default() }).may_contain("other"), expected);
        }
    }

    #[test]
    fn a_long_backlog_is_bounded_and_never_overstates() {
        let mut probes = Probes::default();
        (0..10_000).for_each(|at| probes.add(at, at));
        assert!(probes.waiting.len() <= MAX_PROBES);
        assert!((0..10_000).all(|position| probes.reach(position) <= Some(position)));
        assert_eq!(probes.reach(9999), Some(9999));
    }
}
