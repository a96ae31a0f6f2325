//! Reports the columns that a migration has renamed out of a sink's selection. They silently keep outdated values, and a
//! verification no longer compares them.

use crate::{
    monitor::{job::Job, observation::WorkerObservation, state::Monitor},
    pipeline::{Chain, Profile},
};
use levada_connect::kinds::UNFILLED_COLUMN;
use levada_connector_api::Diagnostic;
use levada_env::time::Duration;
use levada_table_sync::{Renames, ReportUnfilled, TableRecord};
use levada_telemetry::secrets;
use std::{collections::BTreeMap, sync::Arc};

const TICK: Duration = Duration::from_secs(1);
/// The renames of one source share a status record (invariant 9).
const MAX_RECORD_BYTES: usize = 512 << 10;

/// Publishes the renamed columns of this worker's sources.
#[derive(Default)]
pub(crate) struct RenamedColumns {
    sources: BTreeMap<String, Routed>,
}

/// A source's renames. They are routed again only once its tables or its profile have changed.
struct Routed {
    profile: Arc<Profile>,
    tables_version: u64,
    renames: SourceRenames,
}

impl Job for RenamedColumns {
    fn has_work(&self, seen: &WorkerObservation) -> bool {
        !seen.own_sources.is_empty() || !self.sources.is_empty()
    }

    async fn run(&mut self, seen: &WorkerObservation) {
        let monitor = &*seen.monitor;
        let status_records = &monitor.view().status_records;
        let tables = &monitor.herder.offset_store.tables;
        let mut earlier = std::mem::take(&mut self.sources);

        // A source may move to another worker while the status record of an earlier one is written.
        for source in seen.own_sources.iter().filter(|name| tables.is_loaded(name)) {
            let Some(profile) = monitor.profiles.get(source) else { continue };
            let tables_version = tables.version(source);

            let routed = match earlier.remove(source) {
                Some(known) if known.tables_version == tables_version && Arc::ptr_eq(&known.profile, &profile) => known,
                _ => {
                    let migrated = tables.select(source, |record| record.migrated.is_some());
                    Routed { renames: renames_by_topic(&migrated, &Chain::of(&profile)), profile, tables_version }
                }
            };

            let status_record = (!routed.renames.is_empty()).then(|| routed.renames.clone());
            status_records.share(&status_records.renames, source, status_record).await;
            self.sources.insert(source.clone(), routed);
        }
    }

    fn pause(&self, _: Duration) -> Duration {
        TICK
    }
}

/// The renames of a source's tables, by their topics after its transforms.
fn renames_by_topic(records: &[TableRecord], chain: &Chain) -> SourceRenames {
    let mut topics = SourceRenames::new();
    let mut bytes = 0;

    for record in records {
        let Some(history) = record.migrated.as_ref().filter(|history| !history.renames.is_empty()) else { continue };

        // Most transforms whose route is unknown keep the topic.
        let topic = chain.route(&record.topic).unwrap_or_else(|| record.topic.clone());
        let names = history.renames.keys().chain(history.renames.values()).chain([&topic]);
        bytes += names.map(|name| name.len() + 4).sum::<usize>();

        if bytes <= MAX_RECORD_BYTES {
            topics.entry(topic).or_default().extend(history.renames.clone());
        }
    }
    topics
}

/// Compares the columns that this worker's sinks leave unfilled with the renames that the sources' workers have published.
///
/// An unfilled column alone is no problem, because the user may have left it out. So a table stays on the sink's list until a
/// rename explains one of its columns. It then becomes a stored report.
pub(crate) struct UnfilledColumns;

impl Job for UnfilledColumns {
    fn has_work(&self, seen: &WorkerObservation) -> bool {
        !seen.monitor.view().status_records.unfilled.sinks().is_empty()
    }

    async fn run(&mut self, seen: &WorkerObservation) {
        let monitor = &*seen.monitor;
        let view = monitor.view();
        let published = view.status_records.renames.all();

        for sink in view.status_records.unfilled.sinks() {
            if !view.contains(&sink) {
                view.status_records.unfilled.take(&sink, |_| true);
                continue;
            }

            let sources = on_cluster_of(monitor, &sink, &published);
            let is_explained = |table: &ReportUnfilled| !renames_behind(table, &sources).is_empty();

            for table in view.status_records.unfilled.take(&sink, is_explained) {
                for (former, present) in renames_behind(&table, &sources) {
                    view.reports.put(&sink, &diagnostic(&table, former, present));
                }
            }
        }
    }

    fn pause(&self, _: Duration) -> Duration {
        TICK
    }
}

/// One source's renamed columns, by topic.
type SourceRenames = BTreeMap<String, Renames>;

/// The renames of the sources on a sink's cluster. A topic of the same name on another cluster has another table.
fn on_cluster_of<'a>(
    monitor: &Monitor,
    sink: &str,
    published: &'a BTreeMap<String, SourceRenames>,
) -> Vec<&'a SourceRenames> {
    let cluster_of = |name: &str| monitor.profiles.get(name).and_then(|profile| profile.cluster.clone());
    let cluster = cluster_of(sink);

    published.iter().filter(|(source, _)| cluster_of(source) == cluster).map(|(_, renames)| renames).collect()
}

/// The former and the present name of each rename that leaves a column of this table unfilled.
fn renames_behind<'a>(table: &ReportUnfilled, sources: &[&'a SourceRenames]) -> Vec<(&'a String, &'a String)> {
    let renames = sources.iter().copied().filter_map(|topics| topics.get(&table.topic)).flatten();

    renames.filter(|(former, present)| table.unfilled.is_caused_by(former, present)).collect()
}

fn diagnostic(found: &ReportUnfilled, former: &str, present: &str) -> Diagnostic {
    let table = &found.table;
    let text = format!(
        "table {table} no longer gets values for {former}: its source has renamed that column to {present}, which the sink \
         does not select. Use the new name in this table and in the sink's list of fields, and repair the table"
    );
    let report = Diagnostic::note(text).with_kind(UNFILLED_COLUMN).with_table(table.as_str());
    let mut report = report.with_topic(found.topic.as_str()).observed(format!("{former}: {present}"));

    // The names come from a plugin (invariant 12).
    for string in report.strings_mut() {
        *string = secrets::masked(string).into_owned();
    }
    report
}
