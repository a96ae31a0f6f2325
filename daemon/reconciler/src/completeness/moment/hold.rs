//! Decides whether the catalog moves to a sink's newest moment, and which tables fail there (invariant 24).
//!
//! | A served table cannot show the newest moment, and waits for | The catalog |
//! |---|---|
//! | the end of a cause that concerns the whole source | holds its moment without a limit |
//! | a user | advances, and the table fails |
//! | a read that is forecast to outlast [`LIMIT`] | advances, and the table fails |
//! | any other repair, or a later moment | holds its moment for [`LIMIT`]; then it advances, and the table fails |
//!
//! A table fails only so that others can advance. So the limit counts from the first moment that is held back, and does not
//! apply while no table could show that moment. A table that fails holds nothing, and is served again once it fits.

use super::fit::{Fit, TableFit, Wait};
use crate::planning::NeedsUser;
use levada_connector_api::{Done, ItemProgress};
use levada_status::{MAX_RECORDED_TABLES, standing::Reason};
use std::{collections::BTreeMap, time::Duration};

/// How long some tables may keep the others from a later moment.
const LIMIT: Duration = Duration::from_secs(5 * 60);
/// From then on, the sink is asked for a moment whenever only that is missing. Otherwise each of its regular commits
/// could fall into a repair, as of a table that is swapped at the same interval.
const HURRY_AFTER: Duration = Duration::from_secs(100);
/// How long a read is watched before its rate counts. Its first rows say little.
const FORECAST_AFTER: Duration = Duration::from_secs(20);

/// What the catalog does with a listed table now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// It serves the table.
    Served,
    /// It rejects the table's loads.
    Failing,
    /// It rejects them in every warehouse, because the table has what a new mask or row filter hides (invariant 16).
    Hidden,
}

/// The newest moment of a sink, and all else that a decision depends on.
#[derive(Clone, Copy)]
pub struct Candidate<'a> {
    /// Whether the catalog serves an earlier moment. Otherwise the served one is judged again.
    pub is_newer: bool,
    /// How the source's tables fit it.
    pub tables: &'a [TableFit],
    /// The listed tables, by topic. One in its first read is not among them.
    pub listed: &'a BTreeMap<String, Service>,
    /// The tables whose repair waits for a user, by their qualified names.
    pub needs_user: &'a BTreeMap<String, NeedsUser>,
    /// The reads that the source's task reports.
    pub reads: &'a [ItemProgress],
}

/// A table that cannot show the newest moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Laggard {
    /// Its qualified name in the source.
    pub table: String,
    /// Its topic.
    pub topic: String,
    /// Why it cannot.
    pub reason: Reason,
    /// `None` if it is not listed.
    pub(super) service: Option<Service>,
    pub(super) wait: Wait,
    pub(super) needs_user: Option<NeedsUser>,
}

/// What the catalog does about a candidate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    /// The tables for which all stay at the served moment. Without any, the catalog serves the candidate.
    pub holding: Vec<Laggard>,
    /// The tables that fail at the moment that is served after this decision.
    pub failing: Vec<Laggard>,
    /// The tables that are not listed until a user acts. They hold nothing.
    pub(super) unlisted: Vec<Laggard>,
    /// Whether the hold has lasted long, so that even a routine one is worth a note.
    pub(super) is_long: bool,
}

impl Decision {
    /// Whether the sink should commit now, because only its next moment can end a long hold.
    pub fn wants_moment(&self) -> bool {
        self.is_long && self.holding.iter().all(|table| table.wait == Wait::Moment)
    }
}

/// The state of one sink's hold. Times are those of a monotonic clock.
#[derive(Debug, Default)]
pub struct Hold {
    /// When the first moment was held back.
    began: Option<Duration>,
    /// Since when the limit has been running.
    since: Option<Duration>,
    /// When the read of each table was first seen, and how many rows it had then.
    reads: BTreeMap<String, (Duration, u64)>,
}

impl Hold {
    /// Decides on a candidate. The caller serves it unless a table is holding.
    pub fn decide(&mut self, candidate: Candidate<'_>, now: Duration) -> Decision {
        let (listed, mut unlisted): (Vec<_>, Vec<_>) = laggards(candidate).partition(|table| table.service.is_some());
        unlisted.retain(|table| table.needs_user.is_some() || table.reason == Reason::StoppedForUser);

        Decision { unlisted, ..self.decide_on_listed(candidate, listed, now) }
    }

    fn decide_on_listed(&mut self, candidate: Candidate<'_>, laggards: Vec<Laggard>, now: Duration) -> Decision {
        let (waiting, mut failing): (Vec<_>, Vec<_>) =
            laggards.into_iter().partition(|table| table.service == Some(Service::Served));
        let slow = self.slow_reads(candidate.reads, now);

        // A verdict has to fit one record (invariant 9).
        let unfit =
            candidate.tables.iter().filter(|it| it.fit != Fit::Whole && candidate.listed.contains_key(&it.topic));
        if waiting.iter().any(|table| table.wait == Wait::Source) || unfit.count() > MAX_RECORDED_TABLES {
            self.since = None;
            return Decision { holding: waiting, failing, ..Decision::default() };
        }

        // At the served moment, a table is as right as it was, unless it is known to have lacked changes.
        if !candidate.is_newer {
            let is_wrong = |table: &Laggard| matches!(table.reason, Reason::Outdated | Reason::NotCaptured);
            failing.extend(waiting.into_iter().filter(|table| table.wait == Wait::User && is_wrong(table)));
            return Decision { failing, ..Decision::default() };
        }

        let has_others = candidate.tables.iter().any(|table| table.fit.is_servable());
        let since = self.since.filter(|_| has_others).unwrap_or(now);
        let is_over = now.saturating_sub(since) >= LIMIT;

        let is_overdue = |table: &Laggard| has_others && (is_over || slow.contains(&table.table.as_str()));
        let (overdue, holding): (Vec<_>, Vec<_>) =
            waiting.into_iter().partition(|table| table.wait == Wait::User || is_overdue(table));

        if holding.is_empty() {
            self.began = None;
            self.since = None;
            failing.extend(overdue);
            return Decision { failing, ..Decision::default() };
        }

        self.since = Some(since);
        let began = *self.began.get_or_insert(now);
        Decision { holding, failing, is_long: now.saturating_sub(began) >= HURRY_AFTER, ..Decision::default() }
    }

    /// The tables whose remaining rows take longer than the limit, at their rate so far.
    fn slow_reads<'a>(&mut self, reads: &'a [ItemProgress], now: Duration) -> Vec<&'a str> {
        let mut known = std::mem::take(&mut self.reads);
        let mut slow = Vec::new();

        for ItemProgress { name, rows: Done { done, total }, .. } in reads.iter().filter(|read| !read.finished) {
            // A read that has gone back is another one. Nothing is known of the rate of one without a row.
            let is_same = |(_, first): &(Duration, u64)| (1..=*done).contains(first);
            let (seen_at, first) = known.remove(name).filter(is_same).unwrap_or((now, *done));
            self.reads.insert(name.clone(), (seen_at, first));

            let watched = now.saturating_sub(seen_at);
            let left = total.unwrap_or(0).saturating_sub(*done);
            let forecast_ms = (watched.as_millis() * u128::from(left)).checked_div(u128::from(done - first));
            if watched >= FORECAST_AFTER && forecast_ms > Some(LIMIT.as_millis()) {
                slow.push(name.as_str());
            }
        }
        slow
    }
}

fn laggards(candidate: Candidate<'_>) -> impl Iterator<Item = Laggard> {
    candidate.tables.iter().filter_map(move |TableFit { table, topic, fit }| {
        let Fit::Lagging(reason, wait) = *fit else { return None };
        let service = candidate.listed.get(topic).copied();

        // Only a table that lacks changes waits for that decision. Another one may merely have an unfilled column.
        let lacks_changes = reason == Reason::Outdated || (service.is_none() && wait > Wait::Moment);
        let needs_user = candidate.needs_user.get(table).filter(|_| lacks_changes).cloned();
        let wait = if needs_user.is_some() { wait.max(Wait::User) } else { wait };
        Some(Laggard { table: table.clone(), topic: topic.clone(), reason, service, wait, needs_user })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A sink with the tables `a` and `b`, whose decisions take effect.
    struct Catalog {
        hold: Hold,
        listed: BTreeMap<String, Service>,
        other: Fit,
        is_newer: bool,
        needs_user: BTreeMap<String, NeedsUser>,
        reads: Vec<ItemProgress>,
        last: Decision,
    }

    impl Catalog {
        fn new() -> Self {
            Self {
                hold: Hold::default(),
                listed: ["a", "b"].map(|topic| (topic.to_owned(), Service::Served)).into(),
                other: Fit::Whole,
                is_newer: true,
                needs_user: BTreeMap::new(),
                reads: Vec::new(),
                last: Decision::default(),
            }
        }

        /// What happens to `a` if it has this fit.
        fn at(&mut self, seconds: u64, fit: &Fit) -> &'static str {
            let table = |name: &str, fit: &Fit| TableFit { table: name.into(), topic: name.into(), fit: fit.clone() };
            let tables = [table("a", fit), table("b", &self.other)];
            let Self { hold, listed, is_newer, needs_user, reads, .. } = self;
            let candidate = Candidate { is_newer: *is_newer, tables: &tables, listed, needs_user, reads };

            self.last = hold.decide(candidate, Duration::from_secs(seconds));
            if !self.last.holding.is_empty() {
                return "holds";
            }

            let fails = self.last.failing.iter().any(|table| table.topic == "a");
            self.listed.entry("a".into()).and_modify(|it| *it = if fails { Service::Failing } else { Service::Served });
            if fails { "fails" } else { "advances" }
        }
    }

    const REPAIR: Fit = Fit::Lagging(Reason::Outdated, Wait::Repair);
    const NEXT: Fit = Fit::Lagging(Reason::CatchingUp, Wait::Moment);
    const GAP: Fit = Fit::Lagging(Reason::Outdated, Wait::Source);

    #[test]
    fn a_repair_holds_all_tables_for_five_minutes_and_then_fails_its_own_until_that_fits() {
        let mut catalog = Catalog::new();
        let steps = [(9000, REPAIR), (9299, NEXT), (9300, NEXT), (9301, REPAIR), (9302, Fit::Whole), (9303, REPAIR)];

        let outcomes = steps.map(|(seconds, fit)| catalog.at(seconds, &fit));
        assert_eq!(outcomes, ["holds", "holds", "fails", "fails", "advances", "holds"]);
    }

    #[test]
    fn a_new_column_a_cascade_and_a_first_read_hold_nothing() {
        let mut catalog = Catalog::new();
        assert_eq!(catalog.at(0, &Fit::Without(vec!["c".into()])), "advances");
        assert_eq!(catalog.at(1, &Fit::Cascading), "advances");

        catalog.listed.remove("a");
        assert_eq!(catalog.at(2, &Fit::Lagging(Reason::Snapshot, Wait::Repair)), "advances");
    }

    #[test]
    fn a_table_that_lacks_changes_and_awaits_a_user_fails_at_once() {
        let mut catalog = Catalog::new();
        catalog.needs_user.insert("a".into(), NeedsUser::ConsumerGroup("billing".into()));

        assert_eq!(catalog.at(0, &Fit::Lagging(Reason::Snapshot, Wait::Repair)), "holds");
        assert_eq!(catalog.at(1, &REPAIR), "fails");
        assert!(catalog.last.notes("shop", "current")[0].message.contains("the owner of consumer group billing"));
    }

    #[test]
    fn an_unlisted_table_gets_a_note_only_while_it_awaits_a_user() {
        let mut catalog = Catalog::new();
        catalog.listed.remove("a");
        assert_eq!(catalog.at(0, &REPAIR), "advances");
        assert_eq!(catalog.last.notes("shop", "current"), []);

        catalog.needs_user.insert("a".into(), NeedsUser::ConsumerGroup("billing".into()));
        assert_eq!(catalog.at(1, &REPAIR), "advances");

        let message = &catalog.last.notes("shop", "current")[0].message;
        assert!(message.contains("the owner of consumer group billing"), "{message}");
        assert!(!message.contains("@stale"), "{message}");
    }

    #[test]
    fn a_hold_has_one_note_that_counts_its_tables_and_names_the_one_that_awaits_a_user() {
        let mut catalog = Catalog { other: GAP, ..Catalog::new() };
        catalog.needs_user.insert("b".into(), NeedsUser::TooManyDeletes { sink: "current".into(), rows: 4 });
        assert_eq!(catalog.at(0, &GAP), "holds");

        let notes = catalog.last.notes("shop", "current");
        assert_eq!(notes.len(), 1);

        let message = &notes[0].message;
        assert!(message.contains("2 tables cannot show a later one. Table b waits"), "{message}");
        assert!(message.ends_with("the pipeline's operator has to decide on its repair"), "{message}");
    }

    #[test]
    fn a_cause_in_the_source_holds_without_a_limit_and_its_end_gets_the_whole_limit() {
        let mut catalog = Catalog::new();
        catalog.needs_user.insert("a".into(), NeedsUser::SuspectedRestore);
        let steps = [(0, NEXT), (1, GAP), (90_000, GAP), (90_001, NEXT), (90_300, NEXT), (90_301, NEXT)];

        let outcomes = steps.map(|(seconds, fit)| catalog.at(seconds, &fit));
        assert_eq!(outcomes, ["holds", "holds", "holds", "holds", "holds", "fails"]);
    }

    #[test]
    fn no_table_fails_for_time_unless_another_one_gains() {
        let mut restarted = Catalog { other: NEXT, ..Catalog::new() };
        assert_eq!([0, 9000].map(|seconds| restarted.at(seconds, &NEXT)), ["holds"; 2]);
        assert!(restarted.last.wants_moment());

        let mut idle = Catalog { is_newer: false, ..Catalog::new() };
        assert_eq!([0, 9000].map(|seconds| idle.at(seconds, &REPAIR)), ["advances"; 2]);
        assert_eq!(idle.at(9001, &Fit::Lagging(Reason::Stopped, Wait::User)), "advances");
        assert_eq!(idle.at(9002, &Fit::Lagging(Reason::Outdated, Wait::User)), "fails");
    }

    #[test]
    fn a_read_that_is_forecast_to_outlast_the_limit_holds_only_until_that_is_known() {
        for (total, expected) in [(3000, "holds"), (4000, "fails")] {
            let mut catalog = Catalog::new();
            let mut read = |seconds, done| {
                let rows = Done { done, total: Some(total) };
                catalog.reads = vec![ItemProgress { name: "a".into(), rows, finished: false }];
                catalog.at(seconds, &REPAIR)
            };

            // The read waits for a lock at first.
            assert_eq!([read(0, 0), read(60, 10), read(61, 11), read(80, 210)], ["holds", "holds", "holds", expected]);
        }
    }

    #[test]
    fn only_a_long_hold_asks_for_a_moment_and_has_a_note_without_a_repair() {
        let mut catalog = Catalog::new();

        for (seconds, fit, wants_moment, notes) in [(0, NEXT, false, 0), (1, REPAIR, false, 1), (100, NEXT, true, 1)] {
            catalog.at(seconds, &fit);
            assert_eq!(catalog.last.wants_moment(), wants_moment, "at {seconds}");
            assert_eq!(catalog.last.notes("shop", "current").len(), notes, "at {seconds}");
        }
    }
}
