//! Decides which sinks read a table, and what keeps its rows from correcting them.

use super::{
    application,
    facts::{CopyFacts, Obstacle, SourceFacts, TableFacts},
    needs_user::NeedsUser,
};
use crate::pipeline::{Halt, Pipeline, Role, Sink};
use levada_connector_api::{Remedy, TableCondition};
use levada_status::{
    MAX_RECORDED_TABLES,
    repairs::{LogRepairs, Refill},
};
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

/// The obstacle in each of a sink's topics. A stop outranks a discarded resynchronization.
fn obstacles(sink: &Sink) -> BTreeMap<&str, Obstacle> {
    let mut found = BTreeMap::new();
    for (condition, obstacle) in
        [(TableCondition::ReloadDiscarded, Obstacle::DiscardedResync), (TableCondition::Stopped, Obstacle::Stopped)]
    {
        let topics = sink.connector.faults_of(condition).filter_map(|fault| fault.diagnostic.topic.as_deref());
        found.extend(topics.map(|topic| (topic, obstacle)));
    }
    found
}

/// Whether two records with the same topic are about one table, which may have been renamed in between.
fn is_same_history(one: &TableRecord, other: &TableRecord) -> bool {
    one.table == other.table || one.topic_key(false) == other.topic_key(false)
}

/// Notes which groups belong to sinks that allow repairs, and drops the refills of deleted sinks.
fn current_repairs(pipeline: &Pipeline) -> Option<LogRepairs> {
    let has_logs = pipeline.sinks.iter().any(Sink::is_change_log) || !pipeline.applications.is_empty();
    if pipeline.is_mirror() || (!has_logs && pipeline.repairs.is_none()) {
        return None;
    }

    let mut repairs = pipeline.repairs.clone().unwrap_or_else(|| {
        let skipped = pipeline.sinks.iter().flat_map(|sink| sink.gaps.skipped_ids.iter().cloned());
        LogRepairs { earlier_gaps: skipped.take(MAX_RECORDED_TABLES).collect(), ..LogRepairs::default() }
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

    /// The consumer groups of each topic, if the last listing has found them.
    pub(crate) fn readers(&self) -> Option<&Readers> {
        if let ReaderListing::Found(readers) = &self.readers { Some(readers) } else { None }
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

    /// Whether a sink of which too little is known may be one of the table's change logs.
    pub(crate) fn may_have_unknown_log(&self, record: &TableRecord) -> bool {
        let may_read =
            |sink: &Sink| matches!(sink.role, Role::ChangeLog | Role::Unknown) && !sink.subscription.is_known();
        !self.are_known(record) || self.pipeline.sinks.iter().any(may_read)
    }

    /// Whether a sink has stopped a table.
    pub(crate) fn has_stopped(&self, sink: &str, record: &TableRecord) -> bool {
        let consumer = self.all.iter().find(|consumer| consumer.sink.name() == sink);
        consumer.is_some_and(|consumer| consumer.obstacles.get(record.topic.as_str()) == Some(&Obstacle::Stopped))
    }

    /// A table with its reviews and its copies.
    pub(crate) fn facts(&self, record: &TableRecord) -> TableFacts {
        let source = &self.pipeline.source;
        let rows = source.connector.rows;

        let mut copies: Vec<_> = self.reading(record).filter_map(|consumer| self.copy(consumer, record)).collect();
        let own = self.pipeline.own_review(record);
        if let Some(repairs) = &self.repairs {
            let has_sink = application::is_repaired_with(&copies, record, &own);
            copies.extend(application::logs(self.pipeline, repairs, record, has_sink));
        }

        let has_log = copies.iter().any(|copy| copy.keeps_history);
        let is_plain = !self.pipeline.is_mirror() && (!has_log || copies.iter().any(|copy| !copy.keeps_history));
        let keyed_objection = if is_plain { self.objection_to_plain_repair(record) } else { None };

        let objection = if self.pipeline.is_mirror() {
            self.objection_in_mirror(record)
        } else if has_log {
            self.objection_to_resend(record).or_else(|| self.has_earlier_gap(record).then_some(NeedsUser::Unconfirmed))
        } else {
            keyed_objection.clone()
        };

        // A repair may be due before the source has stored its first scan that omits those rows (invariant 15).
        let has_children = record.is_read_with_children && source.has_changes_preset;
        let inherited_at = if has_children { Some(Revision::MAX) } else { record.inherited_at };

        TableFacts {
            record: TableRecord { inherited_at, ..record.clone() },
            source: SourceFacts {
                replaces_copies: self.pipeline.is_mirror(),
                truncates_first: rows.truncates_before_snapshot,
                resends_after_gap: rows.snapshots_after_gap && rows.truncates_before_snapshot,
                gap: source.gap,
            },
            own,
            copies,
            objection,
            keyed_objection,
            keeps_removed_rows: self.keeps_removed_rows(record),
        }
    }

    /// `None` if the sink keeps neither the table's rows nor its history.
    fn copy(&self, Consumer { sink, obstacles, .. }: &Consumer<'_>, record: &TableRecord) -> Option<CopyFacts> {
        let obstacle = obstacles.get(record.topic.as_str()).copied();
        let key = self.pipeline.topic_key(record);
        let common = CopyFacts {
            name: sink.name().to_owned(),
            compares: sink.compares,
            is_writing: sink.connector.is_working && obstacle.is_none(),
            obstacle,
            review: sink.connector.review(&key),
            ..CopyFacts::default()
        };

        match sink.role {
            Role::Keyed => Some(CopyFacts {
                is_direct: !self.pipeline.is_routed(record),
                fills_constants: sink.connector.rows.fills_constants,
                gap_end_offset: sink.gaps.end_offsets.get(&record.topic).copied(),
                ..common
            }),
            Role::ChangeLog => {
                let gaps = self.open_gaps(sink, record);
                Some(CopyFacts {
                    keeps_history: true,
                    follows_renames: sink.follows_renames,
                    is_direct: self.pipeline.topics(record).iter().all(|topic| sink.subscription.contains(topic)),
                    has_gap: !gaps.is_empty(),
                    was_empty: gaps.iter().all(|id| sink.gaps.empty_starts.contains_key(*id)),
                    is_refilling: self.refills(sink).any(|refill| refill.tables.contains_key(&key)),
                    ..common
                })
            }
            Role::Other | Role::Unknown => None,
        }
    }

    fn refills(&self, log: &Sink) -> impl Iterator<Item = &Refill> {
        self.repairs.iter().flat_map(|repairs| &repairs.refills).filter(move |refill| refill.sink == log.name())
    }

    /// The ids of a change log's gaps in a table, unless rows have been requested for them.
    fn open_gaps<'s>(&self, log: &'s Sink, record: &TableRecord) -> Vec<&'s String> {
        let gaps = log.gaps.refillable.iter().filter(|(_, topic)| **topic == record.topic).map(|(id, _)| id);
        gaps.filter(|id| !self.refills(log).any(|refill| refill.gaps.contains_key(*id))).collect()
    }

    /// Whether a change log has a gap from before the worker repaired any.
    fn has_earlier_gap(&self, record: &TableRecord) -> bool {
        let Some(repairs) = &self.repairs else { return false };

        self.logs(record).flat_map(|log| self.open_gaps(log, record)).any(|id| repairs.earlier_gaps.contains(id))
    }

    /// Whether a connector is configured to keep the rows that a table has lost.
    pub(crate) fn keeps_removed_rows(&self, record: &TableRecord) -> bool {
        let mut connectors = self.sinks(record).map(|sink| &sink.connector).chain([&self.pipeline.source.connector]);
        connectors.any(|connector| connector.rows.skips_deletes || connector.ignores_truncations)
    }

    /// Why the worker must not repair a table's plain copies (invariant 15).
    pub(crate) fn objection_to_plain_repair(&self, record: &TableRecord) -> Option<NeedsUser> {
        let source = &self.pipeline.source.connector;
        let is_whole_table = record.has_key && !record.is_gone && !source.rows.skips_rows;
        let agrees = |sink: &Sink| (sink.role == Role::Keyed && sink.compares) || sink.accepts_refills();
        if source.is_mirror || !is_whole_table || !self.sinks(record).all(agrees) || self.pipeline.is_routed(record) {
            return Some(NeedsUser::NotKeyed);
        }

        self.unknown_group(record, |group| self.sinks(record).any(|sink| sink.group == group))
    }

    /// Why the audit must not repair a mirror's table: only sinks that allow that may read it (invariant 15).
    fn objection_in_mirror(&self, record: &TableRecord) -> Option<NeedsUser> {
        if let Some(sink) = self.sinks(record).find(|sink| !sink.connector.is_mirror || sink.forbids_repairs) {
            return Some(NeedsUser::ManualSink(sink.name().to_owned()));
        }

        let Some(readers) = self.readers() else { return Some(NeedsUser::UnknownConsumers) };
        let mut groups = readers.get(&record.topic).into_iter().flatten();
        let other = groups.find(|group| self.sinks(record).all(|sink| sink.group != **group))?;
        Some(NeedsUser::ConsumerGroup(other.clone()))
    }

    /// Why the worker must not have a table's rows sent to its change logs (invariant 15).
    pub(crate) fn objection_to_resend(&self, record: &TableRecord) -> Option<NeedsUser> {
        self.objecting_sink(record)
            .or_else(|| self.pipeline.is_routed(record).then_some(NeedsUser::Routed))
            .or_else(|| self.why_ineffective(record))
            .or_else(|| self.other_reader(record))
    }

    /// The consumer of a table that does not allow automatic repairs of change logs, if there is one.
    pub(crate) fn objection(&self, record: &TableRecord) -> Option<NeedsUser> {
        self.objecting_sink(record).or_else(|| self.other_reader(record))
    }

    fn objecting_sink(&self, record: &TableRecord) -> Option<NeedsUser> {
        let sink = self.sinks(record).find(|sink| !sink.accepts_refills())?;
        let name = sink.name().to_owned();

        Some(if sink.is_change_log() { NeedsUser::ManualSink(name) } else { NeedsUser::Sink(name) })
    }

    fn other_reader(&self, record: &TableRecord) -> Option<NeedsUser> {
        if let Some(reason) = application::objection(self.pipeline, record) {
            return Some(reason);
        }

        self.unknown_group(record, |group| {
            self.repairs.iter().any(|repairs| repairs.groups.contains(group))
                || self.pipeline.applications.iter().any(|application| application.name == group)
        })
    }

    /// The objection of a consumer group that has read the table, unless it `is_known`.
    fn unknown_group(&self, record: &TableRecord, is_known: impl Fn(&str) -> bool) -> Option<NeedsUser> {
        match &self.readers {
            ReaderListing::NotRequested => None,
            ReaderListing::Failed => Some(NeedsUser::UnknownConsumers),
            ReaderListing::Found(readers) => {
                let topics = self.pipeline.topics(record);

                let other =
                    topics.iter().filter_map(|topic| readers.get(topic)).flatten().find(|one| !is_known(one))?;
                Some(NeedsUser::ConsumerGroup(other.clone()))
            }
        }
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
            return Some(reason.to_string());
        }

        if self.has_stopped(log.name(), record) || log.connector.halt == Some(Halt::Failed) {
            let remedy = Remedy::levada("for the cause, run", "why", &[log.name()], &[]);
            return Some(format!("it does not write the table; {remedy}"));
        }
        None
    }

    /// Why the table's rows would correct none of its change logs.
    pub(crate) fn why_ineffective(&self, record: &TableRecord) -> Option<NeedsUser> {
        if !self.pipeline.source.connector.rows.truncates_before_snapshot {
            return Some(NeedsUser::NoTruncation(self.pipeline.name().to_owned()));
        }

        let tables = self.tables_by_topic().get(record.topic.as_str())?;
        let other = tables.iter().find(|other| !is_same_history(other, record))?;
        Some(NeedsUser::SharedTopic(other.table.clone()))
    }

    /// The present state of a table, unless it is gone.
    pub(crate) fn latest(&self, record: &TableRecord) -> Option<&'a TableRecord> {
        self.tables_by_topic().get(record.topic.as_str())?.iter().copied().find(|now| is_same_history(now, record))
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
