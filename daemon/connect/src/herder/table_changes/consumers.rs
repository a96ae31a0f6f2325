//! The sinks that read a source's tables.

use crate::{
    health::HealthState,
    herder::{gaps::Gaps, handle::HerderHandle, health_monitor::of_consumer, view::View},
    preset,
    sink_task::SinkTaskOptions,
    store::LogRepairs,
    task::TaskTimes,
};
use levada_bus::ConsumerOptions;
use levada_connector_api::{Diagnostic, DiagnosticKind, Remedy};
use levada_connector_mirror::{
    reconciler::{ChangeLog, KeyedSink, ManualReason, Obstacle, TableFacts, TableRecord},
    target::DiscardedReload,
};
use std::{collections::BTreeMap, sync::OnceLock};

/// The sink's key that allows automatic comparisons.
const COMPARE_KEY: &str = "verify.table.changes";

struct Sink {
    name: String,
    subscription: ConsumerOptions,
    /// `None` if the connector could not be asked.
    is_keyed: Option<bool>,
    is_change_log: bool,
    allows_resync: bool,
    is_working: bool,
    /// The ids and topics of a change log's gaps.
    refillable_gaps: BTreeMap<String, String>,
    compares: bool,
    fills_constants: bool,
    /// Whether the source has written any of its topics.
    is_fed: bool,
    gaps: BTreeMap<String, i64>,
    obstacles: BTreeMap<String, Obstacle>,
}

/// The end offset of the open gap in each of a sink's topics.
pub(super) fn open_gaps(view: &View, sink: &str) -> BTreeMap<String, i64> {
    view.statuses.read(|all| Gaps::of(all, sink)).end_offsets(&view.dismissals(sink))
}

/// What a sink's health says about the tables of its topics.
pub(super) fn obstacles(view: &View, sink: &str) -> BTreeMap<String, Obstacle> {
    let (health, mut found) = (view.current_health(sink), BTreeMap::new());
    for (kind, obstacle) in
        [(DiscardedReload::KIND, Obstacle::DiscardedReload), (DiagnosticKind::TABLE_STOPPED, Obstacle::Stopped)]
    {
        let topic = |report: &Diagnostic| report.topic.clone().filter(|_| report.kind == kind);
        found.extend(health.diagnostics().filter_map(topic).map(|topic| (topic, obstacle)));
    }
    found
}

/// Whether a connector moves records.
pub(super) fn is_working(view: &View, name: &str) -> bool {
    matches!(view.current_health(name).state, HealthState::Healthy | HealthState::Degraded)
}

fn subscribes(subscription: &ConsumerOptions, topic: &str) -> bool {
    subscription.topics.iter().any(|own| own == topic)
        || subscription.topics_regex.as_ref().is_some_and(|regex| regex.matches(topic).unwrap_or(false))
}

/// All sinks, as one source sees them.
pub(in crate::herder) struct Consumers<'a> {
    herder: &'a HerderHandle,
    view: &'a View,
    source: &'a str,
    prefix: Option<String>,
    has_transforms: bool,
    written: Vec<String>,
    sinks: Vec<Sink>,
    repairs: LogRepairs,
    tables_by_topic: OnceLock<BTreeMap<String, Vec<String>>>,
}

impl<'a> Consumers<'a> {
    pub(in crate::herder) async fn of(herder: &'a HerderHandle, source: &'a str) -> Self {
        let (view, options, profile) = (&*herder.view, &herder.options, herder.current_profile(source).await);
        let (own, written, mut sinks) =
            (view.effective_config(source).unwrap_or_default(), view.topics(source), Vec::new());
        // A refill ends after its gaps, so this order never shows a repaired gap as open.
        let repairs = view.change_logs.of(source);
        for name in view.names() {
            let Some(config) = view.effective_config(&name).filter(|config| view.kind(config) == "sink") else {
                continue;
            };
            let declared = herder.current_profile(&name).await.filter(|sink| sink.is_declared);
            let is_keyed = declared.as_ref().map(|sink| sink.keeps_by_key(profile.as_deref()));
            let allows_resync = declared.as_ref().is_some_and(|sink| sink.allows_resync);
            let fills_constants = declared.as_ref().is_some_and(|sink| sink.declaration.rows.fills_constants);
            let is_change_log = declared.is_some_and(|sink| sink.is_change_log(profile.as_deref()));
            let (compares, gaps) = (!preset::is(&config, COMPARE_KEY, "false"), open_gaps(view, &name));
            let Some(config) = of_consumer(config, &options.providers).await else { continue };
            let Ok(parsed) = SinkTaskOptions::from_config(&name, &config, TaskTimes::default(), String::new()) else {
                continue;
            };
            let is_fed = written.iter().any(|topic| subscribes(&parsed.consumer, topic));
            let obstacles = if is_fed { obstacles(view, &name) } else { BTreeMap::new() };
            sinks.push(Sink {
                allows_resync: is_change_log && allows_resync,
                is_working: is_change_log && is_working(view, &name),
                refillable_gaps: if is_change_log { view.refillable_gaps(&name) } else { BTreeMap::new() },
                name,
                subscription: parsed.consumer,
                is_keyed,
                is_change_log,
                compares,
                fills_constants,
                is_fed,
                gaps,
                obstacles,
            });
        }
        let prefix = own.get("topic.prefix").filter(|prefix| !options.providers.has_placeholder(prefix));
        let prefix = prefix.map(|prefix| prefix.trim().to_owned());
        let has_transforms = !levada_transforms::aliases(&own, "transforms").is_empty();
        Self { herder, view, source, prefix, has_transforms, written, sinks, repairs, tables_by_topic: OnceLock::new() }
    }

    /// Whether a record belongs to the source's current `topic.prefix`.
    pub(in crate::herder) fn is_current(&self, record: &TableRecord) -> bool {
        self.prefix.as_ref().is_none_or(|prefix| *prefix == record.server)
    }

    /// Whether the table's rows may go to other topics than its own.
    pub(super) fn is_routed(&self, record: &TableRecord) -> bool {
        self.has_transforms && !self.written.contains(&record.topic)
    }

    /// The topics that may have the table's rows.
    pub(super) fn topics(&self, record: &TableRecord) -> Vec<String> {
        if self.is_routed(record) { self.written.clone() } else { vec![record.topic.clone()] }
    }

    fn reading(&self, record: &TableRecord) -> impl Iterator<Item = &Sink> {
        let is_routed = self.is_routed(record);
        self.sinks
            .iter()
            .filter(move |sink| (is_routed && sink.is_fed) || subscribes(&sink.subscription, &record.topic))
    }

    /// A table with its reviews, and the sinks that keep it by key.
    pub(in crate::herder) fn facts(&self, record: &TableRecord) -> TableFacts {
        let (view, is_mirror) = (self.view, self.view.is_mirror(self.source));
        let keyed = |Sink { name, compares, fills_constants, gaps, obstacles, .. }: &Sink| KeyedSink {
            name: name.clone(),
            is_direct: !self.is_routed(record),
            compares: *compares,
            fills_constants: *fills_constants,
            review: view.statuses.reviews.get(name, self.source, &record.review_name(is_mirror)),
            gap_end_offset: gaps.get(&record.topic).copied(),
            obstacle: obstacles.get(&record.topic).copied(),
        };
        let sinks = self.reading(record).filter(|sink| sink.is_keyed == Some(true)).map(keyed).collect();

        let logs = self.reading(record).filter(|sink| sink.is_change_log).map(|sink| self.log(sink, record)).collect();
        TableFacts { record: record.clone(), is_mirror, own: view.own_review(self.source, record), sinks, logs }
    }

    fn log(&self, sink: &Sink, record: &TableRecord) -> ChangeLog {
        let rows = self.view.row_handling(self.source);
        let review_name = record.review_name(self.view.is_mirror(self.source));
        let refills = || self.repairs.refills.iter().filter(|refill| refill.sink == sink.name);

        let gaps = sink.refillable_gaps.iter().filter(|(_, topic)| **topic == record.topic).map(|(id, _)| id);
        let gaps: Vec<_> = gaps.filter(|id| !refills().any(|refill| refill.gaps.contains_key(*id))).collect();
        let has_earlier_gap = gaps.iter().any(|id| self.repairs.earlier_gaps.contains(*id));

        ChangeLog {
            name: sink.name.clone(),
            is_direct: self.topics(record).iter().all(|topic| subscribes(&sink.subscription, topic)),
            is_reloaded_after_gap: rows.snapshots_after_gap && rows.truncates_before_snapshot,
            is_writing: sink.is_working && !sink.obstacles.contains_key(&record.topic),
            has_gap: !gaps.is_empty(),
            is_refilling: refills().any(|refill| refill.tables.contains_key(&record.table)),
            review: self.view.statuses.reviews.get(&sink.name, self.source, &review_name),
            manual_reason: self.manual_reason(record).or(has_earlier_gap.then_some(ManualReason::Unconfirmed)),
        }
    }

    /// Why the worker must not have a table's rows sent to its consumers (invariant 15).
    fn manual_reason(&self, record: &TableRecord) -> Option<ManualReason> {
        if let Some(sink) = self.reading(record).find(|sink| !sink.allows_resync) {
            return Some(ManualReason::Sink(sink.name.clone()));
        }
        if self.is_routed(record) {
            return Some(ManualReason::Routed);
        }
        if let Some(reason) = self.why_ineffective(record) {
            return Some(ManualReason::Ineffective(reason));
        }
        self.view.change_logs.other_reader(&record.topic, &self.repairs.groups)
    }

    /// The names of the change logs that read a table's rows.
    pub(super) fn logs(&self, record: &TableRecord) -> Vec<String> {
        self.reading(record).filter(|sink| sink.is_change_log).map(|sink| sink.name.clone()).collect()
    }

    /// The sinks with `preset=changes` whose files stay wrong if the source sends the table again, and why.
    pub(super) fn unrepairable_logs(&self, record: &TableRecord) -> Vec<(String, String)> {
        // Such a sink takes no record of a mirror.
        if self.view.is_mirror(self.source) {
            return Vec::new();
        }

        let logs = self.reading(record).filter(|sink| sink.is_change_log);
        logs.filter_map(|sink| Some((sink.name.clone(), self.why_unrepairable(sink, record)?))).collect()
    }

    /// Why the table's rows would correct none of its change logs.
    pub(super) fn why_ineffective(&self, record: &TableRecord) -> Option<String> {
        if !self.view.row_handling(self.source).truncates_before_snapshot {
            let settings = [("snapshot.new.tables", "reload"), ("skipped.operations", "none")];
            let remedy = Remedy::set("run", self.source, &settings);
            return Some(format!(
                "its target keeps the old rows, because the source sends no truncation first; {remedy}"
            ));
        }

        let other = self.tables_by_topic().get(&record.topic)?.iter().find(|other| **other != record.table)?;
        Some(format!(
            "table {other} has the same topic; rename one of them or add it to table.exclude.list, and resynchronize again"
        ))
    }

    fn tables_by_topic(&self) -> &BTreeMap<String, Vec<String>> {
        self.tables_by_topic.get_or_init(|| {
            let mut tables = BTreeMap::<_, Vec<_>>::new();
            for record in self.captured() {
                tables.entry(record.topic).or_default().push(record.table);
            }
            tables
        })
    }

    /// The tables that the source captures.
    pub(super) fn captured(&self) -> Vec<TableRecord> {
        self.herder.offset_store.tables.select(self.source, |record| !record.is_gone && self.is_current(record))
    }

    /// Whether a sink would read a table that has no topic yet. Without a name, it may be any table.
    pub(super) fn may_read(&self, sink: &str, table: Option<&str>) -> bool {
        let Some((prefix, table)) = self.prefix.as_ref().zip(table) else { return true };

        let topic = format!("{prefix}.{table}");
        self.has_transforms || self.sinks.iter().any(|one| one.name == sink && subscribes(&one.subscription, &topic))
    }

    /// The source's topics that are no table's own.
    pub(super) fn routed_topics(&self) -> Vec<String> {
        self.written.iter().filter(|topic| !self.tables_by_topic().contains_key(*topic)).cloned().collect()
    }

    fn why_unrepairable(&self, log: &Sink, record: &TableRecord) -> Option<String> {
        if let Some(reason) = self.why_ineffective(record) {
            return Some(reason);
        }

        let is_stopped = log.obstacles.get(&record.topic) == Some(&Obstacle::Stopped);
        if is_stopped || self.view.current_health(&log.name).state == HealthState::Failed {
            let remedy = Remedy::levada("for the cause, run", "why", &[&log.name], &[]);
            return Some(format!("it does not write the table; {remedy}"));
        }
        None
    }

    /// Whether every sink that reads the table has declared what it does. Otherwise its changes have to stay open.
    pub(super) fn are_known(&self, record: &TableRecord) -> bool {
        self.reading(record).all(|sink| sink.is_keyed.is_some())
    }

    /// The other sinks that read the table's rows.
    pub(super) fn others(&self, record: &TableRecord) -> Vec<String> {
        self.reading(record).filter(|sink| sink.is_keyed != Some(true)).map(|sink| sink.name.clone()).collect()
    }

    /// The source that a verification of `sink` has to name. It names none if possible, so that all sources of the sink
    /// are verified together and no row of another one counts as extra.
    pub(super) fn source_to_name(&self, sink: &str) -> Option<String> {
        self.sinks.iter().any(|known| known.name == sink && !known.is_fed).then(|| self.source.to_owned())
    }
}
