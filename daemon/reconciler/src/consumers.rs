//! Decides which sinks read a table, and what keeps its rows from correcting them.

use crate::{
    application,
    assessment::{Consent, KeyedSink, Obstacle, TableFacts},
    change_log::{ChangeLog, ManualReason},
    pipeline::{Halt, MAX_NOTED_TABLES, Pipeline, Role, Sink},
    refill::LogRepairs,
};
use levada_connector_api::{Remedy, TableCondition};
use levada_table_sync::{Revision, TableRecord};
use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The groups of deleted sinks are forgotten beyond this number (invariant 9).
const MAX_GROUPS: usize = 1000;

/// The consumer groups that have committed an offset, by topic.
pub type Readers = BTreeMap<String, BTreeSet<String>>;

/// The result of the last listing of consumer groups.
#[derive(Clone, Default)]
pub(crate) enum ReaderListing {
    /// No repair has needed one.
    #[default]
    NotRequested,
    Failed,
    Found(Arc<Readers>),
}

/// A sink, with what is looked up for each table.
struct Consumer<'a> {
    sink: &'a Sink,
    is_fed: bool,
    obstacles: BTreeMap<&'a str, Obstacle>,
}

/// An index of a [`Pipeline`] that yields the facts of each table.
pub(crate) struct Consumers<'a> {
    pub pipeline: &'a Pipeline,
    /// The state of the change logs' repairs, for the present sinks. `None` if there is no change log to follow.
    pub repairs: Option<LogRepairs>,
    readers: ReaderListing,
    all: Vec<Consumer<'a>>,
    tables_by_topic: OnceCell<BTreeMap<&'a str, Vec<&'a TableRecord>>>,
    last_gap: OnceCell<Revision>,
}

/// The obstacle in each of a sink's topics. A stop outranks a discarded reload.
fn obstacles(sink: &Sink) -> BTreeMap<&str, Obstacle> {
    let mut found = BTreeMap::new();
    for (condition, obstacle) in
        [(TableCondition::ReloadDiscarded, Obstacle::DiscardedReload), (TableCondition::Stopped, Obstacle::Stopped)]
    {
        let topics = sink.connector.faults_of(condition).filter_map(|fault| fault.diagnostic.topic.as_deref());
        found.extend(topics.map(|topic| (topic, obstacle)));
    }
    found
}

/// Notes which groups belong to sinks that allow repairs, and drops the refills of deleted sinks.
fn current_repairs(pipeline: &Pipeline) -> Option<LogRepairs> {
    let has_logs = pipeline.sinks.iter().any(Sink::is_change_log) || !pipeline.applications.is_empty();
    if pipeline.is_mirror() || (!has_logs && pipeline.repairs.is_none()) {
        return None;
    }

    let mut repairs = pipeline.repairs.clone().unwrap_or_else(|| {
        let skipped = pipeline.sinks.iter().flat_map(|sink| sink.gaps.skipped_ids.iter().cloned());
        LogRepairs { earlier_gaps: skipped.take(MAX_NOTED_TABLES).collect(), ..LogRepairs::default() }
    });
    repairs.refills.retain(|refill| pipeline.sink(&refill.sink).is_some() || application::awaits(pipeline, refill));

    if repairs.groups.len() > MAX_GROUPS {
        repairs.groups.clear();
    }
    for sink in &pipeline.sinks {
        if sink.accepts_refills() {
            repairs.groups.insert(sink.group.clone());
        } else {
            repairs.groups.remove(&sink.group);
        }
    }
    Some(repairs)
}

impl<'a> Consumers<'a> {
    pub(crate) fn of(pipeline: &'a Pipeline) -> Self {
        let consumer = |sink| Consumer { sink, is_fed: pipeline.feeds(sink), obstacles: obstacles(sink) };

        Self {
            pipeline,
            repairs: current_repairs(pipeline),
            readers: ReaderListing::NotRequested,
            all: pipeline.sinks.iter().map(consumer).collect(),
            tables_by_topic: OnceCell::new(),
            last_gap: OnceCell::new(),
        }
    }

    pub(crate) fn with_readers(self, readers: ReaderListing) -> Self {
        Self { readers, ..self }
    }

    fn reading(&self, record: &TableRecord) -> impl Iterator<Item = &Consumer<'a>> {
        let is_routed = self.pipeline.is_routed(record);
        self.all.iter().filter(move |one| (is_routed && one.is_fed) || one.sink.subscription.contains(&record.topic))
    }

    /// The sinks that read a table's rows.
    pub(crate) fn sinks(&self, record: &TableRecord) -> impl Iterator<Item = &'a Sink> {
        self.reading(record).map(|consumer| consumer.sink)
    }

    /// The change logs among them.
    pub(crate) fn logs(&self, record: &TableRecord) -> impl Iterator<Item = &'a Sink> {
        self.sinks(record).filter(|sink| sink.is_change_log())
    }

    /// The consumers of a table that do not keep it by key.
    pub(crate) fn unkeyed(&self, record: &TableRecord) -> impl Iterator<Item = &'a Sink> {
        self.sinks(record).filter(|sink| sink.role != Role::Keyed)
    }

    /// Whether every sink that reads the table has declared what it does. Otherwise its changes have to stay open.
    pub(crate) fn are_known(&self, record: &TableRecord) -> bool {
        self.sinks(record).all(|sink| sink.role != Role::Unknown)
    }

    /// Whether a sink has stopped a table.
    pub(crate) fn has_stopped(&self, sink: &str, record: &TableRecord) -> bool {
        let consumer = self.all.iter().find(|consumer| consumer.sink.name() == sink);
        consumer.is_some_and(|consumer| consumer.obstacles.get(record.topic.as_str()) == Some(&Obstacle::Stopped))
    }

    /// A table with its reviews and its sinks.
    pub(crate) fn facts(&self, record: &TableRecord) -> TableFacts {
        let mut facts = TableFacts {
            record: record.clone(),
            is_mirror: self.pipeline.is_mirror(),
            own: self.pipeline.own_review(record),
            ..TableFacts::default()
        };

        // A repair may be due before the source has stored its first scan that omits those rows (invariant 15).
        if record.is_read_with_children && self.pipeline.source.has_changes_preset {
            facts.record.inherited_at = Some(Revision::MAX);
        }

        for consumer in self.reading(record) {
            match consumer.sink.role {
                Role::Keyed => facts.sinks.push(self.keyed(consumer, record)),
                Role::ChangeLog => facts.logs.push(self.log(consumer, record)),
                Role::Other | Role::Unknown => {}
            }
        }

        let has_sink = !facts.logs.is_empty() || !facts.sinks.is_empty();
        facts.logs.extend(application::logs(self, record, has_sink));

        if !facts.sinks.is_empty() && facts.logs.is_empty() {
            let consent = self.consent(record);
            for sink in &mut facts.sinks {
                sink.consent.clone_from(&consent);
            }
        }
        facts
    }

    fn keyed(&self, Consumer { sink, obstacles, .. }: &Consumer<'_>, record: &TableRecord) -> KeyedSink {
        KeyedSink {
            name: sink.name().to_owned(),
            is_direct: !self.pipeline.is_routed(record),
            compares: sink.compares,
            fills_constants: sink.connector.rows.fills_constants,
            review: sink.connector.review(&self.pipeline.review_name(record)),
            gap_end_offset: sink.gaps.end_offsets.get(&record.topic).copied(),
            obstacle: obstacles.get(record.topic.as_str()).copied(),
            consent: Consent::Nothing,
        }
    }

    /// What a repair of a table's keyed copies may send, if their source is no mirror (invariant 15).
    pub(crate) fn consent(&self, record: &TableRecord) -> Consent {
        let source = &self.pipeline.source.connector;
        let is_whole_table = record.has_key && !record.is_gone && !source.rows.skips_rows;
        if source.is_mirror || !is_whole_table || self.pipeline.is_routed(record) {
            return Consent::Nothing;
        }
        if self.sinks(record).any(|sink| sink.role != Role::Keyed || !sink.compares) {
            return Consent::Nothing;
        }

        if let Some(reason) = self.unknown_group(record, |group| self.sinks(record).any(|sink| sink.group == group)) {
            return Consent::OtherReader(reason);
        }

        let mut connectors = self.sinks(record).map(|sink| &sink.connector).chain([source]);
        if connectors.any(|connector| connector.rows.skips_deletes || connector.ignores_truncations) {
            Consent::Writes
        } else {
            Consent::WritesAndDeletes
        }
    }

    fn log(&self, Consumer { sink, obstacles, .. }: &Consumer<'_>, record: &TableRecord) -> ChangeLog {
        let rows = self.pipeline.source.connector.rows;
        let refills =
            || self.repairs.iter().flat_map(|repairs| &repairs.refills).filter(|refill| refill.sink == sink.name());

        let gaps = sink.gaps.refillable.iter().filter(|(_, topic)| **topic == record.topic).map(|(id, _)| id);
        let gaps: Vec<_> = gaps.filter(|id| !refills().any(|refill| refill.gaps.contains_key(*id))).collect();
        let has_earlier_gap =
            self.repairs.as_ref().is_some_and(|repairs| gaps.iter().any(|id| repairs.earlier_gaps.contains(*id)));

        ChangeLog {
            name: sink.name().to_owned(),
            application: None,
            is_direct: self.pipeline.topics(record).iter().all(|topic| sink.subscription.contains(topic)),
            is_reloaded_after_gap: rows.snapshots_after_gap && rows.truncates_before_snapshot,
            is_writing: sink.connector.is_working && !obstacles.contains_key(record.topic.as_str()),
            compares: sink.compares,
            has_gap: !gaps.is_empty(),
            was_empty: gaps.iter().all(|id| sink.gaps.empty_starts.contains_key(*id)),
            is_refilling: refills().any(|refill| refill.tables.contains_key(&record.table)),
            review: sink.connector.review(&self.pipeline.review_name(record)),
            manual_reason: self.manual_reason(record).or(has_earlier_gap.then_some(ManualReason::Unconfirmed)),
        }
    }

    /// Why the worker must not have a table's rows sent to its consumers (invariant 15).
    pub(crate) fn manual_reason(&self, record: &TableRecord) -> Option<ManualReason> {
        self.objecting_sink(record)
            .or_else(|| self.pipeline.is_routed(record).then_some(ManualReason::Routed))
            .or_else(|| self.why_ineffective(record).map(ManualReason::Ineffective))
            .or_else(|| self.other_reader(record))
    }

    /// The consumer of a table that does not allow automatic repairs, if there is one.
    pub(crate) fn objection(&self, record: &TableRecord) -> Option<ManualReason> {
        self.objecting_sink(record).or_else(|| self.other_reader(record))
    }

    fn objecting_sink(&self, record: &TableRecord) -> Option<ManualReason> {
        let sink = self.sinks(record).find(|sink| !sink.accepts_refills())?;
        let name = sink.name().to_owned();

        Some(if sink.is_change_log() { ManualReason::ManualLog(name) } else { ManualReason::Sink(name) })
    }

    fn other_reader(&self, record: &TableRecord) -> Option<ManualReason> {
        if let Some(reason) = application::objection(self.pipeline, record) {
            return Some(reason);
        }

        self.unknown_group(record, |group| {
            self.repairs.iter().any(|repairs| repairs.groups.contains(group))
                || self.pipeline.applications.iter().any(|application| application.name == group)
        })
    }

    /// The objection of a consumer group that has read the table, unless it `is_known`.
    fn unknown_group(&self, record: &TableRecord, is_known: impl Fn(&str) -> bool) -> Option<ManualReason> {
        match &self.readers {
            ReaderListing::NotRequested => None,
            ReaderListing::Failed => Some(ManualReason::UnknownConsumers),
            ReaderListing::Found(readers) => {
                let topics = self.pipeline.topics(record);

                let other =
                    topics.iter().filter_map(|topic| readers.get(topic)).flatten().find(|one| !is_known(one))?;
                Some(ManualReason::ConsumerGroup(other.clone()))
            }
        }
    }

    /// Whether only sinks that allow an audit's repair read a mirror's table (invariant 15).
    pub(crate) fn allow_mirror_repair(&self, record: &TableRecord) -> bool {
        let ReaderListing::Found(readers) = &self.readers else { return false };
        let mut groups = readers.get(&record.topic).into_iter().flatten();

        self.sinks(record).all(|sink| sink.connector.is_mirror && !sink.forbids_repairs)
            && groups.all(|group| self.sinks(record).any(|sink| sink.group == *group))
    }

    /// Identifies the last gap in the source's stream. One scan has recorded it for all tables.
    pub(crate) fn last_gap(&self) -> Revision {
        *self.last_gap.get_or_init(|| self.pipeline.current().filter_map(TableRecord::last_gap).max().unwrap_or(0))
    }

    /// The sinks with `preset=changes` whose files stay wrong if the source sends the table again, and why.
    pub(crate) fn unrepairable_logs(&self, record: &TableRecord) -> Vec<(String, String)> {
        // Such a sink takes no record of a mirror.
        if self.pipeline.is_mirror() {
            return Vec::new();
        }

        self.logs(record).filter_map(|log| Some((log.name().to_owned(), self.why_unrepairable(log, record)?))).collect()
    }

    fn why_unrepairable(&self, log: &Sink, record: &TableRecord) -> Option<String> {
        if let Some(reason) = self.why_ineffective(record) {
            return Some(reason);
        }

        if self.has_stopped(log.name(), record) || log.connector.halt == Some(Halt::Failed) {
            let remedy = Remedy::levada("for the cause, run", "why", &[log.name()], &[]);
            return Some(format!("it does not write the table; {remedy}"));
        }
        None
    }

    /// Why the table's rows would correct none of its change logs.
    pub(crate) fn why_ineffective(&self, record: &TableRecord) -> Option<String> {
        if !self.pipeline.source.connector.rows.truncates_before_snapshot {
            let settings = [("snapshot.new.tables", "reload"), ("skipped.operations", "none")];
            let remedy = Remedy::set("run", self.pipeline.name(), &settings);
            return Some(format!(
                "its target keeps the old rows, because the source sends no truncation first; {remedy}"
            ));
        }

        let tables = self.tables_by_topic().get(record.topic.as_str())?;
        let other = tables.iter().map(|other| &other.table).find(|other| **other != record.table)?;
        Some(format!(
            "table {other} has the same topic; rename one of them or add it to table.exclude.list, and resynchronize again"
        ))
    }

    /// The present state of a table, unless it is gone.
    pub(crate) fn latest(&self, record: &TableRecord) -> Option<&'a TableRecord> {
        self.tables_by_topic().get(record.topic.as_str())?.iter().copied().find(|now| now.table == record.table)
    }

    fn tables_by_topic(&self) -> &BTreeMap<&'a str, Vec<&'a TableRecord>> {
        self.tables_by_topic.get_or_init(|| {
            let mut tables = BTreeMap::<_, Vec<_>>::new();
            for record in self.pipeline.captured() {
                tables.entry(record.topic.as_str()).or_default().push(record);
            }
            tables
        })
    }

    /// The source's topics that are no table's own.
    pub(crate) fn routed_topics(&self) -> Vec<String> {
        let written = self.pipeline.source.connector.topics.iter();
        written.filter(|topic| !self.tables_by_topic().contains_key(topic.as_str())).cloned().collect()
    }
}
