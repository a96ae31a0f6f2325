//! The facts from which the reconciler decides: one source, its tables, and all sinks.

use levada_connector_api::{Diagnostic, RowHandling, TableCondition};
use levada_status::{
    audit::{Audits, Budget},
    repairs::{LogRepairs, Positions, StoppedCopies},
    reports::{Feed, Report, TableIndex},
    standing::Reason,
};
use levada_table_format::FileFormat;
use levada_table_sync::{Review, StreamGap, TableRecord};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// What a worker knows about one source at one moment.
#[derive(Clone, Default)]
pub struct Pipeline {
    /// The source.
    pub source: Source,
    /// Its tables, including those that are gone.
    pub records: Arc<Vec<TableRecord>>,
    /// All sinks, whatever they read.
    pub sinks: Vec<Sink>,
    /// The stream applications that have declared their inputs. Any other is a consumer group that has not agreed.
    pub applications: Vec<Application>,
    /// The stored state of its change logs' repairs. It has to be read before the sinks' gaps: a refill ends after its
    /// gaps, so that order never shows a repaired gap as open.
    pub repairs: Option<LogRepairs>,
    /// The stored state of its audits.
    pub audits: Audits,
    /// The wall clock. It only distinguishes the occurrences of reports, and schedules the audits.
    pub wall_ms: i64,
}

/// What sources and sinks have in common.
#[derive(Clone, Default)]
pub struct Connector {
    /// Its name.
    pub name: String,
    /// Whether it has `preset=mirror`.
    pub is_mirror: bool,
    /// What it does with the rows of tables.
    pub rows: RowHandling,
    /// Whether a user has told it to ignore truncations. That it does so by default does not count.
    pub ignores_truncations: bool,
    /// Whether it moves records.
    pub is_working: bool,
    /// Set if it will not move any until something is done.
    pub halt: Option<Halt>,
    /// Why it moves the records of no table now.
    pub hindrance: Option<Reason>,
    /// Its reports that say what is wrong with tables, without the reconciler's own conclusions.
    pub faults: Vec<Report>,
    /// Whether `faults` may be incomplete, as for a plugin with many reports.
    pub may_omit_faults: bool,
    /// When a user has last set its offsets, in milliseconds since the epoch.
    pub offsets_changed_ms: Option<i64>,
    /// The topics that it has used.
    pub topics: Arc<BTreeSet<String>>,
    /// Its reviews of the source's tables, by [topic key](TableRecord::topic_key).
    pub reviews: BTreeMap<String, Review>,
}

impl Connector {
    pub(crate) fn review(&self, name: &str) -> Review {
        self.reviews.get(name).cloned().unwrap_or_default()
    }

    pub(crate) fn faults_of(&self, condition: TableCondition) -> impl Iterator<Item = &Report> {
        self.faults.iter().filter(move |fault| fault.condition == Some(condition))
    }
}

/// Why a connector does not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Halt {
    /// A user has paused it.
    Paused,
    /// A user has stopped it.
    Stopped,
    /// It has failed.
    Failed,
}

impl Halt {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Paused => "PAUSED",
            Self::Stopped => "STOPPED",
            Self::Failed => "FAILED",
        }
    }
}

/// A CDC source.
#[derive(Clone, Default)]
pub struct Source {
    /// Its state.
    pub connector: Connector,
    /// Its `topic.prefix`, unless that has a placeholder.
    pub prefix: Option<String>,
    /// Its `topic.delimiter`, if that is known.
    pub topic_delimiter: Option<String>,
    /// Whether it has `preset=changes`.
    pub has_changes_preset: bool,
    /// Whether it has transforms, which may route rows to other topics.
    pub has_transforms: bool,
    /// The topics to which those transforms route.
    pub router: Router,
    /// Whether its stored offsets have been read, so that all its tables are known.
    pub is_loaded: bool,
    /// The reconciler's time before which its stored offsets have every table and every change, if it reports one.
    pub current_as_of: Option<Duration>,
    /// Whether it takes a snapshot of any kind.
    pub is_taking_snapshot: bool,
    /// Whether its task has started with the newest configuration, which these facts describe.
    pub has_current_config: bool,
    /// Whether its task is about to start with the newest configuration. It is not if the connector has failed with that one.
    pub is_reconfiguring: bool,
    /// Set while it waits for the permission to continue after a gap in its stream.
    pub gap: Option<StreamGap>,
    /// The last restart or failover of its server, in milliseconds since the epoch, if it reports that.
    pub server_since_ms: Option<i64>,
    /// Whether its configuration keeps some changes from its change logs.
    pub omits_changes: bool,
    /// The ids of its dismissed reports.
    pub dismissals: Vec<String>,
    /// The copies of its tables that their sinks have been told to stop.
    pub stopped_copies: StoppedCopies,
    /// Its stored reports on the consumer groups that wait in a wrong topic.
    pub starved_consumers: Vec<Diagnostic>,
    /// The consumer groups that deleted sinks have left.
    pub former_groups: BTreeSet<String>,
}

/// A sink, as one source sees it.
#[derive(Clone, Default)]
pub struct Sink {
    /// Its state.
    pub connector: Connector,
    /// The topics that it reads, once they exist.
    pub subscription: Subscription,
    /// Its consumer group.
    pub group: String,
    /// How it stores a table.
    pub role: Role,
    /// Whether, as a change log, it binds columns by their announced numbers.
    pub follows_renames: bool,
    /// Whether it allows the worker to have rows sent again.
    pub allows_resync: bool,
    /// Whether a user has told it to continue in a target that may have the data of another cluster.
    pub has_accepted_target: bool,
    /// Whether it allows automatic comparisons.
    pub compares: bool,
    /// The limits of its audit. `None` if it has none.
    pub audit: Option<Budget>,
    /// Whether it has `resync.automatic=false`. A mirror's sink allows the audit's repairs otherwise.
    pub forbids_repairs: bool,
    /// The format of its files, if a query can be given for it.
    pub file_format: Option<FileFormat>,
    /// By topic, the offset in its target at which the key has last changed.
    pub rekeyed_at: BTreeMap<String, i64>,
    /// Its pattern for the names of its tables, if it has one.
    pub name_format: Option<String>,
    /// Set once all its tasks have compared their offsets with its target. Its faults and its gaps then include what they
    /// have found. It changes when any task is started again, as after a user has moved the offsets.
    pub checked_run: Option<u64>,
    /// Its gaps.
    pub gaps: SinkGaps,
    /// The target tables that its verifications have not found equal, with their source tables if those are known.
    pub unequal_tables: BTreeMap<String, Vec<String>>,
    /// The ids of the reports that users have dismissed. These are not raised again.
    pub dismissals: Vec<String>,
    /// `None` until its group has been listed.
    pub positions: Option<Positions>,
}

/// A stream application.
#[derive(Clone, Debug, Default)]
pub struct Application {
    /// Its id, which is also its consumer group.
    pub name: String,
    /// The topics whose rows it keeps as tables.
    pub tables: BTreeSet<String>,
    /// The topics whose repair it does not allow, and why.
    pub objections: BTreeMap<String, String>,
    /// The id and the topic of each gap in its tables, unless a user has dismissed it.
    pub gaps: BTreeMap<String, String>,
}

/// How a sink stores a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// It keeps the current rows by key.
    Keyed,
    /// It has `preset=changes`, and writes each change.
    ChangeLog,
    /// It does neither.
    Other,
    /// The connector could not be asked.
    #[default]
    Unknown,
}

/// Decides whether a sink reads a topic. The default reads none.
#[derive(Clone, Default)]
pub struct Subscription(Option<Arc<Matcher>>);

type Matcher = dyn Fn(&str) -> bool + Send + Sync;

impl Subscription {
    /// `matches` must depend on nothing but the topic's name.
    pub fn new(matches: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(matches)))
    }

    /// It is not while the sink's configuration cannot be resolved.
    pub(crate) fn is_known(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn contains(&self, topic: &str) -> bool {
        self.0.as_ref().is_some_and(|matches| matches(topic))
    }
}

/// Gives the topic that all records of a topic have after a source's transforms. The default keeps each topic.
#[derive(Clone, Default)]
pub struct Router(Option<Arc<Route>>);

type Route = dyn Fn(&str) -> Option<String> + Send + Sync;

impl Router {
    /// `route` returns `None` if the topic is not known.
    pub fn new(route: impl Fn(&str) -> Option<String> + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(route)))
    }

    pub(crate) fn route(&self, topic: &str) -> Option<String> {
        self.0.as_ref().map_or_else(|| Some(topic.to_owned()), |route| route(topic))
    }
}

/// What a sink is known to lack (invariant 17).
#[derive(Clone, Debug, Default)]
pub struct SinkGaps {
    /// The end of the skipped records in each topic, unless a user has dismissed them.
    pub end_offsets: BTreeMap<String, i64>,
    /// The id and the topic of each gap that a refill would close, unless a user has dismissed it.
    pub refillable: BTreeMap<String, String>,
    /// The ids of those whose target was empty when the sink began, each with the offset at which it began.
    pub empty_starts: BTreeMap<String, i64>,
    /// The id and the source table of each verified difference that a resynchronization ends. None starts a repair.
    pub differences: BTreeMap<String, String>,
    /// The id of each note that ends once all tables of a source are written again, and that source.
    pub rewritable: BTreeMap<String, String>,
    /// The ids of all gaps of skipped records.
    pub skipped_ids: Vec<String>,
    /// The stored gaps that a user has dismissed, apart from those of skipped records.
    pub dismissed: Vec<Diagnostic>,
}

impl Sink {
    /// Its positions, if they include every record from before `time`.
    pub(crate) fn positions_after(&self, time: Duration) -> Option<&Positions> {
        self.positions.as_ref().filter(|positions| positions.requested_at > time)
    }

    pub(crate) fn name(&self) -> &str {
        &self.connector.name
    }

    pub(crate) fn is_change_log(&self) -> bool {
        self.role == Role::ChangeLog
    }

    /// Whether the worker may have it sent rows or a truncation (invariant 15).
    pub(crate) fn accepts_refills(&self) -> bool {
        self.is_change_log() && self.allows_resync
    }
}

impl Pipeline {
    pub(crate) fn name(&self) -> &str {
        &self.source.connector.name
    }

    pub(crate) fn is_mirror(&self) -> bool {
        self.source.connector.is_mirror
    }

    pub(crate) fn sink(&self, name: &str) -> Option<&Sink> {
        self.sinks.iter().find(|sink| sink.name() == name)
    }

    pub(crate) fn topic_key(&self, record: &TableRecord) -> String {
        record.topic_key(self.is_mirror())
    }

    /// The source's review of a table.
    pub(crate) fn own_review(&self, record: &TableRecord) -> Review {
        self.source.connector.review(&self.topic_key(record))
    }

    /// The tables that belong to the source's current `topic.prefix`.
    pub(crate) fn current(&self) -> impl Iterator<Item = &TableRecord> {
        self.records.iter().filter(|record| self.source.prefix.as_ref().is_none_or(|prefix| *prefix == record.server))
    }

    /// The tables that the source captures.
    pub(crate) fn captured(&self) -> impl Iterator<Item = &TableRecord> {
        self.current().filter(|record| !record.is_gone)
    }

    /// The captured tables of a change log whose topics may have had other names, by their topic keys.
    pub(crate) fn renamed(&self) -> BTreeMap<&str, &TableRecord> {
        self.captured().filter_map(|record| Some((record.kept_key.as_deref()?, record))).collect()
    }

    /// Whether the table's rows may go to other topics than its own.
    pub(crate) fn is_routed(&self, record: &TableRecord) -> bool {
        self.source.has_transforms && !self.source.connector.topics.contains(&record.topic)
    }

    /// The table's topic, unless its rows may go to others.
    pub(crate) fn own_topic(&self, record: &TableRecord) -> Option<String> {
        (!self.is_routed(record)).then(|| record.topic.clone())
    }

    /// The topics that may have the table's rows.
    pub(crate) fn topics(&self, record: &TableRecord) -> Vec<String> {
        if self.is_routed(record) {
            return self.source.connector.topics.iter().cloned().collect();
        }
        vec![record.topic.clone()]
    }

    /// The tables, as the source and this sink may name them.
    pub(crate) fn table_index(&self, sink: &Sink) -> TableIndex {
        let feed = Feed {
            source: self.name().to_owned(),
            foreign_topics: &*sink.connector.topics - &*self.source.connector.topics,
            name_format: sink.name_format.clone(),
        };

        let tables = self.current().map(|record| (record.table.clone(), self.topics(record)));
        TableIndex::new(feed, tables.collect())
    }

    /// Whether the source has written any of a sink's topics.
    pub(crate) fn feeds(&self, sink: &Sink) -> bool {
        self.source.connector.topics.iter().any(|topic| sink.subscription.contains(topic))
    }
}
