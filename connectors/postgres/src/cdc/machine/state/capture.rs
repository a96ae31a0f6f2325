//! The state that lives as long as a reader. The start initializes it, and the snapshot and the stream use its parts.

use super::{
    announcements::Announcements, ledger::SourceProgress, start_plan::StartPlan, table_schemas::TableSchemas,
    tables::Method,
};
use crate::{
    catalog::{TableId, TableInfo},
    cdc::machine::events::{
        incomplete::IncompleteRows,
        output::{Delivery, Due, Notice, Output},
        planner::Planner,
        repair::REPAIRED,
    },
    config::{Reselect, SourceConfig},
    event::{Emitter, EmitterOptions, EventTime, SharedSchemas},
    filter::Filters,
    naming::Naming,
    offset::{MirrorProgress, Position},
    signal::TableRequest,
    table::{Builder, Table},
};
use levada_connector_api::{Config, SourceRecord, cluster::Cluster, packed::PolledRecord};
use levada_connector_debezium::{
    announcements::{Announcer, Reading},
    config::allows_at_least_once,
    load::load_limits,
    record_limit::RecordLimits,
    refills::Refills,
};
use levada_table_sync::{
    Histories, Outline,
    consistency::config::{commit_interval, has_transforms},
    source::{is_successor, reader::Limits, scheduler::Purpose},
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// The maximum number of tables that may wait for chunks in an initial snapshot. Every offset lists them, and an offset
/// must fit one record.
const MAX_CHUNKED_TABLES: usize = 1000;

/// The parts of the state. Each has its own module.
pub(crate) struct Capture {
    /// The configuration.
    pub config: SourceConfig,
    /// The state that is stored in offsets for a restart.
    pub ledger: SourceProgress,
    /// Records and notices.
    pub output: Output,
    /// How tables are decoded.
    pub planner: Planner,
    /// The table schemas that were announced to consumers.
    pub table_schemas: TableSchemas,
    /// Rows of the batch that lack values.
    pub incomplete: IncompleteRows,
    /// The limits of the topics, which a source with a preset checks.
    pub record_limits: RecordLimits,
    /// Whether a mirror's topics may have records that its stored offsets do not cover.
    pub(crate) is_at_least_once: bool,
    /// Whether a mirror's targets may have the rows of a removed source.
    pub(crate) is_successor: bool,
    /// How often the cluster has been restored.
    pub recoveries: u16,
    /// Whether copies may keep their own unchanged large values, instead of those that were read from the live table.
    pub(crate) copies_keep_values: bool,
    /// The limits of the reads, if the members of the publication are loaded beside the stream.
    pub(crate) load_limits: Option<Limits>,
    /// What the topics of a change log are told about their tables.
    pub(crate) announcements: Announcements,
    /// The tables whose consumers show values that a later rule hides. The shell sets them before any read can begin.
    pub(crate) exposed_tables: BTreeSet<String>,
    /// The least time between two commits of the worker, if it paces them.
    pub(crate) commit_interval: Option<Duration>,
}

impl Capture {
    /// The initial state of a reader. `raw` is needed for the keys that are patterns.
    pub(crate) fn new(config: &SourceConfig, raw: &Config, task: usize, run_id: &str) -> Self {
        Self::with_filters(config, raw, config.filters().with_masks(raw), task, run_id)
    }

    /// Like [`Self::new`], with the filters of a task, which outlive its readers.
    pub(crate) fn with_filters(
        config: &SourceConfig,
        raw: &Config,
        filters: Filters,
        task: usize,
        run_id: &str,
    ) -> Self {
        let naming = Naming::new(&config.capture, &config.events);
        let schemas = SharedSchemas::new(&naming, config.types.binary);
        let builder = Builder::new(
            config.types.clone(),
            filters,
            config.reads_children(),
            config.preset.is_changes(),
            naming.clone(),
            schemas.source.clone(),
            schemas.common.transaction.clone(),
        );
        let options = EmitterOptions {
            prefix: config.capture.topic_prefix.clone(),
            database: config.connection.dbname.clone(),
            task,
            run_id: run_id.to_owned(),
            headers: config.events.extended_headers,
            tombstones: config.events.tombstones_on_delete,
            skipped: config.events.skipped.clone(),
            skip_unchanged: config.events.skip_unchanged,
            transactions: config.events.transaction_metadata,
            binary: config.types.binary,
            messages: config.selection.messages(),
        };
        Self {
            config: config.clone(),
            load_limits: if can_load(config, raw) { load_limits(raw, &config.snapshot, &config.events) } else { None },
            announcements: Announcements::new(config, naming.clone()),
            exposed_tables: BTreeSet::new(),
            commit_interval: commit_interval(raw),
            is_at_least_once: allows_at_least_once(raw),
            is_successor: is_successor(raw),
            recoveries: Cluster::of(raw).unwrap_or_default().recoveries,
            copies_keep_values: config.preset.is_mirror() && config.preset.marks_boundaries() && !has_transforms(raw),
            ledger: SourceProgress::default(),
            record_limits: RecordLimits::new(raw),
            table_schemas: TableSchemas::new(config, &naming, &schemas),
            output: Output::new(config, Emitter::new(options, schemas, &naming)),
            planner: Planner::new(config, raw, builder),
            incomplete: IncompleteRows::new(if config.preset.is_mirror() {
                Some(Reselect::unsent())
            } else {
                Reselect::of(raw).or_else(|| config.selection.reselects_unsent.then(Reselect::unsent))
            }),
        }
    }

    /// Takes the ledger to resume from, and prepares its tables for the plan `course`.
    pub(crate) fn start(&mut self, ledger: SourceProgress, course: &StartPlan, captured: &[(u32, TableId)]) {
        self.ledger = ledger;
        if self.config.preset.is_mirror() {
            // Its copies record which tables have to be read.
            self.ledger.tables.end_whole();
            self.ledger.covered = None;
            self.ledger.refills = Refills::default();
            return;
        }
        self.output.notices.push(Notice::Problems("topics", self.planner.shared_topics(captured)));
        let config = &self.config.snapshot;
        let tables = &mut self.ledger.tables;
        if config.new_tables != "incremental" {
            tables.forget_captured();
        } else {
            // Newly captured tables need no separate request if a snapshot of all tables follows.
            let reads_all = matches!(course, StartPlan::Snapshot { .. });
            let included = config.includes();
            let wanted = |name: &str| !reads_all && config.signal_table.as_deref() != Some(name) && included(name);
            let new = tables.request_new(captured, wanted);
            if !new.is_empty() {
                self.output.inform(format!("new tables are read: {}", new.join(", ")));
            }
        }
        if matches!(course, StartPlan::Snapshot { keep_progress: false, .. }) {
            tables.start_over();
        }
        // Streamed changes may be skipped only if a snapshot delivers their rows. That excludes an abandoned snapshot,
        // and a replaced snapshot, which may have been read from another server.
        let is_covered = match course {
            StartPlan::Snapshot { keep_progress, .. } => *keep_progress,
            _ => !self.ledger.is_in_snapshot(),
        };
        if !is_covered {
            self.ledger.covered = None;
        }
    }

    /// The table OIDs for an initial snapshot that runs alongside the stream (`snapshot.while.streaming`). Warns and
    /// returns `None` if there are too many tables.
    pub(crate) fn tables_while_streaming(&mut self, captured: &[(u32, TableId)]) -> Option<Vec<u32>> {
        if captured.len() > MAX_CHUNKED_TABLES {
            self.output.warn(format!(
                "snapshot.while.streaming has no effect on more than {MAX_CHUNKED_TABLES} tables, and {} are captured: the \
                 stream begins after the snapshot",
                captured.len()
            ));
            return None;
        }
        let signals = self.config.signal_table();
        let included = self.config.snapshot.includes();
        let meant = |id: &TableId| signals.as_ref() != Some(id) && included(&id.to_string());
        Some(captured.iter().filter(|(_, id)| meant(id)).map(|(oid, _)| *oid).collect())
    }

    /// Starts an initial snapshot that runs alongside the stream, at the ledger's position. Returns whether any table
    /// has to be read in full before the stream starts.
    pub(crate) fn begin_while_streaming(&mut self, mut tables: Vec<(TableInfo, Table)>) -> bool {
        self.config.snapshot.put_in_order(&mut tables, |(info, _)| info.rows);
        let mut in_chunks = Vec::new();
        let mut whole = Vec::new();
        for (info, table) in tables {
            let list = if self.planner.reads_in_chunks(&info, &table) { &mut in_chunks } else { &mut whole };
            list.push(TableRequest { table: info.id.to_string(), filter: None });
        }
        self.ledger.leave_snapshot();
        self.ledger.tables.request_while_streaming(in_chunks, whole);
        self.ledger.tables.has_named_whole()
    }

    /// The name of the joined table, if the blocking snapshot reads no other.
    pub(crate) fn joined_table(&self) -> Option<&str> {
        let SourceProgress { tables, members, .. } = &self.ledger;
        let table = tables.waiting(Method::Whole).next()?;
        (members.is_reading() && tables.whole_count() == 1).then_some(table.table.as_str())
    }

    /// Adds the announcement that has to precede a change with a new plan, if any.
    pub(crate) fn announce_change(&mut self, table: &Table, info: Option<&TableInfo>) {
        let reading = self.ledger.running_read(&table.id.to_string(), table.oid).unwrap_or(Reading::Done);
        let outline = self.planner.streamed_outline(table, info);
        self.announce(table, outline, |announcer, histories, outline| {
            announcer.before_change(histories, outline, reading)
        });
    }

    /// Adds the announcement that has to precede a read without a truncation, if any.
    pub(crate) fn announce_read(&mut self, table: &Table, info: &TableInfo, reading: Reading) {
        let outline = self.planner.outline(table, Some(info));
        self.announce(table, outline, |announcer, histories, outline| {
            announcer.before_read(histories, outline, reading)
        });
    }

    /// Adds the announcement that has to precede the next rows of a part, if any.
    pub(crate) fn announce_rows(&mut self, table: &Table, info: &TableInfo) {
        if self.announcements.announcer.is_enabled() {
            self.announce(table, self.planner.outline(table, Some(info)), Announcer::before_rows);
        }
    }

    fn announce(
        &mut self,
        table: &Table,
        outline: Outline,
        decide: impl FnOnce(&mut Announcer, &Histories, &Outline) -> Vec<SourceRecord>,
    ) {
        // The signal table has no history that could store what its topic was told.
        if !self.config.preset.is_changes() || self.config.signal_table().as_ref() == Some(&table.id) {
            return;
        }

        let planner = &self.planner;
        let routes = planner.filters().topics.routes();
        let is_misrouted =
            routes.with_id(table.oid.into()).is_some() && !routes.has_topic(table.oid.into(), &table.topic);
        if is_misrouted && outline.streamed.is_none() {
            self.ledger.misread.insert(table.oid);
        }

        let records = self
            .announcements
            .with(|announcer, histories| decide(announcer, histories, &planner.with_earlier_types(histories, outline)));
        self.output.batch.records.extend(records.into_iter().map(Into::into));
    }

    /// Adds the truncation that precedes a read of all rows. That of a new mask takes effect at once (invariant 16).
    ///
    /// Only rows that are read `in_parts` have the values of their places in the stream.
    pub(crate) fn begin_refill(&mut self, table: &Table, info: &TableInfo, moment: &EventTime, in_parts: bool) {
        let name = table.id.to_string();

        // The announcement settles the table's findings.
        if !in_parts || !self.announcements.with(|announcer, histories| announcer.vouches_for(histories, &name)) {
            self.ledger.refills.forbid_in_step(&name);
        }
        self.announce(table, self.planner.outline(table, Some(info)), Announcer::before_resync);

        let keeps_old_rows = self.announcements.announcer.marks_refills()
            && !self.output.emitter.skips("t")
            && !self.exposed_tables.contains(&name);

        let mark = self.ledger.refills.begin(&name, keeps_old_rows);
        self.output.truncate_for_read(table, moment, mark);
    }

    /// Called when all rows of a table were sent. Adds the end marker, if its consumers wait for one.
    pub(crate) fn end_refill(&mut self, table: &Table) {
        let batch = &mut self.output.batch.records;
        if let Some(marker) = self.ledger.refills.end(&table.id.to_string(), &table.topic, table.key_schema(), batch) {
            batch.push(marker.into());
        }
    }

    /// The maximum number of sessions that read tables in full.
    pub(crate) fn sessions(&self) -> usize {
        usize::try_from(self.config.snapshot.max_threads).unwrap_or(1)
    }

    /// Takes the batch while the stream is not running or is paused. `published` has the OIDs of the published tables.
    pub(crate) fn take_rows(&mut self, due: Due, published: Option<Arc<BTreeSet<u32>>>) -> Option<Delivery> {
        self.take_delivery((due == Due::Checkpoint).then(|| self.ledger.position(None, published)))
    }

    /// Takes the batch, with the position after it, if any. `None` if there is nothing to deliver.
    pub(crate) fn take_delivery(&mut self, mut position: Option<Position>) -> Option<Delivery> {
        let mut copies = Vec::new();
        if let Some(position) = position.as_mut().filter(|_| self.config.preset.is_mirror()) {
            let is_loading =
                self.planner.copies.pending().any(|copy| !self.ledger.stuck.contains(&Purpose::Copy(copy.table_id)));
            position.mirror = Some(MirrorProgress { scanned: self.ledger.scanned, is_loading });
            copies = self.planner.copies.take_unstored();
        }
        let batch = std::mem::take(&mut self.output.batch);
        self.output.batch.records.reserve(batch.records.len());

        self.observe(&batch.records);
        if let Some(position) = &mut position {
            position.refills.clone_from(&self.ledger.refills);
        }

        let mut offset = position.map(|position| (position.to_offset(), Box::new(position)));
        let table_schemas = self.table_schemas.take_unstored();
        let announced = if offset.is_some() { self.announcements.announcer.take_unstored() } else { Vec::new() };
        if let Some(((offset, _), id)) = offset.as_mut().zip(self.ledger.repaired.as_deref()) {
            offset.insert(REPAIRED.to_owned(), id.into());
        }
        let is_empty = batch.records.is_empty() && offset.is_none() && table_schemas.is_empty();
        (!is_empty).then_some(Delivery {
            records: batch.records,
            table_schemas,
            copies,
            announced,
            offset,
            boundary: None,
            repeats_boundary: false,
            has_uncovered_changes: false,
            bytes: batch.bytes,
        })
    }

    /// Called with all records that are delivered, before the offset after them is taken.
    pub(crate) fn observe(&mut self, records: &[PolledRecord]) {
        self.ledger.refills.observe(records);

        if self.config.preset.is_changes() {
            self.announcements.with(|announcer, histories| announcer.observe(histories, records));
        }
    }

    /// Takes a timeline that the server has reached, as a standby does at a promotion. Further offsets name it.
    pub(crate) fn follow_timeline(&mut self, timeline: i64) {
        if let Some(server) = self.ledger.advance_timeline(timeline) {
            self.table_schemas.continue_on(server.clone());
        }
    }
}

/// Whether the keys that only PostgreSQL has allow loads.
fn can_load(config: &SourceConfig, raw: &Config) -> bool {
    // An update during a load may be its row's only event, so it needs the unchanged large values.
    let has_complete_events = config.selection.reselects_unsent && Reselect::of(raw).is_none();

    // Only a snapshot announces the first schema of each table.
    has_complete_events && !config.schema_changes.keeps_schemas() && !config.initial.while_streaming
}
