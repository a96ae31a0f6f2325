//! Collects the evidence that mirrors and change logs are current, and reports those that lack it (invariant 11).
//!
//! It needs only the source's task and the log, so the sinks may run on any worker.

use super::{facts, host::RepairHost, periods::Recorder};
use crate::monitor::{WorkerObservation, job::Job};
use levada_connector_api::Diagnostic;
use levada_env::{Clock, RealClock, time::Duration};
use levada_reconciler::{CopyFreshness, Freshness, Sample, Samples};
use levada_status::MAX_RECORDED_TABLES;
use levada_table_sync::{SourceEvidence, UnreadTables};
use std::collections::BTreeMap;

const TICK: Duration = Duration::from_secs(1);

/// What the job remembers of one source.
#[derive(Default)]
struct Sampler {
    /// When the task made its last report. Each report counts once, so that a clock that is set back cannot renew it.
    reported_ms: i64,
    /// The tables of a change log that lacked rows in that report.
    unread: UnreadTables,
    /// For each sink, the sample that waits for positions, and when it was complete.
    waiting: BTreeMap<String, (Sample, Duration)>,
    recorder: Recorder,
}

/// Samples this worker's sources. A sample counts once its sink's positions have been listed after it, in a later pass.
pub(super) struct FreshnessJob {
    host: RepairHost,
    samplers: BTreeMap<String, Sampler>,
}

impl FreshnessJob {
    pub(super) fn new(host: RepairHost) -> Self {
        Self { host, samplers: BTreeMap::new() }
    }
}

impl Job for FreshnessJob {
    async fn run(&mut self, seen: &WorkerObservation) {
        let Self { host, samplers } = self;
        let view = host.view();
        let status_records = &view.status_records;

        let has_logs = seen.profiles.iter().any(|profile| profile.is_change_log(None));
        let mut own = seen.own_sources.clone();
        own.retain(|name| view.is_mirror(name) || (has_logs && host.monitor.profiles.reports_freshness(name)));
        samplers.retain(|source, _| own.contains(source));
        host.ages().evidence.lock().retain(|source, _| own.contains(source));
        host.monitor.copies.periods.lock().retain(|source, _| own.contains(source));

        let unprofiled = if own.is_empty() { Vec::new() } else { host.monitor.profiles.unprofiled() };
        for source in own {
            let sampler = samplers.entry(source.clone()).or_default();
            if sampler.observe(host, &source, &unprofiled).await {
                sampler.sample(host, &source, &unprofiled).await;
            }

            let copies = host.monitor.ages(&source);
            sampler.recorder.record(host, &source, &copies).await;
            sampler.publish(host, &source, &copies).await;
        }

        let overdue = &status_records.overdue;
        for gone in overdue
            .all()
            .keys()
            .filter(|source| !host.monitor.profiles.reports_freshness(source) && view.workload().is_first())
        {
            status_records.share(&status_records.waiting, gone, None).await;
            status_records.share(overdue, gone, None).await;
        }
    }

    fn pause(&self, _: Duration) -> Duration {
        TICK
    }
}

impl Sampler {
    /// Uses each sample whose sink's positions have been listed since. Returns whether a new sample is needed.
    async fn observe(&mut self, host: &RepairHost, source: &str, unprofiled: &[String]) -> bool {
        let view = host.view();
        let before = self.waiting.len();
        self.waiting.retain(|sink, _| view.contains(sink));

        let is_listed = |sink: &String, (_, taken_at): &mut (Sample, Duration)| host.listed_at(sink) > Some(*taken_at);
        let listed: Vec<_> = self.waiting.extract_if(.., is_listed).collect();
        if !listed.is_empty() {
            let pipeline = facts::gather_readers(host, source, unprofiled).await;

            for (sink, (sample, _)) in listed {
                let first = || Freshness::new(inherited(host, source, &sink));

                let positions = host.monitor.positions(&sink).unwrap_or_default();

                let mut all = host.ages().evidence.lock();
                let freshness = all.entry(source.to_owned()).or_default().entry(sink.clone()).or_insert_with(first);
                freshness.observe_refills(&positions.open_refills, host.ages().now_ms());
                freshness.observe_sink(&pipeline, &sink, sample, host.ages().now_ms());
                let lost_ends = freshness.take_lost_ends();
                drop(all);

                // A stored gap ends the table's evidence, unless a user has dismissed it.
                for gap in lost_ends {
                    // The stored one may have a former name of the table, and so another id.
                    let is_same = |stored: &Diagnostic| {
                        (&stored.kind, &stored.topic, &stored.occurrence) == (&gap.kind, &gap.topic, &gap.occurrence)
                    };
                    if !view.gaps(&sink).reported().iter().any(is_same) {
                        view.reports.put(&sink, &gap);
                    }
                }
            }
        }
        before == 0 || self.waiting.len() < before
    }

    async fn sample(&mut self, host: &RepairHost, source: &str, unprofiled: &[String]) {
        let of_source = self.source_sample(host, source);
        let pipeline = facts::gather_readers(host, source, unprofiled).await;
        let Samples { by_sink, is_complete } = Samples::new(&pipeline, &of_source, &self.unread);

        if let Some(sinks) = host.ages().evidence.lock().get_mut(source) {
            sinks.retain(|sink, _| by_sink.contains_key(sink) || (!is_complete && host.view().contains(sink)));
        }
        for (sink, sample) in by_sink {
            self.waiting.entry(sink).or_insert((sample, host.now()));
        }
    }

    /// A sample with the evidence of the source's task, and no copies yet.
    fn source_sample(&mut self, host: &RepairHost, source: &str) -> Sample {
        let Some((reported_ms, progress)) = host.progress(source) else { return Sample::default() };
        let SourceEvidence { age, upstream_waits } = SourceEvidence::of(&progress);
        self.unread = UnreadTables::of(&progress);
        let is_new = std::mem::replace(&mut self.reported_ms, reported_ms) != reported_ms;
        let reported_at = host.ages().now_ms() - (RealClock.wall_ms() - reported_ms).max(0);
        let source_as_of_ms = age.filter(|_| is_new).map(|age| reported_at.saturating_sub(age.as_millis() as i64));
        Sample { source_as_of_ms, upstream_waits, copies: Vec::new() }
    }

    /// Shows the overdue copies on all workers. An earlier worker's report stays until this one has observed that sink.
    async fn publish(&self, host: &RepairHost, source: &str, copies: &[CopyFreshness]) {
        let status_records = &host.view().status_records;

        let status_record = &status_records.overdue;
        let mut reports = status_record.get(source).unwrap_or_default();
        reports.retain(|sink, _| self.waiting.contains_key(sink));
        let mut waiting = status_records.waiting.get(source).unwrap_or_default();
        for copies in copies.chunk_by(|one, other| one.sink == other.sink) {
            let sink = &copies[0].sink;
            // A known time is kept unless it has moved by more than the limit, so that the status record is rarely written.
            let (known, limit_ms) = (waiting.remove(sink).unwrap_or_default(), host.monitor.max_age_ms(sink));
            let since = |copy: &CopyFreshness| {
                let at = RealClock.wall_ms().saturating_sub_unsigned(copy.age_ms);
                let known = known.get(&copy.table).filter(|known| known.abs_diff(at) <= limit_ms);
                (copy.table.clone(), known.copied().unwrap_or(at))
            };
            let overdue = copies.iter().filter(|copy| copy.waits_for.is_some());
            waiting.insert(sink.clone(), overdue.take(MAX_RECORDED_TABLES).map(since).collect());
            reports.insert(sink.clone(), CopyFreshness::diagnostics(source, copies, limit_ms));
        }
        reports.retain(|_, reports| !reports.is_empty());
        waiting.retain(|sink, _| reports.contains_key(sink));
        status_records.share(&status_records.waiting, source, (!waiting.is_empty()).then_some(waiting)).await;
        status_records.share(status_record, source, (!reports.is_empty()).then_some(reports)).await;
    }
}

/// Since when the copies that an earlier worker has reported have been waiting. They stay overdue whatever its clock has shown.
fn inherited(host: &RepairHost, source: &str, sink: &str) -> BTreeMap<String, i64> {
    let limit_ms = host.monitor.max_age_ms(sink);
    let tables =
        host.view().status_records.waiting.get(source).and_then(|mut sinks| sinks.remove(sink)).unwrap_or_default();
    let age = |since: i64| RealClock.wall_ms().saturating_sub(since).max(1_i64.saturating_add_unsigned(limit_ms));
    tables.into_iter().map(|(table, since)| (table, host.ages().now_ms().saturating_sub(age(since)))).collect()
}
