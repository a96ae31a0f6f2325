//! The periods during which each table of a change log has had the right rows (invariant 25). It is a stored format. Pure.
//!
//! The changes themselves do not show when they give a wrong past: a migration or a gap leaves no trace in them. So a
//! period ends at the last time of completeness before a table is found to lack rows, and the next one begins at the
//! first time that is proven afterwards. A restart withdraws that proof too, but ends no period.
//!
//! All times are milliseconds since the epoch.
//!
//! # Invariant 25
//! A view of a past time has the rows that its table had then, or fails.
//!
//! - The worker accepts no time outside these periods.
//! - Commit times never go backwards (`connectors/shared/table-sync/src/stream/commit_clock.rs`).
//! - No view of the past reads changes from before a new key or mask (`daemon/views/src/past.rs`).
//! - An erasure removes no change of a live row (`connectors/iceberg/src/deleted_rows/mod.rs`).
//!
//! *Exceptions:* times before the first period, changes without a trace (`docs/reference/change-files.md`), and erased rows.

use crate::standing::TableStanding;
use jiff::Timestamp;
use levada_table_sync::{ClockSkew, Revision, TableRecord, change::Certainty};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The limits of one source, which keep its note within one record (invariant 9).
const MAX_TABLES: usize = 2500;
const MAX_PERIODS: usize = 10_000;
const MAX_PERIODS_OF_TABLE: usize = 500;
/// Covers a difference of the clocks that a source has not reported, where a mistake would erase rows.
const CLOCK_MARGIN_MS: i64 = 300_000;

/// A time in the form that `--as-of` takes.
pub fn rfc_3339(time_ms: i64) -> String {
    let limit = if time_ms < 0 { Timestamp::MIN } else { Timestamp::MAX };
    format!("{:.3}", Timestamp::from_millisecond(time_ms).unwrap_or(limit))
}

/// The first and the last time of a period.
type Period = (i64, i64);

/// How it is known that a table's changes give its rows at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// That time is in one of its periods.
    Recorded,
    /// It is from before the record began, as before an upgrade.
    Unrecorded,
}

/// Why a table's changes may not give its rows at some time. Each is displayed as a clause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnknownTime {
    /// It has no period.
    #[error("it has not been complete yet")]
    Never,
    /// It has had no period since its history lost changes.
    #[error("it has lost changes, and has not been complete since")]
    Lost,
    /// The time is before its first period.
    #[error("its recorded past begins later")]
    TooEarly,
    /// The time is between two periods.
    #[error("it was being read, repaired or resynchronized then")]
    Interrupted,
    /// The time is after its last period.
    #[error("it is not yet known to be complete until then")]
    TooLate,
}

/// What the source's owner knows about a table in one sink.
pub struct Sighting<'a> {
    /// Its record, which must be at least as new as its standing.
    pub record: &'a TableRecord,
    /// Its standing.
    pub standing: &'a TableStanding,
    /// Whether the sink has begun again in an empty target.
    pub has_lost_past: bool,
    /// Whether the sink has lost one of the table's files. Nothing shows the times of the changes in it.
    pub lacks_file: bool,
    /// The ids of the sink's reports that its history continues without some of the table's changes.
    pub losses: &'a [String],
    /// Whether the sink's record begins with this sighting. A table that appears later, as in a new topic, has no past
    /// before its first period.
    pub begins_record: bool,
    /// A time of a period must be right by both clocks, so this shortens the periods.
    pub skew: ClockSkew,
}

impl Sighting<'_> {
    /// Changes with each repair, even with one that fits between two sightings.
    fn repairs(&self) -> (Revision, u32) {
        // Every sink that has views follows an announced rename.
        let changes = self.record.changes.iter().filter(|change| !change.is_announced_rename);
        let damage = changes.filter(|change| change.certainty >= Certainty::Likely);
        (damage.map(|change| change.revision).max().unwrap_or(0), self.record.resyncs)
    }
}

/// The periods of one table in one sink.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TablePeriods {
    /// Its topic after the source's transforms.
    topic: String,
    /// In the order of time.
    periods: Vec<Period>,
    /// Whether the last period continues.
    is_open: bool,
    /// Whether the table was complete when the record began.
    has_unrecorded_past: bool,
    /// Whether it has lost a file since it was last complete.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lacks_file: bool,
    /// The last [`Sighting::losses`] that were not empty.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    losses: BTreeSet<String>,
    /// The last [`Sighting::repairs`].
    repairs: (Revision, u32),
    /// When those last changed. The standing may not show that yet, so only a later proof counts.
    #[serde(skip)]
    repaired_ms: i64,
    /// The first proof since it last lacked rows.
    #[serde(skip)]
    first_proof_ms: Option<i64>,
}

impl TablePeriods {
    /// Returns whether anything but the end of the last period has changed.
    fn observe(&mut self, seen: &Sighting<'_>, now_ms: i64) -> bool {
        let outline =
            |own: &Self| (own.periods.len(), own.is_open, own.has_unrecorded_past, own.lacks_file, own.repairs);
        let before = outline(self);

        let is_repaired = std::mem::replace(&mut self.repairs, seen.repairs()) != self.repairs;
        if is_repaired {
            self.repaired_ms = now_ms;
        }

        // A resynchronization may give up a file before anything else has missed it.
        let has_new_loss = seen.losses.iter().any(|id| !self.losses.contains(id));
        if has_new_loss {
            self.losses = seen.losses.iter().cloned().collect();
            self.repaired_ms = now_ms;
        }

        // A file can be put back, but a repair continues without its changes.
        self.lacks_file |= seen.lacks_file;
        let has_lost_past = seen.has_lost_past || has_new_loss || (is_repaired && self.lacks_file);
        if has_lost_past {
            self.periods.clear();
        }

        if is_repaired || has_lost_past || seen.standing.content.is_incomplete() {
            self.is_open = false;
            self.has_unrecorded_past &= !self.periods.is_empty();
            self.first_proof_ms = None;
        } else if let Some(proven_ms) = seen.standing.complete_until_ms.filter(|at| *at >= self.repaired_ms) {
            self.lacks_file = false;

            let first_ms = self.first_proof_ms.get_or_insert(proven_ms).saturating_add(seen.skew.0.max(0));
            self.extend((first_ms, proven_ms.saturating_add(seen.skew.0.min(0))));
        }
        has_new_loss || outline(self) != before
    }

    /// Lets the open period last as long as a proven one, which may be empty, or else opens that.
    fn extend(&mut self, (first_ms, last_ms): Period) {
        let known_ms = self.periods.last().map_or(i64::MIN, |period| period.1);
        let first_ms = first_ms.max(known_ms.saturating_add(1));

        match self.periods.last_mut() {
            Some(open) if self.is_open => open.1 = last_ms.max(known_ms),
            _ if first_ms <= last_ms => {
                self.periods.push((first_ms, last_ms));
                self.is_open = true;
            }
            _ => {}
        }
    }

    /// The end of the period that continues.
    fn open_until_ms(&self) -> Option<i64> {
        if self.is_open { self.periods.last().map(|period| period.1) } else { None }
    }

    /// Gives up the shortest periods, apart from the last one.
    fn limit(&mut self, count: usize) {
        while self.periods.len() > count {
            let earlier = self.periods[..self.periods.len() - 1].iter().enumerate();
            let Some((index, _)) = earlier.min_by_key(|(_, (first, last))| last.saturating_sub(*first)) else { return };

            self.has_unrecorded_past &= index > 0;
            self.periods.remove(index);
        }
    }

    /// Gives up the time before `start_ms`.
    pub fn begin_at(&mut self, start_ms: i64) {
        self.has_unrecorded_past = false;
        self.periods.retain(|period| period.1 >= start_ms);

        if let Some(first) = self.periods.first_mut() {
            first.0 = first.0.max(start_ms);
        }
    }

    /// Gives up all periods but the last.
    pub fn keep_last(&mut self) {
        self.limit(1);
    }

    /// If its history has lost changes: the time from which it has all of them again.
    pub fn whole_since_ms(&self) -> Result<Option<i64>, UnknownTime> {
        if self.losses.is_empty() {
            return Ok(None);
        }
        self.periods.first().map(|period| Some(period.0)).ok_or(UnknownTime::Lost)
    }

    /// Whether the table's changes give its rows at a time.
    pub fn at(&self, time_ms: i64) -> Result<Proof, UnknownTime> {
        let (first, last) = self.periods.first().zip(self.periods.last()).ok_or(UnknownTime::Never)?;

        if time_ms < first.0 {
            if self.has_unrecorded_past { Ok(Proof::Unrecorded) } else { Err(UnknownTime::TooEarly) }
        } else if time_ms > last.1 {
            Err(UnknownTime::TooLate)
        } else if self.periods.iter().any(|(first_ms, last_ms)| (*first_ms..=*last_ms).contains(&time_ms)) {
            Ok(Proof::Recorded)
        } else {
            Err(UnknownTime::Interrupted)
        }
    }

    /// The time nearest to `time_ms` that is in a period of each of the `tables`.
    pub fn nearest<'a>(tables: impl Iterator<Item = &'a Self>, time_ms: i64) -> Option<i64> {
        let shared = tables.map(|table| table.periods.clone()).reduce(|one, other| overlaps(&one, &other))?;

        let candidates = shared.into_iter().map(|(first_ms, last_ms)| time_ms.max(first_ms).min(last_ms));
        candidates.min_by_key(|candidate| candidate.abs_diff(time_ms))
    }
}

fn overlaps(mut left: &[Period], mut right: &[Period]) -> Vec<Period> {
    let mut shared = Vec::new();
    while let ([one, further @ ..], [other, others @ ..]) = (left, right) {
        let overlap = (one.0.max(other.0), one.1.min(other.1));
        if overlap.0 <= overlap.1 {
            shared.push(overlap);
        }

        if one.1 < other.1 {
            left = further;
        } else {
            right = others;
        }
    }
    shared
}

/// The periods of one source's tables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CompletePeriods {
    /// Distinguishes it from the ones that were stored before it.
    pub generation: i64,
    /// By sink and [`TableRecord::topic_key`].
    sinks: BTreeMap<String, BTreeMap<String, TablePeriods>>,
}

/// Until when all continuing periods of a [`CompletePeriods`] have lasted. It is much smaller, and is stored in its place
/// while nothing else changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CompleteTimes {
    generation: i64,
    sinks: BTreeMap<String, i64>,
}

impl CompletePeriods {
    /// The stored periods, with the times that were stored after them.
    pub fn load(periods: Option<Self>, times: Option<CompleteTimes>) -> Self {
        let mut periods = periods.unwrap_or_default();
        let times = times.filter(|times| times.generation == periods.generation).unwrap_or_default();

        for (sink, until_ms) in times.sinks {
            let tables = periods.sinks.get_mut(&sink).into_iter().flat_map(BTreeMap::values_mut);
            tables.filter(|table| table.is_open).for_each(|table| table.extend((until_ms, until_ms)));
        }
        periods
    }

    /// Takes a table in a sink. `topic` returns its topic after the source's transforms. Returns whether [`Self::times`]
    /// no longer describes the changes since it was stored.
    pub fn observe(&mut self, sink: &str, seen: &Sighting<'_>, topic: impl FnOnce() -> String, now_ms: i64) -> bool {
        let tables = self.sinks.entry(sink.to_owned()).or_default();
        let key = seen.record.topic_key(false);
        let is_new = !tables.contains_key(&key);

        let has_unrecorded_past = seen.begins_record;
        let first = || TablePeriods { has_unrecorded_past, repairs: seen.repairs(), ..TablePeriods::default() };
        let table = tables.entry(key).or_insert_with(first);

        let has_changed = table.observe(seen, now_ms) || is_new;
        if has_changed {
            table.topic = topic();
            table.limit(MAX_PERIODS_OF_TABLE);
        }
        has_changed
    }

    /// Forgets the sinks, and the tables by their topic keys, that no longer exist. Returns whether there were any.
    pub fn retain(&mut self, has_sink: impl Fn(&str) -> bool, has_table: impl Fn(&str) -> bool) -> bool {
        let before = self.table_count();

        self.sinks.retain(|sink, _| has_sink(sink));
        for tables in self.sinks.values_mut() {
            tables.retain(|table, _| has_table(table));
        }
        self.table_count() != before
    }

    /// Whether the record of a sink has begun.
    pub fn knows(&self, sink: &str) -> bool {
        self.sinks.contains_key(sink)
    }

    /// How many tables its sinks have together.
    pub fn table_count(&self) -> usize {
        self.sinks.values().map(BTreeMap::len).sum()
    }

    /// As much of it as fits a note. The past of a table that is left out begins again after a restart.
    pub fn bounded(&self) -> Self {
        let periods_of_table = MAX_PERIODS / self.table_count().clamp(1, MAX_TABLES);
        let tables_of_sink = if self.table_count() > MAX_TABLES { MAX_TABLES / self.sinks.len() } else { MAX_TABLES };

        let mut bounded = self.clone();
        for tables in bounded.sinks.values_mut() {
            *tables = std::mem::take(tables).into_iter().take(tables_of_sink).collect();
            for table in tables.values_mut() {
                table.limit(periods_of_table);
            }
        }
        bounded
    }

    /// `None` if that would hold a table back by more than `tolerance_ms`, because another one is late.
    pub fn times(&self, tolerance_ms: i64) -> Option<CompleteTimes> {
        let mut times = CompleteTimes { generation: self.generation, ..CompleteTimes::default() };

        for (sink, tables) in &self.sinks {
            let ends = || tables.values().filter_map(TablePeriods::open_until_ms);
            let Some((earliest_ms, latest_ms)) = ends().min().zip(ends().max()) else { continue };
            if latest_ms - earliest_ms > tolerance_ms {
                return None;
            }
            times.sinks.insert(sink.clone(), earliest_ms);
        }
        Some(times)
    }

    /// The periods of a sink, by topic.
    pub fn of_sink(&self, sink: &str) -> BTreeMap<String, TablePeriods> {
        let tables = self.sinks.get(sink).into_iter().flat_map(BTreeMap::values);
        tables.map(|table| (table.topic.clone(), table.clone())).collect()
    }

    /// The response to [`levada_table_format::calls::ReadSettledTime`]. The truncation of an unfinished refill can have the
    /// database's clock, and so seem to be older than the end of the period before it.
    pub fn settled_ms(&self, sink: &str, topic: &str) -> Option<i64> {
        let table = self.sinks.get(sink)?.values().find(|table| table.topic == topic)?;
        let (_, last_ms) = table.periods.last()?;

        Some(if table.is_open { *last_ms } else { last_ms.saturating_sub(CLOCK_MARGIN_MS) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::standing::Reason;

    /// What is seen at some time.
    #[derive(Clone, Copy)]
    enum Seen {
        Until(i64),
        /// The same while the server is ahead by the second number.
        Skewed(i64, i64),
        Unproven,
        Partial,
        /// Complete until that time, after one further refill.
        Refilled(i64),
        EmptyTarget,
        LostFile,
        /// Complete until that time, with the report of this loss.
        Lossy(i64, &'static str),
    }
    use Seen::{EmptyTarget, Lossy, LostFile, Partial, Refilled, Skewed, Unproven, Until};

    fn observe(all: &mut CompletePeriods, table: &str, steps: &[(i64, Seen)]) {
        let mut record = TableRecord { table: table.to_owned(), ..TableRecord::default() };

        for (now_ms, seen) in steps {
            let standing = match seen {
                Until(at_ms) | Skewed(at_ms, _) | Refilled(at_ms) | Lossy(at_ms, _) => {
                    TableStanding::of([], Some(*at_ms))
                }
                Unproven => TableStanding::of([Reason::Unchecked], None),
                Partial | EmptyTarget | LostFile => TableStanding::of([Reason::Snapshot], None),
            };
            record.resyncs += u32::from(matches!(seen, Refilled(_)));

            let has_lost_past = matches!(seen, EmptyTarget);
            let skew = ClockSkew(if let Skewed(_, skew_ms) = seen { *skew_ms } else { 0 });
            let lacks_file = matches!(seen, LostFile);
            let begins_record = !all.knows("lake");
            let losses = &if let Lossy(_, id) = seen { vec![(*id).to_owned()] } else { Vec::new() };
            let seen = Sighting {
                record: &record,
                standing: &standing,
                has_lost_past,
                lacks_file,
                losses,
                begins_record,
                skew,
            };
            all.observe("lake", &seen, || table.to_owned(), *now_ms);
        }
    }

    fn periods(steps: &[(i64, Seen)]) -> TablePeriods {
        let mut all = CompletePeriods::default();
        observe(&mut all, "t", steps);
        all.of_sink("lake")["t"].clone()
    }

    #[test]
    fn missing_rows_end_a_period_and_a_missing_proof_does_not() {
        let table = periods(&[
            (5, Partial),
            (12, Until(10)),
            (20, Unproven),
            (32, Until(30)),
            (40, Partial),
            (52, Until(50)),
            (62, Until(60)),
        ]);

        assert_eq!(table.periods, [(10, 30), (50, 60)]);
        assert_eq!(
            [9, 20, 31, 61].map(|at| table.at(at)),
            [Err(UnknownTime::TooEarly), Ok(Proof::Recorded), Err(UnknownTime::Interrupted), Err(UnknownTime::TooLate)]
        );
    }

    #[test]
    fn a_refill_between_two_sightings_ends_a_period_until_a_later_proof() {
        let table = periods(&[(12, Until(10)), (22, Refilled(20)), (23, Until(21)), (32, Until(30))]);

        assert_eq!(table.periods, [(10, 10), (30, 30)]);
        assert_eq!(table.at(9), Ok(Proof::Unrecorded));
    }

    #[test]
    fn a_renamed_table_that_was_read_between_two_sightings_has_no_earlier_past() {
        let mut all = CompletePeriods::default();
        observe(&mut all, "old", &[(12, Until(10))]);

        all.retain(|_| true, |table| table == "new");
        observe(&mut all, "new", &[(22, Until(20))]);

        assert_eq!(all.of_sink("lake")["new"].at(15), Err(UnknownTime::TooEarly));
    }

    #[test]
    fn the_first_proof_after_a_read_begins_a_period() {
        assert_eq!(periods(&[(20, Partial), (21, Until(19))]).periods, [(19, 19)]);
    }

    #[test]
    fn a_period_holds_by_both_clocks() {
        let skewed = |skew_ms| periods(&[100, 110, 200].map(|at| (at, Skewed(at, skew_ms)))).periods;

        assert_eq!([skewed(30), skewed(-30), skewed(101)], [vec![(130, 200)], vec![(100, 170)], vec![]]);
    }

    #[test]
    fn an_empty_target_has_no_past() {
        assert_eq!(periods(&[(12, Until(10)), (20, EmptyTarget), (32, Until(30))]).at(10), Err(UnknownTime::TooEarly));
    }

    #[test]
    fn a_lost_file_ends_the_past_unless_it_is_put_back() {
        let after = |next| periods(&[(12, Until(10)), (20, LostFile), (32, next), (42, Until(40))]).at(10);

        assert_eq!(after(Refilled(30)), Err(UnknownTime::TooEarly));
        assert_eq!(after(Until(30)), Ok(Proof::Recorded));
    }

    #[test]
    fn each_loss_of_a_history_begins_its_past_again_even_after_a_dismissal() {
        let steps = [
            (12, Until(10)),
            (22, Lossy(20, "a")),
            (32, Lossy(30, "a")),
            (42, Until(40)),
            (52, Lossy(50, "b")),
            (62, Lossy(60, "b")),
        ];
        let since = [1, 2, 4, 6].map(|count| periods(&steps[..count]).whole_since_ms());

        assert_eq!(since, [Ok(None), Err(UnknownTime::Lost), Ok(Some(30)), Ok(Some(60))]);
        assert_eq!(periods(&steps).at(10), Err(UnknownTime::TooEarly));
    }

    #[test]
    fn the_nearest_time_suits_all_tables() {
        let table = |periods: &[Period]| TablePeriods { periods: periods.to_vec(), ..TablePeriods::default() };
        let tables = [table(&[(0, 30), (50, 90)]), table(&[(10, 60), (80, 100)])];

        let nearest = [0, 20, 45, 72, 200].map(|at| TablePeriods::nearest(tables.iter(), at));
        assert_eq!(nearest, [10, 20, 50, 80, 90].map(Some));
        assert_eq!(TablePeriods::nearest([table(&[(0, 1)]), table(&[])].iter(), 0), None);
    }

    #[test]
    fn stored_times_extend_only_the_open_periods_of_their_generation() {
        let mut stored = CompletePeriods::default();
        observe(&mut stored, "open", &[(12, Until(10))]);
        observe(&mut stored, "closed", &[(12, Until(10)), (20, Partial)]);

        let mut later = stored.clone();
        observe(&mut later, "open", &[(42, Until(40))]);

        let loaded = CompletePeriods::load(Some(stored.clone()), later.times(0));
        assert_eq!(loaded.settled_ms("lake", "open"), Some(40));
        assert_eq!(loaded.settled_ms("lake", "closed"), Some(10 - CLOCK_MARGIN_MS));

        stored.generation += 1;
        assert_eq!(CompletePeriods::load(Some(stored), later.times(0)).settled_ms("lake", "open"), Some(10));
    }

    #[test]
    fn many_repairs_give_up_the_shortest_periods() {
        let repairs = (1..2000).flat_map(|number| [(number * 1000, Partial), (number * 1000, Until(number * 1000))]);
        let table = periods(&[(0, Until(0)), (900, Until(900))].into_iter().chain(repairs).collect::<Vec<_>>());

        assert_eq!(table.periods.len(), MAX_PERIODS_OF_TABLE);
        assert_eq!([500, 1_999_000].map(|at| table.at(at)), [Ok(Proof::Recorded); 2]);
    }

    #[test]
    fn a_period_of_an_earlier_release_continues_under_a_new_name() {
        let stored = r#"{"sinks": {"lake": {"a": {"topic": "p.a", "periods": [[10, 20]], "is_open": true}}}}"#;
        let mut all: CompletePeriods = serde_json::from_str(stored).unwrap();

        let seen = Sighting {
            record: &TableRecord { table: "b".into(), kept_key: Some("a".into()), ..TableRecord::default() },
            standing: &TableStanding::of([], Some(30)),
            has_lost_past: false,
            lacks_file: false,
            losses: &[],
            begins_record: false,
            skew: ClockSkew(0),
        };
        all.observe("lake", &seen, || "p.a".to_owned(), 31);

        assert_eq!(all.of_sink("lake")["p.a"].periods, [(10, 30)]);
    }
}
