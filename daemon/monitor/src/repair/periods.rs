//! Records when each table of a source's change logs is complete, and stores that for its next owner (invariant 25).

use super::host::RepairHost;
use crate::{control::LostFiles, monitor::is_of, pipeline::Chain};
use levada_env::{Clock, RealClock, time::Duration};
use levada_reconciler::CopyFreshness;
use levada_status::time::{CompletePeriods, Sighting, TablePeriods};
use levada_table_sync::ClockSkew;
use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
};

/// The kind of report with which an Iceberg sink names the topic of a history that continues without some changes.
const HISTORY_FILES_LOST: &str = "history_files_lost";

/// How often the end of a continuing period is stored. A crash before a repair shortens the period by at most this.
const STORE_INTERVAL: Duration = Duration::from_secs(60);
/// The pause between two status records with all periods grows with their size.
const PAUSE_FOR_EACH_TABLE: Duration = Duration::from_millis(10);

/// The periods of a source's tables in a sink, by topic. Only the source's owner has the newest.
pub(super) fn of_sink(host: &RepairHost, source: &str, sink: &str) -> BTreeMap<String, TablePeriods> {
    let own = host.monitor.copies.periods.lock().get(source).map(|periods| periods.of_sink(sink));
    own.unwrap_or_else(|| host.view().status_records.periods(source).of_sink(sink))
}

/// What is stored of one source's periods.
#[derive(Default)]
pub(super) struct Recorder {
    /// Whether more has changed since then than the ends of continuing periods.
    is_outdated: bool,
    stored_at: Option<Duration>,
}

impl Recorder {
    /// Takes the present standings of the source's `copies`.
    pub(super) async fn record(&mut self, host: &RepairHost, source: &str, copies: &[CopyFreshness]) {
        let Some(table_count) = self.observe(host, source, copies) else { return };

        let pause = if self.is_outdated { PAUSE_FOR_EACH_TABLE * table_count as u32 } else { STORE_INTERVAL };
        if (self.is_outdated || table_count > 0) && self.stored_at.is_none_or(|at| host.now() >= at + pause) {
            self.store(host, source).await;
        }
    }

    /// Returns the number of recorded tables, or `None` if the source has no change logs or its tables are unknown.
    fn observe(&mut self, host: &RepairHost, source: &str, copies: &[CopyFreshness]) -> Option<usize> {
        let view = host.view();
        let profile = host.monitor.profiles.get(source).filter(|profile| profile.is_declared)?;
        if view.is_mirror(source) || !host.offsets().tables.is_loaded(source) {
            return None;
        }

        let records = host.offsets().tables.all(source);
        let captured = records.iter().filter(|record| !record.is_gone && is_of(&profile, record));
        let captured: BTreeMap<_, _> = captured.map(|record| (record.topic_key(false), record)).collect();

        let skew = host.progress(source).map(|(_, progress)| ClockSkew::of(&progress)).unwrap_or_default();
        let chain = Chain::of(&profile);

        let mut all = host.monitor.copies.periods.lock();
        let periods = all.entry(source.to_owned()).or_insert_with(|| view.status_records.periods(source));
        self.is_outdated |= periods.retain(|sink| view.contains(sink), |key| captured.contains_key(key));

        for copies in copies.chunk_by(|one, other| one.sink == other.sink) {
            let sink = &copies[0].sink;
            if host.monitor.profiles.row_handling(sink).keeps_current_rows {
                continue;
            }

            let lacks_rows = copies.iter().any(|copy| copy.standing.content.is_incomplete());
            let emptied = if lacks_rows { emptied_topics(host, sink) } else { BTreeSet::new() };
            let lost = lacks_rows.then(|| LostFiles::of(&host.monitor, sink));
            let losses = losses_by_topic(host, sink);
            let begins_record = !periods.knows(sink);

            for copy in copies {
                let Some(record) = captured.get(&copy.topic_key).copied() else { continue };

                // Few sightings need the topic, and routing it may run regular expressions.
                let topic = LazyCell::new(|| chain.route(&record.topic).unwrap_or_else(|| record.topic.clone()));
                let seen = Sighting {
                    record,
                    standing: &copy.standing,
                    has_lost_past: !emptied.is_empty() && emptied.contains(&*topic),
                    lacks_file: lost.as_ref().is_some_and(|lost| lost.reason(Some(&copy.table), &topic).is_some()),
                    losses: if losses.is_empty() { &[] } else { losses.get(&*topic).map_or(&[], Vec::as_slice) },
                    begins_record,
                    skew,
                };
                self.is_outdated |= periods.observe(sink, &seen, || topic.clone(), RealClock.wall_ms());
            }
        }
        Some(periods.table_count())
    }

    async fn store(&mut self, host: &RepairHost, source: &str) {
        let status_records = &host.view().status_records;
        let Some(mut periods) = host.monitor.copies.periods.lock().get(source).map(CompletePeriods::bounded) else {
            return;
        };
        self.stored_at = Some(host.now());

        let stored_generation = status_records.complete_periods.get(source).map(|stored| stored.generation);
        let is_even = periods.times(STORE_INTERVAL.as_millis() as i64).is_some();
        periods.generation = stored_generation.unwrap_or(0);

        if self.is_outdated || !is_even || stored_generation.is_none() {
            periods.generation += 1;
            self.is_outdated =
                status_records.store(&status_records.complete_periods, source, Some(periods.clone())).await.is_err();
        }
        if !self.is_outdated {
            status_records.share(&status_records.complete_times, source, periods.times(i64::MAX)).await;
        }
    }
}

/// The ids of a sink's reports that a history has lost changes. A dismissal brings none back, so it has no effect here.
fn losses_by_topic(host: &RepairHost, sink: &str) -> BTreeMap<String, Vec<String>> {
    let mut losses = BTreeMap::<_, Vec<_>>::new();

    for report in host.view().reports.of(sink).iter().filter(|report| report.kind.name() == HISTORY_FILES_LOST) {
        if let Some(topic) = &report.topic {
            losses.entry(topic.clone()).or_default().push(report.id());
        }
    }
    losses
}

/// The topics whose earlier changes a sink's target has lost.
fn emptied_topics(host: &RepairHost, sink: &str) -> BTreeSet<String> {
    let gaps = host.gaps(sink);
    gaps.refillable.into_iter().filter(|(id, _)| gaps.empty_starts.contains_key(id)).map(|(_, topic)| topic).collect()
}
