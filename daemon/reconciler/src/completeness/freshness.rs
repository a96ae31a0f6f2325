//! The time as of which each copy of a table is known to be current, and the stage that it waits for (invariant 11).
//!
//! A copy is current as of a time, which its standing calls *complete until* that time, if
//! 1. the source has committed every change up to that time, and its topic has all rows of the table;
//! 2. the sink has committed the topic up to an end offset that was listed afterwards;
//! 3. the changes without row events that the table had by then are settled; and
//! 4. its [standing](TableStanding) has had no doubt since then. A later doubt keeps that time, unless rows are missing.
//!
//! All times are milliseconds of one worker's monotonic clock.
//!
//! A mirror is HEALTHY only while no copy has lacked evidence of being current for longer than `freshness.max.age.ms`,
//! apart from its first read.

use super::{
    moment::{Floors, Rows},
    open_refills::OpenRefills,
    wall_clock::WallClock,
};
use crate::planning::{CopyFacts, TableFacts};
use levada_connector_api::{Diagnostic, DiagnosticKind, Remedy, TopicPartition};
use levada_status::{
    keys::FRESHNESS_KEY,
    repairs::SinkPosition,
    standing::{Reason, TableStanding},
};
use levada_table_format::records::OpenRefill;
use levada_table_sync::{Probes, Revision, TableRecord, Unread, UnreadTables, kinds};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The tables that a report names.
const NAMED_TABLES: usize = 5;

/// The stage of a mirror that a copy waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The replication into the source's server.
    Upstream,
    /// The source's stream.
    Source,
    /// The source's read of the table.
    Read,
    /// The comparison or repair of the copy.
    Comparison,
    /// The sink's writes.
    Sink,
}

impl Stage {
    /// The name in messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Upstream => "upstream",
            Self::Source => "source",
            Self::Read => "read",
            Self::Comparison => "comparison",
            Self::Sink => "sink",
        }
    }

    fn explanation(self) -> &'static str {
        match self {
            Self::Upstream => "the source's server is a replica that has not applied its primary's changes",
            Self::Source => "the source has not reached the end of the database's log",
            Self::Read => "the source holds the table, or has not finished reading its rows again",
            Self::Comparison => "a comparison or a repair has yet to find the rows equal",
            Self::Sink => "the sink has not committed the records",
        }
    }
}

/// How current one copy is. An element of `GET /v1/connectors/{connector}/freshness`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CopyFreshness {
    /// The sink that keeps it.
    pub sink: String,
    /// The table's qualified name in the source.
    pub table: String,
    /// See [`TableRecord::topic_key`]. Only the source's owner has it.
    #[serde(skip)]
    pub topic_key: String,
    /// Until when it is complete, and what speaks against it.
    #[serde(flatten)]
    pub standing: TableStanding,
    /// The age of that time, or else for how long there has been no evidence. It is 0 during the first read.
    pub age_ms: u64,
    /// The stage that it waits for, if the age exceeds the sink's limit.
    pub waits_for: Option<Stage>,
    /// The change that needs the comparison, if that is the stage.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}

impl CopyFreshness {
    /// The kind of the report on overdue copies. They are late, and nothing is lost.
    pub const NOT_CURRENT: DiagnosticKind = kinds::NOT_CURRENT;

    /// What a sink's health says about its copies of the tables of `source`: one report for each stage that is waited for.
    pub fn diagnostics(source: &str, copies: &[Self], limit_ms: u64) -> Vec<Diagnostic> {
        let mut by_stage = BTreeMap::<_, Vec<_>>::new();
        for (stage, copy) in copies.iter().filter_map(|copy| Some((copy.waits_for?, copy))) {
            let cause = copy.cause.as_ref().map(|cause| format!(" ({cause})")).unwrap_or_default();
            by_stage.entry((stage, &copy.sink)).or_default().push(format!("{}{cause}", copy.table));
        }
        let report = |((stage, sink), mut tables): ((Stage, &String), Vec<String>)| {
            let more = tables.split_off(tables.len().min(NAMED_TABLES)).len();
            let more = if more > 0 { format!(" and {more} more tables") } else { String::new() };
            let text = format!(
                "its copy of {}{more} is not known to be current within {}={limit_ms}, because {}",
                tables.join(", "),
                FRESHNESS_KEY,
                stage.explanation()
            );
            let connector = if stage == Stage::Sink { sink } else { source };
            let remedy = match stage {
                Stage::Comparison => Remedy::levada("to verify them now, run", "verify", &[sink], &[]),
                _ => Remedy::levada("for that connector's state, run", "why", &[connector], &[]),
            };
            Diagnostic::degraded(text).with_kind(Self::NOT_CURRENT).with_occurrence(stage.name()).with_remedy(remedy)
        };
        by_stage.into_iter().map(report).collect()
    }
}

/// What the source's offsets and the reviews say about one copy.
#[derive(Clone, Debug, Default)]
pub struct CopySample {
    /// The table's qualified name.
    pub table: String,
    /// See [`TableRecord::topic_key`].
    pub(crate) topic_key: String,
    /// The topics that have its rows.
    pub topics: Vec<String>,
    followed_since: Option<u64>,
    was_complete: bool,
    revision: Revision,
    settled: Revision,
    /// The source has sent the rows again since this revision.
    sent: Revision,
    /// See [`TableRecord::resyncs`]. A mirror replaces its rows in one transaction, and has none.
    resyncs: u32,
    /// Whether a change log may be among the unread tables. A source with very many names only some.
    may_be_unread: bool,
    /// Whether its source sends it again in a refill that leaves its [`Rows`] right.
    pub(crate) is_read_in_step: bool,
    /// The oldest change that is not settled.
    cause: Option<String>,
    /// The revision of the table's last change without row events.
    pub(crate) last_change: Revision,
    /// What speaks against the copy.
    pub reasons: BTreeSet<Reason>,
    /// The part of that which decides whether the catalog serves a change log's table.
    pub(crate) rows: Rows,
}

impl CopySample {
    /// The copy of a table in one of its sinks, without its reasons.
    pub(crate) fn of_mirror(facts: &TableFacts, sink: &CopyFacts, topics: Vec<String>) -> Self {
        Self {
            table: facts.record.table.clone(),
            topic_key: facts.record.topic_key(true),
            topics,
            followed_since: facts.record.followed_since,
            was_complete: facts.record.was_complete,
            // A deferred change will get a later revision.
            revision: facts.record.revision.saturating_add(facts.record.has_deferred_change.into()),
            settled: facts.settled_revision(sink),
            sent: facts.own.sent,
            cause: facts.missing_from(sink).next().map(|change| change.text.clone()),
            ..Self::default()
        }
    }

    /// A table in one of its change logs, without its reasons. Nothing settles a change there, so it has no revisions.
    pub(crate) fn of_log(facts: &TableFacts, log: &CopyFacts, topics: Vec<String>, unread: &UnreadTables) -> Self {
        let is_incomplete = facts.is_incomplete(log);
        let read = unread.read_of(&facts.record);
        let may_be_unread = read.is_some() || *unread == UnreadTables::Unknown;

        Self {
            table: facts.record.table.clone(),
            topic_key: facts.record.topic_key(false),
            topics,
            followed_since: (!is_incomplete && !may_be_unread).then_some(0),
            was_complete: is_incomplete,
            sent: facts.own.sent,
            resyncs: facts.record.resyncs,
            may_be_unread,
            is_read_in_step: read == Some(Unread::InStep),
            last_change: facts.last_change_in(log),
            rows: Rows::of(facts, log, read == Some(Unread::Lacking)),
            ..Self::default()
        }
    }

    /// A selected table that the source does not capture. It never has a time.
    pub(crate) fn uncaptured(table: &str) -> Self {
        // A captured table may have kept this name as its key.
        Self { table: table.to_owned(), topic_key: format!("uncaptured {table}"), ..Self::default() }
            .with_reasons([Reason::NotCaptured, Reason::Stopped].into())
    }

    pub(crate) fn with_reasons(self, reasons: BTreeSet<Reason>) -> Self {
        Self { reasons, ..self }
    }

    /// Adds reasons that speak against its rows too.
    pub(crate) fn add_reasons(&mut self, reasons: impl IntoIterator<Item = Reason>) {
        for reason in reasons {
            self.reasons.insert(reason);
            self.rows.reasons.insert(reason);
        }
    }

    /// Adds the reason of a refill. One that `is_in_step` does not speak against its rows.
    pub(crate) fn add_refill(&mut self, is_in_step: bool) {
        self.reasons.insert(Reason::Snapshot);
        self.rows.reasons.extend((!is_in_step).then_some(Reason::Snapshot));
    }

    /// Its standing, apart from its time.
    pub(crate) fn standing(&self) -> TableStanding {
        TableStanding::of(self.reasons.iter().copied(), None)
    }

    /// Whether a record that was read after the sink's positions shows another read. Those positions then prove nothing,
    /// because the sink may have skipped to that resynchronization before it reported a stop.
    pub fn is_superseded_by(&self, later: &TableRecord) -> bool {
        self.followed_since != later.followed_since
    }
}

/// The source's side at one moment. Read `source_as_of_ms` before the copies, and the sink's positions after them.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    /// The time up to which the source has committed all changes.
    pub source_as_of_ms: Option<i64>,
    /// Whether the source's server waits for its primary.
    pub upstream_waits: bool,
    /// The copies that the sink keeps.
    pub copies: Vec<CopySample>,
}

#[derive(Debug, Default)]
struct TrackedCopy {
    /// The last sample's `table`.
    table: String,
    as_of: Option<i64>,
    /// Since when it has been waiting for evidence; `None` during its first read.
    waiting_since: Option<i64>,
    /// When the topic last lacked rows, or the copy was in doubt. Only later evidence counts.
    invalid_until: Option<i64>,
    /// The last sample's `followed_since` and `sent`.
    reads: (Option<u64>, Revision),
    /// The last sample's `resyncs`.
    resyncs: u32,
    revisions: Probes<i64, Revision>,
    /// The last sample's `cause`.
    cause: Option<String>,
    /// The last sample's `reasons`.
    reasons: BTreeSet<Reason>,
    /// The stage after the source that is furthest behind.
    slowest: Option<Stage>,
}

/// Follows the copies that one sink keeps of one source's tables.
#[derive(Debug, Default)]
pub struct Freshness {
    source_as_of: Option<i64>,
    upstream_waits: bool,
    /// For each partition, the last committed offset and the probes.
    partitions: BTreeMap<TopicPartition, (i64, Probes<i64, i64>)>,
    /// By topic key.
    copies: BTreeMap<String, TrackedCopy>,
    /// Since when the copies have been waiting that an earlier worker has reported. It applies to the first sample.
    inherited: BTreeMap<String, i64>,
    pub(crate) open_refills: OpenRefills,
    /// The gaps of the refills that the last observation has found without an end.
    lost_ends: Vec<Diagnostic>,
    /// From where each table of a change log has been complete.
    pub(crate) floors: Floors,
    /// From where each has had the right [`Rows`].
    pub(crate) row_floors: Floors,
    /// The run of the sink in which those floors were observed.
    pub(crate) checked_run: Option<u64>,
}

impl Freshness {
    /// Begins without evidence. A restart does not end a report, so the `inherited` tables have been waiting since these times.
    pub fn new(inherited: BTreeMap<String, i64>) -> Self {
        Self { inherited, ..Self::default() }
    }

    /// Whether the source has truncated a table's topic since the last sample. A short read fits between two samples, and
    /// the sink may have committed only its truncation.
    pub(crate) fn is_truncated(&self, seen: &CopySample) -> bool {
        self.copies.get(&seen.topic_key).is_some_and(|copy| copy.resyncs != seen.resyncs)
    }

    /// Takes the refills that the sink's offsets name, by topic. They must be at least as new as the next positions.
    pub fn observe_refills(&mut self, listed: &BTreeMap<String, OpenRefill>, now_ms: i64) {
        self.open_refills.observe(listed, now_ms);
    }

    /// The gaps that the sink has because a refill will not end. The caller stores them, and so has the tables repaired.
    pub fn take_lost_ends(&mut self) -> Vec<Diagnostic> {
        std::mem::take(&mut self.lost_ends)
    }

    /// Takes a sample with all its reasons, and positions that were listed after it. They prove nothing new unless the
    /// target `is_watched` by its sink.
    pub fn observe(&mut self, sample: &Sample, positions: &[SinkPosition], is_watched: bool, now_ms: i64) {
        let before = self.source_as_of;
        self.source_as_of = before.max(sample.source_as_of_ms);
        self.upstream_waits = sample.upstream_waits;

        let written = self.written(positions);
        let mut known = std::mem::take(&mut self.copies);
        self.lost_ends.clear();
        for seen in &sample.copies {
            let mut copy = known.remove(&seen.topic_key).unwrap_or_default();
            copy.table.clone_from(&seen.table);
            if let Some(at) = self.source_as_of {
                copy.revisions.add(at, seen.revision);
            }
            let settled = copy.revisions.reach(seen.settled);
            let written = seen.topics.iter().filter_map(|topic| written.get(topic.as_str()).copied()).min().flatten();

            let standing = seen.standing();
            let may_lack_rows = standing.content.is_incomplete() || seen.may_be_unread;

            let reads = (seen.followed_since, seen.sent);
            let is_read_again = std::mem::replace(&mut copy.reads, reads) != reads;
            if standing.doubt().is_some() || seen.followed_since.is_none() || !is_watched {
                copy.invalid_until = Some(now_ms);
            } else if is_read_again {
                // A read can settle changes before the sink has its rows.
                copy.invalid_until = copy.invalid_until.max(before);
            }

            // A sink that replays its topic has lost its evidence.
            let proven = settled.min(written).filter(|at| Some(*at) > copy.invalid_until);
            copy.as_of = if may_lack_rows { None } else { copy.as_of.max(proven).min(written) };

            // Readers see nothing of what the sink has written since its refill began.
            if self.open_refills.contain(&seen.topics) {
                let written_until = proven.filter(|_| !may_lack_rows);
                self.lost_ends
                    .extend(written_until.and_then(|at| self.open_refills.gap(&seen.table, &seen.topics, at)));
                copy.as_of = None;
            }

            let has_rows = seen.followed_since.is_some() || seen.was_complete;
            let since = self.inherited.remove(&seen.table).unwrap_or(now_ms);
            copy.waiting_since = copy.as_of.or(copy.waiting_since).or(has_rows.then_some(since));

            copy.resyncs = seen.resyncs;
            copy.reasons = standing.reasons;
            copy.reasons.extend(self.open_refills.reason(&seen.topics));
            copy.cause.clone_from(&seen.cause);
            copy.slowest = Some(if seen.followed_since.is_none() {
                Stage::Read
            } else if may_lack_rows || settled < written {
                Stage::Comparison
            } else {
                Stage::Sink
            });
            self.copies.insert(seen.topic_key.clone(), copy);
        }
        self.inherited.retain(|_, _| self.copies.is_empty());
    }

    /// For each topic, the source's time up to which the sink has committed it.
    fn written<'a>(&mut self, positions: &'a [SinkPosition]) -> BTreeMap<&'a str, Option<i64>> {
        let mut known = std::mem::take(&mut self.partitions);
        let mut topics = BTreeMap::new();
        for SinkPosition { partition, committed, end_offset } in positions {
            let (_, mut probes) = known.remove(partition).filter(|(before, _)| before <= committed).unwrap_or_default();
            if let Some(at) = self.source_as_of {
                probes.add(at, *end_offset);
            }
            let as_of = probes.reach(*committed);
            let oldest = topics.entry(&*partition.topic).or_insert(as_of);
            *oldest = as_of.min(*oldest);
            self.partitions.insert(partition.clone(), (*committed, probes));
        }
        topics
    }

    /// The state of each copy, sorted by name. Its name and its reasons are those of the `present` sample, or else of the last one. A `limit_ms` of 0
    /// means no limit.
    pub fn report(
        &self,
        sink: &str,
        present: Option<&Sample>,
        limit_ms: u64,
        now_ms: i64,
        clock: &WallClock,
    ) -> Vec<CopyFreshness> {
        let present = present.into_iter().flat_map(|sample| &sample.copies);
        let present: BTreeMap<_, _> = present.map(|copy| (&copy.topic_key, copy)).collect();

        let age = |at: i64| now_ms.saturating_sub(at).max(0).unsigned_abs();
        let source = if self.upstream_waits { Stage::Upstream } else { Stage::Source };

        let describe = |(key, copy): (&String, &TrackedCopy)| {
            let age_ms = copy.waiting_since.map_or(0, age);
            let is_overdue = limit_ms > 0 && age_ms > limit_ms;

            // The source is named if it accounts for most of the age.
            let is_source = self.source_as_of.is_none_or(|at| age(at) > age_ms.max(limit_ms) / 2);
            let waits_for = is_overdue.then(|| copy.slowest.filter(|_| !is_source).unwrap_or(source));

            // A change that nothing reports counts once its comparison is overdue.
            let cause = copy.cause.clone().filter(|_| waits_for == Some(Stage::Comparison));
            let (table, reasons) =
                present.get(key).map_or((&copy.table, &copy.reasons), |now| (&now.table, &now.reasons));
            let reasons = reasons.iter().copied();
            let reasons = reasons.chain(cause.is_some().then_some(Reason::Changed));

            let standing = TableStanding::of(reasons, copy.as_of.map(|at| clock.time_at(at.min(now_ms))));
            CopyFreshness {
                sink: sink.to_owned(),
                table: table.clone(),
                topic_key: key.clone(),
                standing,
                age_ms,
                waits_for,
                cause,
            }
        };
        let mut copies: Vec<_> = self.copies.iter().map(describe).collect();
        copies.sort_by(|one, other| one.table.cmp(&other.table));
        copies
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_table_sync::{
        Review, TableRecord, Unlogged,
        source::{Copies, Layout, Observation, ReadPoint, SeenTable},
    };

    const LIMIT_MS: u64 = 100;

    /// A copy that is current as of 10 is observed until 200, after `change`. Returns its time and the stage that it waits for.
    fn after(change: impl Fn(&mut Sample, &mut SinkPosition)) -> (Option<i64>, Option<Stage>) {
        let mut freshness = Freshness::default();
        for now in (0..=200).step_by(10) {
            let (mut sample, mut position) = idle(now);
            if now > 10 {
                change(&mut sample, &mut position);
            }
            if freshness.is_truncated(&sample.copies[0]) {
                sample.copies[0].reasons.insert(Reason::Snapshot);
            }
            freshness.observe(&sample, &[position], true, now);
        }
        let copy = freshness.report("s", None, LIMIT_MS, 200, &WallClock::new(0)).remove(0);
        (copy.standing.complete_until_ms, copy.waits_for)
    }

    #[test]
    fn a_refill_in_step_leaves_only_the_rows_without_doubt() {
        let facts = TableFacts::default();

        for (read, doubt) in [(Unread::InStep, None), (Unread::Lacking, Some(Reason::Snapshot))] {
            let unread = UnreadTables::Named([(facts.record.table.clone(), read)].into());
            let mut copy = CopySample::of_log(&facts, &CopyFacts::default(), Vec::new(), &unread);
            assert_eq!(copy.rows.doubt(), doubt);

            copy.add_refill(copy.is_read_in_step);
            assert_eq!(copy.rows.doubt(), doubt);
            assert_eq!(copy.standing().doubt(), Some(Reason::Snapshot));
        }
    }

    #[test]
    fn an_open_refill_has_lost_its_end_only_once_the_sink_has_all_of_a_finished_read() {
        for (is_unread, committed, gaps) in [(true, 5, 0), (false, 4, 0), (false, 5, 1)] {
            let mut freshness = Freshness::default();
            let mut step = |now, refill| {
                let (mut sample, position) = idle(now);
                sample.copies[0].may_be_unread = is_unread;

                freshness.observe_refills(&[("t".to_owned(), OpenRefill::Staged(refill))].into(), now);
                freshness.observe(&sample, &[SinkPosition { committed, ..position }], true, now);
                assert_eq!(freshness.copies["t"].as_of, None);
                freshness.take_lost_ends().len()
            };

            assert_eq!([step(10, 1), step(20, 3), step(30, 3)], [0, 0, gaps]);
        }
    }

    fn idle(now: i64) -> (Sample, SinkPosition) {
        let table = "t".to_owned();
        let topics = vec!["t".to_owned()];
        let copies = vec![CopySample {
            topic_key: table.clone(),
            table,
            topics,
            followed_since: Some(0),
            ..CopySample::default()
        }];
        let partition = TopicPartition { topic: "t".into(), partition: 0 };
        (
            Sample { source_as_of_ms: Some(now), upstream_waits: false, copies },
            SinkPosition { partition, committed: 5, end_offset: 5 },
        )
    }

    /// The sample of a table that was read completely, after `change`. Its reported changes are all settled.
    fn stored_after(change: impl Fn(&mut Copies)) -> CopySample {
        let table = SeenTable { layout: Layout { key: vec![1], ..Layout::default() }, ..SeenTable::default() };
        let mut copies = Copies::default();
        copies.observe(&Observation { tables: vec![table.clone()], ..Observation::default() }, |_| true, 1);
        let before = copies.begin_read(&table, 1).unwrap();
        assert!(!copies.fed_by(0).unwrap().was_complete());
        copies.end_read(&before, ReadPoint { snapshot: String::new(), until: 0 }, 1);
        change(&mut copies);
        let offset = copies.take_unstored().remove(0).1;
        let partition = serde_json::json!({ "server": "p", "levada_table": "t" });
        let record = TableRecord::parse(partition.as_object().unwrap(), &offset).unwrap();
        let review = Review::settled(record.revision);
        let sink = CopyFacts { name: "s".to_owned(), is_direct: true, compares: true, review, ..CopyFacts::default() };
        let facts = TableFacts { record, ..TableFacts::default() };

        // With the key of the copy in `idle`, it is a later sample of that copy.
        CopySample { topic_key: "t".to_owned(), ..CopySample::of_mirror(&facts, &sink, vec!["t".to_owned()]) }
    }

    #[test]
    fn a_deferred_change_holds_the_time_back_until_it_is_settled() {
        let deferred = stored_after(|copies| assert!(copies.defer_unlogged(0) && !copies.defer_unlogged(0)));
        assert_eq!(after(|sample, _| sample.copies = vec![deferred.clone()]), (Some(10), Some(Stage::Comparison)));
        let settled = stored_after(|copies| {
            copies.defer_unlogged(0);
            copies.unlogged(0, Unlogged::Cascade, 5);
        });
        assert_eq!(after(|sample, _| sample.copies = vec![settled.clone()]), (Some(200), None));
    }

    #[test]
    fn a_resync_that_began_before_the_worker_becomes_overdue() {
        let resyncing = stored_after(|copies| {
            copies.doubt(0);
            *copies = Copies::load(copies.take_unstored());
            copies.stamp(0, 7, 1);
        });
        let mut freshness = Freshness::default();
        freshness.observe(&Sample { copies: vec![resyncing], ..idle(900).0 }, &[], true, 0);
        assert_eq!(freshness.report("s", None, LIMIT_MS, 900, &WallClock::new(0))[0].waits_for, Some(Stage::Read));
    }

    #[test]
    fn names_the_stage_that_waits() {
        assert_eq!(after(|_, _| ()), (Some(200), None));
        assert_eq!(after(|sample, _| sample.source_as_of_ms = None), (Some(10), Some(Stage::Source)));
        let stopped = after(|sample, _| (sample.source_as_of_ms, sample.upstream_waits) = (Some(10), true));
        assert_eq!(stopped, (Some(10), Some(Stage::Upstream)));
        assert_eq!(after(|sample, _| sample.copies[0].followed_since = None), (Some(10), Some(Stage::Read)));
        assert_eq!(after(|sample, _| sample.copies[0].revision = 1), (Some(10), Some(Stage::Comparison)));
        assert_eq!(after(|_, position| position.end_offset = 6), (Some(10), Some(Stage::Sink)));
    }

    #[test]
    fn a_difference_or_a_replay_withdraws_the_evidence() {
        let outdated = after(|sample, _| sample.copies[0].reasons = [Reason::Outdated].into());
        assert_eq!(outdated, (None, Some(Stage::Comparison)));
        assert_eq!(after(|_, position| position.committed = 0), (None, Some(Stage::Sink)));
    }

    #[test]
    fn a_resync_between_two_samples_withdraws_the_time_until_the_sink_has_its_rows() {
        let resynced = |committed| {
            after(|sample, position| {
                sample.copies[0].resyncs = 1;
                (position.committed, position.end_offset) = (committed, 9);
            })
        };

        assert_eq!(resynced(6), (None, Some(Stage::Sink)));
        assert_eq!(resynced(9), (Some(200), None));
    }

    #[test]
    fn a_table_that_always_has_an_open_change_advances_with_its_comparisons() {
        let busy = after(|sample, _| {
            let now = sample.source_as_of_ms.unwrap();
            (sample.copies[0].revision, sample.copies[0].settled) = (now, now - 30);
        });
        assert_eq!(busy, (Some(170), None));
    }

    #[test]
    fn a_first_read_is_not_overdue_but_a_restart_ends_no_report() {
        for (was_overdue, was_complete, expected) in
            [(false, false, None), (true, false, None), (true, true, Some(Stage::Read))]
        {
            let inherited = BTreeMap::from_iter(was_overdue.then(|| ("t".to_owned(), 0)));
            let mut freshness = Freshness::new(inherited);
            let (mut sample, _) = idle(900);
            (sample.copies[0].followed_since, sample.copies[0].was_complete) = (None, was_complete);
            freshness.observe(&sample, &[], true, if was_overdue { 900 } else { 0 });
            sample.copies.push(CopySample {
                table: "u".to_owned(),
                topic_key: "u".to_owned(),
                ..idle(900).0.copies.remove(0)
            });
            freshness.observe(&sample, &[], true, 900);
            let stages: Vec<_> = freshness
                .report("s", None, LIMIT_MS, 900, &WallClock::new(0))
                .iter()
                .map(|copy| copy.waits_for)
                .collect();
            assert_eq!(stages, [expected, None], "another table inherits no report");
        }
    }
}
