//! Stores which of a source's tables the catalog lists, and at which moments it serves them (invariant 24).
//!
//! A transaction in DuckDB reads each table as of its own start. So a moment must not become effective before every node
//! serves it. It is first *announced*, which makes requests wait, and its time is chosen only once that is stored.
//!
//! The reconciler's [`Hold`] decides whether a moment is stored at all, and which tables fail at it.

use super::{
    host::RepairHost,
    moment::{self, Fits},
    served_names,
    served_tables::{self, Lister, Proof, Shown},
    served_times::{Served, ServedTimes},
};
use crate::{
    catalog,
    monitor::{WorkerObservation, demand_commit, gone_of, is_of, job::Job},
    pipeline::Chain,
};
use levada_bus::BusError;
use levada_connect::store::{ServedMoments, ServedName, ServedTable, TaskRequest};
use levada_env::{
    Clock, Instant, RealClock,
    time::{self, Duration},
};
use levada_reconciler::{Candidate, CopyFreshness, Decision, Fit, Hold};
use levada_status::{
    standing::Reason,
    time::{MomentError, SinkMoment},
};
use levada_table_sync::{TableRecord, consistency::Moment};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use tokio::sync::Mutex;

const TICK: Duration = Duration::from_secs(1);
/// A moment becomes effective this much later. The clock of a reader may be ahead by as much.
const LEAD_MS: i64 = 300;
/// While some table does not fit a moment, the pause between its judgements is this many times their cost, up to a limit.
const REJUDGE_FACTOR: u32 = 100;
const MAX_REJUDGE_PAUSE: Duration = Duration::from_secs(5);
/// A sink that has committed rows and reached no moment for this long gets a note.
const STALL: Duration = Duration::from_secs(30 * 60);
/// The longest wait of a request until a moment is effective. It is later only after a clock has stepped back.
const MAX_EFFECT_WAIT_MS: i64 = 5000;

type SharedPair = Arc<Mutex<Pair>>;

/// The publisher of one worker's sources.
pub(super) struct Publisher {
    host: RepairHost,
    /// By source and sink. Each is locked while its status records are written.
    pairs: parking_lot::Mutex<BTreeMap<(String, String), SharedPair>>,
}

/// What is remembered of one source in one sink.
#[derive(Default)]
struct Pair {
    judged: Option<Judged>,
    /// The last judgement that has been stored. It is older than `judged` during a hold.
    shown: Option<Shown>,
    hold: Hold,
    /// Since when the sink has had rows beyond the served moment, and no later moment.
    stalled_since: Option<Instant>,
    /// What the list of tables was last derived from.
    listed: Option<ListInputs>,
    times: ServedTimes,
    /// When the sink was last found to have no moments.
    ruled_out_ms: i64,
}

impl Pair {
    /// Whether a moment lacks commits that readers have been given while the sink had no moments.
    fn is_overtaken(&self, moment: &Moment) -> bool {
        moment.is_superseded && moment.snapshot_time_ms < self.ruled_out_ms
    }
}

/// Whether a sink has moments that follow a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Prospect {
    Moments,
    RuledOut,
    /// A plugin or a config provider has not responded. What is stored stays.
    Unknown,
}

impl Prospect {
    /// `followed` is the source of the sink's moments.
    fn of(followed: Result<String, MomentError>, source: &str) -> Self {
        match followed {
            Ok(followed) if followed == source => Self::Moments,
            Err(MomentError::Waiting) => Self::Unknown,
            _ => Self::RuledOut,
        }
    }
}

/// The last moment that was judged, with what its judgement has depended on.
struct Judged {
    inputs: JudgedInputs,
    /// When the same inputs may give another result. `None` if all tables have fitted.
    due_at: Option<Instant>,
}

#[derive(PartialEq)]
struct JudgedInputs {
    reported: Moment,
    doubts: Vec<(String, Reason)>,
    /// That of the source's tables.
    version: u64,
}

#[derive(PartialEq)]
struct ListInputs {
    /// Those of the source's tables and of the status records.
    versions: [u64; 2],
    output: Option<String>,
    proof: Proof,
    /// See [`ServedMoments::names`].
    names: BTreeMap<String, ServedName>,
}

/// Runs the publisher in each pass.
pub(super) struct CatalogJob(pub Arc<Publisher>);

impl Job for CatalogJob {
    fn has_work(&self, seen: &WorkerObservation) -> bool {
        let view = seen.monitor.view();
        !view.status_records.served_tables.is_empty()
            || seen.names.iter().any(|name| catalog::is_iceberg_sink(view, name))
    }

    async fn run(&mut self, seen: &WorkerObservation) {
        let publisher = &*self.0;
        let view = publisher.host.view();
        publisher.pairs.lock().retain(|(source, sink), _| seen.own_sources.contains(source) && view.contains(sink));

        for source in &seen.own_sources {
            let copies = publisher.host.monitor.ages(source);
            for of_sink in copies.chunk_by(|one, other| one.sink == other.sink) {
                publisher.publish(source, &of_sink[0].sink, of_sink).await;
            }
        }

        if seen.workload.is_first() {
            let status_records = &view.status_records;
            let orphans = status_records.served_tables.matching(|table| !view.contains(&table.sink)).into_keys();
            log_failure(
                status_records
                    .store_all(&status_records.served_tables, orphans.map(|name| (name, None)).collect())
                    .await,
            );
        }
    }

    fn pause(&self, _: Duration) -> Duration {
        TICK
    }
}

impl Publisher {
    pub(super) fn new(host: RepairHost) -> Self {
        Self { host, pairs: parking_lot::Mutex::default() }
    }

    /// Lowers the times of a sink's `copies` to those until which the catalog serves them.
    pub(super) async fn limit_to_served(&self, source: &str, sink: &str, copies: &mut [CopyFreshness]) {
        // Someone waits, so the source should not pause before its next cut.
        if self.prospect(source, sink).await == Prospect::Moments {
            self.host.deliver(&TaskRequest { connector: source.to_owned(), signal: None });
        }
        self.publish_now(source, sink).await;

        let pair = self.pair(source, sink);
        let pair = pair.lock().await;
        let whole_topics = catalog::whole_topics(&self.host.monitor, source, sink);
        let records = self.host.offsets().tables.all(source);
        let is_mirror = self.host.view().is_mirror(source);

        let mut captured = self.with_topics(source, &records);
        captured.retain(|(topic, _)| whole_topics.contains(topic));
        let whole: BTreeSet<_> = captured.iter().map(|(_, record)| record.topic_key(is_mirror)).collect();

        for copy in copies.iter_mut().filter(|copy| copy.sink == sink) {
            let served_ms = pair.times.of(&copy.topic_key).filter(|_| whole.contains(&copy.topic_key));
            copy.standing.complete_until_ms = copy.standing.complete_until_ms.min(served_ms);
        }
    }

    /// Publishes a moment that a request has found, or a later one. Returns whether the catalog has caught up with it.
    pub(super) async fn serve(&self, found: &SinkMoment) -> bool {
        let SinkMoment { source, sink, .. } = found;
        if found.snapshot_time_ms.is_none() || self.prospect(source, sink).await == Prospect::RuledOut {
            return true;
        }

        // A table may have rejoined since the last judgement.
        if let Some(judged) = &mut self.pair(source, sink).lock().await.judged {
            judged.due_at = Some(Instant::now());
        }

        let is_listed = self.publish_now(source, sink).await;
        let served_ms = catalog::served_moments(&self.host.monitor, sink).map(|served| served.last.snapshot_time_ms);
        is_listed && served_ms >= found.snapshot_time_ms
    }

    /// Publishes what is known, and waits until that is effective. Returns whether the tables are listed.
    async fn publish_now(&self, source: &str, sink: &str) -> bool {
        let host = &self.host;
        host.view().catch_up_statuses().await;

        let mut copies = host.monitor.ages(source);
        copies.retain(|copy| copy.sink == sink);

        // The lock keeps the next moment back, so that the tables are listed at this one.
        let pair = self.pair(source, sink);
        let mut pair = pair.lock().await;
        if !self.publish_locked(source, sink, &copies, &mut pair).await {
            return false;
        }

        let wait_ms = (self.effective_ms(sink) + 1 - RealClock.wall_ms()).clamp(0, MAX_EFFECT_WAIT_MS);
        time::sleep(Duration::from_millis(wait_ms.unsigned_abs())).await;

        self.update_tables(source, sink, &copies, &mut pair).await
    }

    /// When the newest stored moment of a sink is effective, or 0.
    fn effective_ms(&self, sink: &str) -> i64 {
        let served = catalog::served_moments(&self.host.monitor, sink);
        served.and_then(|served| served.times.last().copied()).map_or(0, |last| last.effective_ms)
    }

    fn pair(&self, source: &str, sink: &str) -> Arc<Mutex<Pair>> {
        Arc::clone(self.pairs.lock().entry((source.to_owned(), sink.to_owned())).or_default())
    }

    async fn prospect(&self, source: &str, sink: &str) -> Prospect {
        for name in [source, sink] {
            if !self.host.profile(name).await.is_some_and(|profile| profile.is_declared) {
                return Prospect::Unknown;
            }
        }

        if !self.host.monitor.profiles.row_handling(sink).keeps_current_rows {
            return Prospect::RuledOut;
        }
        Prospect::of(moment::source_of(&self.host, sink, None).await, source)
    }

    /// `copies` are those of the source in that sink.
    async fn publish(&self, source: &str, sink: &str, copies: &[CopyFreshness]) {
        let pair = self.pair(source, sink);
        self.publish_locked(source, sink, copies, &mut *pair.lock().await).await;
    }

    /// Returns false if this worker publishes nothing for them.
    async fn publish_locked(&self, source: &str, sink: &str, copies: &[CopyFreshness], pair: &mut Pair) -> bool {
        if !self.host.owns(source) || !catalog::is_iceberg_sink(self.host.view(), sink) {
            return false;
        }

        self.update_tables(source, sink, copies, pair).await;
        log_failure(self.store_moment(source, sink, copies, pair).await);
        true
    }

    /// Lists the tables, and records until when they are served. Returns whether that was possible.
    async fn update_tables(&self, source: &str, sink: &str, copies: &[CopyFreshness], pair: &mut Pair) -> bool {
        let is_listed = log_failure(self.list_tables(source, sink, copies, pair).await) == Some(true);

        if is_listed && let Some(served) = self.served(source, sink, pair) {
            let times =
                copies.iter().filter_map(|copy| Some((copy.topic_key.clone(), copy.standing.complete_until_ms?)));
            pair.times.observe(times.collect(), served, RealClock.wall_ms());
        }
        is_listed
    }

    /// Which of a sink's commits the catalog serves of a source's tables. `None` while a moment takes effect.
    fn served(&self, source: &str, sink: &str, pair: &Pair) -> Option<Served> {
        let monitor = &self.host.monitor;
        let stored = catalog::served_moments(monitor, sink).filter(|stored| stored.source == source);
        let reported = monitor.reported_moment(sink).and_then(Result::ok);

        // Without a moment, readers get each table's head. The first moment must not take any of that back.
        let Some(newest) = stored.as_ref().and_then(|stored| stored.times.last()) else {
            let first = reported.filter(|moment| moment.is_superseded && !pair.is_overtaken(moment));
            return Some(first.map_or(Served::All, |first| Served::Until(first.snapshot_time_ms)));
        };
        if newest.effective_ms > RealClock.wall_ms() {
            return None;
        }

        let is_newest = reported.is_some_and(|it| it.snapshot_time_ms <= newest.snapshot_ms && !it.is_superseded);
        Some(if is_newest { Served::All } else { Served::Until(newest.snapshot_ms) })
    }

    async fn store(&self, sink: &str, served: Option<ServedMoments>) -> Result<(), BusError> {
        let status_records = &self.host.view().status_records;
        status_records.store_all(&status_records.moments, vec![(sink.to_owned(), served)]).await
    }

    async fn store_moment(
        &self,
        source: &str,
        sink: &str,
        copies: &[CopyFreshness],
        pair: &mut Pair,
    ) -> Result<(), BusError> {
        let host = &self.host;

        match self.prospect(source, sink).await {
            Prospect::Moments => {}
            Prospect::Unknown => return Ok(()),
            Prospect::RuledOut => {
                pair.judged = None;
                pair.shown = None;
                pair.ruled_out_ms = RealClock.wall_ms();

                let is_own = host.view().status_records.moments.get(sink).is_some_and(|served| served.source == source);
                return if is_own { self.store(sink, None).await } else { Ok(()) };
            }
        }

        let reported = moment::reported(host, sink).ok().flatten();
        let mut stored = catalog::served_moments(&host.monitor, sink).filter(|stored| stored.source == source);
        if let Some(stored) = &mut stored {
            // A publisher that has left an announcement has ended between its two steps, so no request has seen that moment.
            let was_announced = stored.announced_ms.take().is_some();

            let stall = self.is_stalled(stored, sink, reported.as_ref(), pair).then(|| Decision::stall_note(sink));
            if std::mem::replace(&mut stored.stall, stall) != stored.stall || was_announced {
                self.store(sink, Some(stored.clone())).await?;
            }
        }

        let Some(reported) = reported.filter(|reported| stored.is_some() || !pair.is_overtaken(reported)) else {
            return Ok(());
        };
        let inputs = JudgedInputs {
            reported: Moment { is_superseded: false, ..reported },
            doubts: copies.iter().filter_map(|it| Some((it.table.clone(), it.standing.doubt()?))).collect(),
            version: host.offsets().tables.version(source),
        };
        let is_due = |judged: &Judged| judged.inputs != inputs || judged.due_at.is_some_and(|at| at <= Instant::now());
        let is_older = stored.as_ref().is_some_and(|it| inputs.reported.snapshot_time_ms < it.last.snapshot_time_ms);
        if is_older || (stored.is_some() && !pair.judged.as_ref().is_none_or(is_due)) {
            return Ok(());
        }

        let began = Instant::now();
        let Ok(fits) = moment::fits(host, source, sink, &inputs.reported).await else { return Ok(()) };
        let pause = (began.elapsed() * REJUDGE_FACTOR).min(MAX_REJUDGE_PAUSE);

        let output = catalog::output(&host.monitor, sink);
        let served =
            stored.unwrap_or_else(|| ServedMoments { output, source: source.to_owned(), ..Default::default() });
        self.hold_or_advance(sink, served, &inputs, &fits, pair).await?;

        // A doubt may end between two samples, and a hold ends with time.
        let may_change = fits.tables.iter().any(|table| table.fit != Fit::Whole);
        pair.judged = Some(Judged { inputs, due_at: may_change.then(|| began + pause) });
        Ok(())
    }

    /// Stores the decision on a judged moment.
    async fn hold_or_advance(
        &self,
        sink: &str,
        mut served: ServedMoments,
        JudgedInputs { reported, version, .. }: &JudgedInputs,
        Fits { tables: fits, in_cut, is_present }: &Fits,
        pair: &mut Pair,
    ) -> Result<(), BusError> {
        let host = &self.host;
        let source = served.source.clone();

        let entries = catalog::listed_tables(&host.monitor, &source, sink);
        let listed = served_tables::services(&served, entries.iter());
        let needs_user = host.monitor.copies.needs_user.read().get(&source).cloned().unwrap_or_default();
        let reads = host.progress(&source).map(|(_, progress)| progress.items).unwrap_or_default();

        let is_first = served.times.is_empty();
        let is_newer = is_first || reported.snapshot_time_ms > served.last.snapshot_time_ms;
        let candidate = Candidate { is_newer, tables: fits, listed: &listed, needs_user: &needs_user, reads: &reads };
        let decision = pair.hold.decide(candidate, host.now());
        served.notes = decision.notes(&source, sink);

        if !decision.holding.is_empty() {
            if decision.wants_moment() {
                demand_commit(&host.monitor, sink).await;
            }

            // The tables of a sink that has had no moments stay at their heads until all can switch.
            return if is_first { Ok(()) } else { self.store(sink, Some(served)).await };
        }

        // The served moment keeps its names. But in an idle database, no later moment would follow a table's drop.
        let gone = if is_newer || *is_present { BTreeSet::new() } else { self.gone_topics(&source).await };
        let kept = served_tables::kept(&served, &listed, fits, &gone);

        let verdict = served_tables::verdict(&served, &listed, fits, &kept, &decision, RealClock.wall_ms());
        if is_first {
            served.push(reported.clone(), RealClock.wall_ms());
        } else if is_newer {
            self.store(sink, Some(ServedMoments { announced_ms: Some(RealClock.wall_ms()), ..served.clone() })).await?;
            served.push(reported.clone(), RealClock.wall_ms() + LEAD_MS);
        }
        served.judge(verdict);

        let records = host.offsets().tables.all(&source);
        served.names = served_names::at_cut(in_cut, self.with_topics(&source, &records).into_iter(), &entries);
        self.store(sink, Some(served)).await?;

        pair.shown = Some(Shown::new(reported.snapshot_time_ms, *version, fits, kept));
        Ok(())
    }

    /// The captured tables among a source's `records`, each with its topic after the source's transforms.
    fn with_topics<'a>(&self, source: &str, records: &'a [TableRecord]) -> Vec<(String, &'a TableRecord)> {
        let Some(profile) = self.host.monitor.profiles.get(source) else { return Vec::new() };
        let chain = Chain::of(&profile);

        let captured = records.iter().filter(|record| !record.is_gone && is_of(&profile, record));
        captured.map(|record| (chain.route(&record.topic).unwrap_or_else(|| record.topic.clone()), record)).collect()
    }

    /// Has the topics of the tables that a source no longer captures.
    async fn gone_topics(&self, source: &str) -> BTreeSet<String> {
        let Some(profile) = self.host.profile(source).await else { return BTreeSet::new() };
        gone_of(&profile, &self.host.offsets().tables.all(source))
    }

    /// Whether a working pipeline has had rows beyond the `served` moment for a long time, and has `reported` no later one.
    fn is_stalled(&self, served: &ServedMoments, sink: &str, reported: Option<&Moment>, pair: &mut Pair) -> bool {
        let is_behind = |it: &Moment| it.is_superseded && it.snapshot_time_ms <= served.last.snapshot_time_ms;
        if !reported.is_none_or(is_behind) {
            pair.stalled_since = None;
            return false;
        }

        let is_working = |name: &str| self.host.monitor.facts(name).is_working();
        pair.stalled_since.get_or_insert_with(Instant::now).elapsed() >= STALL
            && is_working(sink)
            && is_working(&served.source)
    }

    /// Returns false if the list has to wait. New tables are listed only at an effective moment.
    async fn list_tables(
        &self,
        source: &str,
        sink: &str,
        copies: &[CopyFreshness],
        pair: &mut Pair,
    ) -> Result<bool, BusError> {
        let host = &self.host;
        let status_records = &host.view().status_records;
        let tables = &host.offsets().tables;

        let Some(profile) = host.profile(source).await.filter(|_| tables.is_loaded(source)) else { return Ok(false) };
        let now_ms = RealClock.wall_ms();
        let is_early = self.effective_ms(sink) > now_ms;

        let proof = match self.prospect(source, sink).await {
            Prospect::Moments => Proof::Moment(pair.shown.clone().filter(|_| !is_early)),
            Prospect::RuledOut => Proof::of_standings(copies),
            Prospect::Unknown => return Ok(false),
        };
        let served = catalog::served_moments(&host.monitor, sink).filter(|served| served.source == source);
        let served_ms = served.as_ref().map(|served| served.last.snapshot_time_ms);
        let names = served.map(|served| served.names).unwrap_or_default();

        let versions = [tables.version(source), status_records.served_tables.version()];
        let inputs = ListInputs { versions, output: catalog::output(&host.monitor, sink), proof, names };
        if pair.listed.as_ref() == Some(&inputs) || copies.is_empty() {
            return Ok(!is_early);
        }

        let is_mirror = host.view().is_mirror(source);
        let lister = Lister { proof: &inputs.proof, is_mirror, version: versions[0], served_ms, now_ms };
        let chain = Chain::of(&profile);

        let mut obsolete = status_records.served_tables.matching(|table| table.sink == sink && table.source == source);
        let mut changes = BTreeMap::new();
        let records = tables.all(source);
        let own = records.iter().filter(|record| profile.declaration.cdc_prefix.as_ref() == Some(&record.server));

        // A table that is gone may share its topic with a captured one.
        for record in own.clone().filter(|it| !it.is_gone).chain(own.filter(|it| it.is_gone)) {
            let topic = chain.route(&record.topic).unwrap_or_else(|| record.topic.clone());
            let name = format!("{topic}/{sink}");
            let known = obsolete.get(&name).filter(|known| known.output == inputs.output);
            if record.is_gone && known.is_none() {
                continue;
            }

            // A table keeps its name until a moment has another one.
            let kept_name = known.filter(|_| served_ms.is_some() || record.is_gone).map(ServedTable::name);
            let served_name = inputs.names.get(&topic).cloned().or(kept_name);

            let fresh = ServedTable {
                sink: sink.to_owned(),
                output: inputs.output.clone(),
                source: source.to_owned(),
                topic,
                ..ServedTable::default()
            };
            let fresh = fresh.named(served_name.unwrap_or_else(|| served_names::present(record)));
            if let Some(table) = lister.entry(record, fresh, known) {
                obsolete.remove(&name);
                changes.insert(name, Some(table));
            }
        }

        changes.extend(obsolete.into_keys().map(|name| (name, None)));
        status_records.store_all(&status_records.served_tables, changes.into_iter().collect()).await?;
        pair.listed = Some(inputs);
        Ok(!is_early)
    }
}

fn log_failure<T>(stored: Result<T, BusError>) -> Option<T> {
    stored.inspect_err(|error| tracing::debug!(%error, "what the catalog serves could not be stored, will retry")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_obstacle_ends_the_stored_moments() {
        for (followed, expected) in [
            (Ok("shop".to_owned()), Prospect::Moments),
            (Ok("other".to_owned()), Prospect::RuledOut),
            (Err(MomentError::NoKey("shop".to_owned())), Prospect::RuledOut),
            (Err(MomentError::NoAccess), Prospect::RuledOut),
            (Err(MomentError::Waiting), Prospect::Unknown),
        ] {
            assert_eq!(Prospect::of(followed.clone(), "shop"), expected, "{followed:?}");
        }
    }
}
