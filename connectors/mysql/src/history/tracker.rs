//! The identities of the captured tables, and what has changed in them without row events. All of it is stored in offsets of
//! its own, together with the position.

use super::{
    cascade::{self, Reference, Trigger},
    lineage::{BinaryType, EarlyChange, Lineage, Lineages},
    outline::{event_key, outline, row_key},
    topics::{self, Moves},
};
use crate::{
    binlog::{Alteration, TableName},
    config::SourceConfig,
    datatype::{Column, ColumnType, declared_type},
    error::Result,
    table::{Planner, TYPE_RULES, Table, type_id, type_modifier},
};
use levada_connector_api::{SourceOffset, SourcePartition, verify::StoredOffsets};
use levada_connector_debezium::{
    offset::{histories, history_partition, partition},
    redaction::{Redaction, Treatment, is_redaction},
};
use levada_table_format::records::ResyncMark;
use levada_table_sync as cdc;
use levada_table_sync::{
    Continuity, Fact, Histories, Outline, Renames, Scan, StreamEvent, Unlogged,
    history::{Announced, KeptTopic},
    source::{Copies, Layout, LayoutColumn, Observation, Phase, SeenTable, TableCopy},
};
use std::collections::{BTreeMap, BTreeSet};

/// The members of the partition that stores a lineage.
const DATABASE_KEY: &str = "levada_database";
const LINEAGE_KEY: &str = "levada_lineage";
/// The vacated names that are remembered (invariant 9).
const MAX_VACATED: usize = 10_000;

/// What a complete scan adds to the descriptions of its tables.
pub(crate) struct Observed<'a> {
    pub references: &'a [Reference],
    pub continuity: Continuity,
    pub is_selected: &'a dyn Fn(&str) -> bool,
    pub planner: &'a Planner,
}

/// The state of all tables at the stream's position.
pub(crate) struct Tracker {
    /// The copies, with `preset=mirror`. Without it there are histories instead.
    pub copies: Option<Copies>,
    histories: Histories,
    lineages: Lineages,
    /// The tables that the catalog has described since their last statement.
    seen: BTreeMap<TableName, SeenTable>,
    /// The ids of those that had no rows then.
    empty: BTreeSet<u64>,
    prefix: String,
    replaces_targets: bool,
    reads_new_tables: bool,
    resyncs_new_tables: bool,
    follows_cascades: bool,
    /// Whether announcements describe renames, so that those need no read.
    is_announced: bool,
    /// The names that have lost their tables before any scan saw them. Their topics may have rows.
    vacated: BTreeSet<TableName>,
    /// See [`Self::take_joined`].
    joined: Vec<(String, bool)>,
}

/// Whether an offset is that of a name without a table, and can be deleted.
pub(crate) fn is_unused(partition: &SourcePartition, offset: &SourceOffset) -> bool {
    (partition.contains_key(LINEAGE_KEY) || is_redaction(partition)) && offset.is_empty()
}

fn lineage_partition(prefix: &str, name: TableName) -> SourcePartition {
    let mut partition = partition(prefix);
    partition.extend([(DATABASE_KEY.to_owned(), name.database.into()), (LINEAGE_KEY.to_owned(), name.table.into())]);
    partition
}

impl Tracker {
    pub(crate) fn load(config: &SourceConfig, offsets: &StoredOffsets) -> Self {
        let (prefix, is_mirror) = (&config.capture.topic_prefix, config.preset.is_mirror());
        let lineage = |(stored, offset): &(SourcePartition, SourceOffset)| {
            let text = |key: &str| stored.get(key)?.as_str().map(str::to_owned);
            let name = TableName { database: text(DATABASE_KEY)?, table: text(LINEAGE_KEY)? };
            (*stored == lineage_partition(prefix, name.clone())).then(|| (name, offset.clone()))
        };
        Self {
            copies: is_mirror.then(|| Copies::load(histories(prefix, offsets)).with_types(TYPE_RULES)),
            histories: if is_mirror {
                Histories::default()
            } else {
                Histories::load(histories(prefix, offsets))
                    .archiving(config.preset.archives_partitions)
                    .of_change_log(config.snapshot.resyncs_new_tables())
                    .announcing(config.preset.is_changes())
                    .with_types(TYPE_RULES)
            },
            lineages: Lineages::load(offsets.iter().filter_map(lineage)),
            seen: BTreeMap::new(),
            empty: BTreeSet::new(),
            prefix: prefix.clone(),
            replaces_targets: config.preset.replaces_targets,
            reads_new_tables: config.snapshot.new_tables != "off",
            resyncs_new_tables: config.snapshot.resyncs_new_tables() && !is_mirror,
            follows_cascades: config.preset.name.is_some(),
            is_announced: false,
            vacated: BTreeSet::new(),
            joined: Vec::new(),
        }
    }

    /// The offsets that have changed since the last call.
    pub(crate) fn take_unstored(&mut self) -> Vec<(SourcePartition, SourceOffset)> {
        let prefix = &self.prefix;
        let histories = self.copies.as_mut().map_or_else(|| self.histories.take_unstored(), Copies::take_unstored);
        let histories = histories.into_iter().map(|(name, offset)| (history_partition(prefix, name), offset));
        let lineages = self.lineages.take_unstored().into_iter();
        lineages.map(|(name, offset)| (lineage_partition(prefix, name), offset)).chain(histories).collect()
    }

    pub(crate) fn histories(&self) -> &Histories {
        &self.histories
    }

    pub(crate) fn histories_mut(&mut self) -> &mut Histories {
        &mut self.histories
    }

    /// See [`Histories::inheriting`].
    pub(crate) fn inherit(&mut self, topics: BTreeMap<String, String>) {
        self.histories = std::mem::take(&mut self.histories).inheriting(topics);
    }

    /// See [`Histories::set_announced`].
    pub(crate) fn set_announced(&mut self, is_announced: bool) {
        self.is_announced = is_announced;
        self.histories.set_announced(is_announced);
    }

    /// See [`Histories::store_announced`].
    pub(crate) fn store_announced(&mut self, states: Vec<(String, Announced)>, now_ms: i64) {
        self.histories.store_announced(states, now_ms);
    }

    /// The tables at the stream's position, for [`Self::follow_names`]. A `newcomer` need not be known.
    pub(crate) fn scan_names(&self, newcomer: Option<&TableName>, planner: &Planner, time_ms: i64) -> Scan {
        Scan { time_ms, ..topics::scan(&self.lineages, &self.histories, newcomer, |name| planner.named_topic(name)) }
    }

    /// See [`Histories::follow_names`].
    pub(crate) fn follow_names(&mut self, scan: &Scan, approved: &BTreeSet<KeptTopic>) -> Moves {
        topics::follow(&mut self.lineages, &mut self.histories, scan, approved)
    }

    /// Whether the histories would take this name for that of a table which has left it. `table` is `database.table`.
    pub(crate) fn is_former_name(&self, table: &str) -> bool {
        self.histories.routes().named(table).is_some_and(|route| route.name != table)
    }

    /// Whether a table's topic has its rows, as far as its names show.
    pub(crate) fn has_topic(&self, name: &TableName) -> bool {
        self.lineages.get(name).is_some_and(|lineage| !lineage.has_joined)
    }

    /// Has the next scan request the reads of these tables, whatever their names are then.
    pub(crate) fn mark_unread(&mut self, is_unread: impl Fn(&TableName) -> bool) {
        let names: Vec<_> = self.lineages.iter().map(|(name, _)| name).filter(|it| is_unread(it)).cloned().collect();
        for name in names {
            self.lineages.update(&name, |lineage| lineage.has_joined = true);
        }
    }

    /// A table as the last scan has found it, under whichever name.
    fn scanned(&self, name: &TableName) -> Option<&cdc::Table> {
        let route = self.histories.routes().with_id(self.id_of(name)?)?;
        self.histories.get(&route.name)?.identity.as_ref()
    }

    /// Whether the last scan has found a column with this name in a table's events.
    pub(crate) fn had_column(&self, name: &TableName, column: &str) -> bool {
        let column = column.to_lowercase();
        self.scanned(name).is_some_and(|table| table.columns.iter().any(|it| it.name.to_lowercase() == column))
    }

    /// The names of a table's columns at the last scan, and in lowercase those at the stream's position.
    pub(crate) fn column_names(&self, name: &TableName) -> BTreeSet<String> {
        let scanned = self.scanned(name).into_iter().flat_map(|table| &table.columns).map(|column| &column.name);
        scanned.chain(self.lineages.get(name).into_iter().flat_map(Lineage::column_names)).cloned().collect()
    }

    /// Follows the new names of a table that foreign keys refer to. See [`cascade::rename_parent`].
    pub(crate) fn rename_parent(&mut self, from: &TableName, to: &TableName, columns: &BTreeMap<String, String>) {
        let children: Vec<_> = self.cascades().map(|(name, ..)| name.clone()).collect();
        for child in children {
            self.lineages.update(&child, |lineage| cascade::rename_parent(&mut lineage.triggers, from, to, columns));
        }
    }

    /// What a plan says about its table at the stream's position.
    pub(crate) fn outline(&self, table: &Table) -> Outline {
        outline(table, self.lineages.get(&table.table_name()))
    }

    /// Whether the consumers of a table show values that a later rule hides. `table` is `database.table`.
    pub(crate) fn has_exposed_rows(&self, table: &str) -> bool {
        self.histories.with_exposed_rows().any(|name| name == table)
    }

    pub(crate) fn id_of(&self, name: &TableName) -> Option<u64> {
        self.lineages.get(name).map(|lineage| lineage.id)
    }

    /// The present name of each table, by its id.
    pub(crate) fn names(&self) -> BTreeMap<u64, &TableName> {
        self.lineages.iter().map(|(name, lineage)| (lineage.id, name)).filter(|(id, _)| *id != 0).collect()
    }

    pub(crate) fn name_of(&self, id: u64) -> Option<&TableName> {
        self.lineages.iter().find(|(_, lineage)| lineage.id == id && id != 0).map(|(name, _)| name)
    }

    /// The copy that the table with this id feeds.
    pub(crate) fn copy(&self, id: u64) -> Option<&TableCopy> {
        self.copies.as_ref()?.fed_by(id)
    }

    /// The copy that the table with this name feeds.
    pub(crate) fn copy_of(&self, name: &TableName) -> Option<&TableCopy> {
        self.copy(self.id_of(name)?)
    }

    /// A value that changes when a table is replaced or rewritten.
    pub(crate) fn generation(&self, name: &TableName) -> Option<(u64, u64)> {
        self.lineages.get(name).map(|lineage| (lineage.id, lineage.rewrites))
    }

    /// A table is created, unless one has this name: the servers also log `IF NOT EXISTS` without an effect.
    pub(crate) fn created(&mut self, name: &TableName, now_ms: i64) {
        if self.lineages.get(name).is_none() {
            self.lineages.create(name, true, now_ms);
        }
    }

    /// If the source `has_rules`, a column's new name may hide its values.
    pub(crate) fn altered(&mut self, name: &TableName, alterations: &[Alteration], has_rules: bool) {
        let follows_renames = self.is_announced && !has_rules && self.scanned(name).is_some();
        let is_followed = |it: &Alteration| follows_renames && matches!(it, Alteration::Rename { .. });
        let awaits_scan =
            self.copies.is_none() && alterations.iter().any(|it| it.may_change_rows() && !is_followed(it));

        self.lineages.update(name, |lineage| {
            lineage.alter(alterations);
            lineage.is_altered |= awaits_scan;
        });
        self.forget(name);
    }

    /// Gives the columns of a plan from the stream their numbers before an announcement has them. Returns whether no statement
    /// explains one of them, which counts as a rewrite.
    pub(crate) fn number_streamed(&mut self, table: &Table) -> bool {
        let name = table.table_name();
        let Some(lineage) = self.lineages.get(&name) else { return false };

        // The binlog also has the columns that the catalog hides from this user.
        let is_unknown = |(index, column): (usize, &Column)| {
            table.field_of(index).is_some() && lineage.column(&column.name).is_none()
        };
        if !table.visible_columns().any(is_unknown) {
            return false;
        }

        let is_unexplained = lineage.is_described();
        self.lineages.update(&name, |lineage| {
            lineage.describe(&column_names(table));
            lineage.is_altered |= is_unexplained;
        });
        self.forget(&name);
        is_unexplained
    }

    /// Notes that the stream has rows of a table with this plan. The last scan has the `scanned` names for its renamed columns.
    pub(crate) fn note_rows(&mut self, table: &Table, scanned: &Renames, now_ms: i64) {
        if !self.is_former_name(&table.name) {
            let facts = facts(table).iter().map(|fact| fact.renamed(scanned)).collect();
            self.streamed(&table.name, StreamEvent::Written(facts), now_ms);
        }

        let name = &table.table_name();
        if self.lineages.get(name).is_some_and(|lineage| lineage.is_new) {
            self.lineages.update(name, |lineage| lineage.has_early_rows = true);
        }
    }

    /// Notes that the stream skips the rows of the tables that a rule has stopped. A new one would otherwise count as complete
    /// if its stop ended before the next scan (invariant 17).
    pub(crate) fn note_stops(&mut self, redaction: &Redaction) {
        let skipped =
            self.lineages.iter().filter(|(name, lineage)| lineage.is_new && redaction.is_stopped(name.parts()));
        let names: Vec<_> = skipped.map(|(name, _)| name.clone()).collect();

        for name in names {
            self.lineages.update(&name, |lineage| {
                lineage.is_new = false;
                lineage.has_joined = true;
                lineage.has_outdated_rows |= lineage.has_early_rows;
            });
        }
    }

    /// Notes a logged statement that may change a table's creation time.
    pub(crate) fn rebuilt(&mut self, name: &TableName) {
        self.lineages.update(name, |lineage| lineage.created = None);
    }

    /// Takes the creation time that the catalog of `server` shows for a table.
    pub(crate) fn note_creation(&mut self, name: &TableName, server: &str, time: &str, now_ms: i64) {
        if self.lineages.get(name).is_none() {
            self.lineages.create(name, false, now_ms);
        }
        self.lineages.update(name, |lineage| lineage.note_creation(server, time));
    }

    /// `to` is `None` if the new name is not captured. Only a table that `keeps_rules` may keep its topic, which
    /// [`Self::follow_names`] then decides.
    pub(crate) fn renamed(&mut self, from: &TableName, to: Option<&TableName>, keeps_rules: bool, now_ms: i64) {
        let may_keep_topic =
            keeps_rules && self.is_announced && self.resyncs_new_tables && self.scanned(from).is_some();

        self.vacate(from);
        self.lineages.rename(from, to, may_keep_topic, now_ms);
        self.seen.retain(|name, _| name != from && Some(name) != to);
    }

    fn vacate(&mut self, name: &TableName) {
        let is_unscanned = self.lineages.get(name).is_some() && !self.histories.contains(&name.to_string());
        if self.resyncs_new_tables && is_unscanned && self.vacated.len() < MAX_VACATED {
            self.vacated.insert(name.clone());
        }
    }

    /// The tables that `snapshot.new.tables=reload` has to read, and whether a truncation must precede their rows.
    pub(crate) fn take_joined(&mut self) -> Vec<(String, bool)> {
        std::mem::take(&mut self.joined)
    }

    /// The names whose topics may not give their rows, for a reason that only the next scan records: they have lost their
    /// tables or got other ones, or a statement may have changed their values (invariant 19).
    pub(crate) fn unscanned_changes(&self) -> impl Iterator<Item = &TableName> {
        let has_changed = |(name, lineage): &(&TableName, &Lineage)| {
            let was_captured = || self.vacated.contains(name) || self.histories.contains(&name.to_string());
            let is_dropped = lineage.id == 0;
            let is_replaced = lineage.has_joined || lineage.is_recreated || (lineage.is_new && was_captured());

            is_dropped || is_replaced || lineage.is_altered
        };
        self.lineages.iter().filter(has_changed).map(|(name, _)| name)
    }

    /// Returns whether a known table was among the dropped ones.
    pub(crate) fn dropped(&mut self, is_dropped: impl Fn(&TableName) -> bool) -> bool {
        let names: Vec<_> =
            self.lineages.iter().map(|(name, _)| name).filter(|name| is_dropped(name)).cloned().collect();
        for name in &names {
            self.vacate(name);
            self.lineages.mark_dropped(name);
            self.forget(name);
        }
        !names.is_empty()
    }

    /// Notes that the rows of a table, or of any, may have changed without events.
    pub(crate) fn unlogged(&mut self, table: Option<&TableName>, cause: Unlogged, now_ms: i64) {
        let tables: Vec<_> = match table {
            Some(name) => Vec::from_iter(self.lineages.get(name).map(|lineage| (name, lineage))),
            None => self.lineages.iter().collect(),
        };

        let early = EarlyChange::of(cause);
        let mut unscanned = Vec::new();
        for (name, lineage) in tables {
            match &mut self.copies {
                Some(copies) => copies.unlogged(lineage.id, cause, now_ms),
                None if lineage.is_new && early.is_some() => unscanned.push(name.clone()),
                None => _ = self.histories.streamed(&name.to_string(), StreamEvent::Unlogged(cause), now_ms),
            }
        }

        for name in unscanned {
            self.lineages.update(&name, |lineage| lineage.early_changes.extend(early));
        }
    }

    /// Notes that a table's server may be a restored one.
    pub(crate) fn take_suspicion(&mut self, suspicion: &cdc::RestoreSuspicion, now_ms: i64) {
        match &mut self.copies {
            Some(copies) => copies.take_suspicion(suspicion, now_ms),
            None => self.histories.take_suspicion(suspicion, now_ms),
        }
    }

    /// Notes that rows of a table without a key may have been sent twice. `table` is `database.table`.
    pub(crate) fn repeated(&mut self, table: &str, now_ms: i64) {
        let Some(copies) = &mut self.copies else { return self.streamed(table, StreamEvent::RepeatedRead, now_ms) };
        for (_, lineage) in self.lineages.iter().filter(|(name, _)| name.to_string() == table) {
            copies.doubt(lineage.id);
        }
    }

    /// Gives the columns of a table map the types that they had in the catalog. Returns the indexes of those that may be of
    /// one of MariaDB's types that it logs as BINARY, and that the catalog has not shown at the stream's position.
    pub(crate) fn restore_types(&self, name: &TableName, columns: &mut [Column]) -> Vec<usize> {
        let (lineage, mut unknown) = (self.lineages.get(name), Vec::new());
        for (index, column) in columns.iter_mut().enumerate().filter(|(_, it)| BinaryType::of(&it.kind).is_some()) {
            match lineage.and_then(|lineage| lineage.column(&column.name)?.binary) {
                Some(known) => known.restore(&mut column.kind),
                None => unknown.push(index),
            }
        }
        unknown
    }

    /// Takes what the stream shows about a table that is not mirrored.
    pub(crate) fn streamed(&mut self, table: &str, event: StreamEvent, now_ms: i64) {
        self.histories.streamed(table, event, now_ms);
    }

    /// Requests a resynchronization of a mirrored table.
    pub(crate) fn doubt(&mut self, name: &TableName) {
        if let Some((id, copies)) = self.id_of(name).zip(self.copies.as_mut()) {
            copies.doubt(id);
        }
    }

    /// Sends a mirrored date or time column as text from the next read on, or an ENUM with the empty label.
    /// Returns false if that changes nothing.
    pub(crate) fn make_textual(&mut self, name: &TableName, column: &Column) -> bool {
        use ColumnType::{Date, DateTime, Enum, Time, Timestamp};
        let lineage = self
            .lineages
            .get(name)
            .filter(|_| matches!(column.kind, Date | Enum { .. } | Time { .. } | DateTime { .. } | Timestamp { .. }));
        let found = lineage.and_then(|lineage| Some((lineage.id, lineage.column(&column.name)?.number)));
        found
            .zip(self.copies.as_mut())
            .is_some_and(|((id, number), copies)| copies.make_textual(id, number, type_id(column)))
    }

    /// Whether the statements so far account for a table as the catalog shows it.
    pub(crate) fn explains(&self, table: &Table) -> bool {
        self.lineages.entry(&table.table_name()).is_some_and(|lineage| lineage.explains(&column_names(table)))
    }

    /// The identity and the layout of a table that has these columns at the stream's position.
    pub(crate) fn number(&mut self, table: &Table, now_ms: i64) -> SeenTable {
        self.describe(table, now_ms);

        let name = table.table_name();
        see(table, self.lineages.get(&name).unwrap_or(&Lineage::default()), self.copies.is_some(), self.copy_of(&name))
    }

    /// Takes a table of a scan that the stream has reached. No other description is both complete and of that position.
    pub(crate) fn check_definitions(&mut self, table: &Table, now_ms: i64) {
        self.describe(table, now_ms);
        self.lineages
            .update(&table.table_name(), |lineage| lineage.check_definitions(&table.columns, &table.primary_key));
    }

    fn describe(&mut self, table: &Table, now_ms: i64) {
        let name = table.table_name();
        if self.lineages.get(&name).is_none() {
            self.lineages.create(&name, false, now_ms);
        }
        self.lineages.update(&name, |lineage| {
            lineage.describe(&column_names(table));
            lineage.note_types(&table.columns);
        });
    }

    /// Turns a plan for a query into that of the table's copy, without changing any state. The table may be newer than the stream.
    pub(crate) fn preview(&self, table: &mut Table, planner: &Planner) -> Result<()> {
        let name = table.table_name();
        let mut lineage = self.lineages.get(&name).cloned().unwrap_or_default();
        lineage.describe(&column_names(table));
        let seen = see(table, &lineage, true, self.copy_of(&name));
        planner.mirror(table, self.copy_of(&name).unwrap_or(&TableCopy::new(&seen)), Some(&seen.layout))
    }

    /// Whether a plan is the one that its copy needs now.
    pub(crate) fn fits(&self, table: &Table) -> bool {
        let Some((own, copies)) = table.mirrored.as_ref().zip(self.copies.as_ref()) else { return true };
        let mark = |copy: &TableCopy| if copy.takes_changes() { copy.mark() } else { Some(ResyncMark::Skip) };
        copies
            .fed_by(own.id)
            .is_some_and(|copy| copy.phase() != Phase::Unread && (mark(copy), copy.version) == (own.mark, own.version))
    }

    /// The tables that need no new description.
    pub(crate) fn described(&self) -> impl Iterator<Item = &TableName> {
        self.seen.keys()
    }

    /// Keeps the catalog's description of a table until its next statement.
    pub(crate) fn remember(&mut self, name: TableName, seen: SeenTable, is_empty: bool) {
        if is_empty {
            self.empty.insert(seen.identity.id);
        } else {
            self.empty.remove(&seen.identity.id);
        }
        self.seen.insert(name, seen);
    }

    /// Makes the next scan describe the tables with these qualified names again.
    pub(crate) fn forget_named(&mut self, tables: &BTreeSet<String>) {
        self.seen.retain(|name, _| !tables.contains(&name.to_string()));
    }

    /// Makes the next scan describe a table again.
    pub(crate) fn forget(&mut self, name: &TableName) {
        self.seen.remove(name);
    }

    pub(crate) fn forget_all(&mut self) {
        self.seen.clear();
    }

    /// Takes how often the cluster has been restored; see [`Histories::note_recoveries`].
    pub(crate) fn note_recoveries(&mut self, recoveries: u16, was_interrupted: bool, now_ms: i64) {
        match &mut self.copies {
            Some(copies) => copies.note_recoveries(recoveries, now_ms),
            None => self.histories.note_recoveries(recoveries, was_interrupted, now_ms),
        }
    }

    /// Notes that changes are missing, so that statements may be too.
    pub(crate) fn lose_changes(&mut self, has_diverged: bool, now_ms: i64) {
        self.seen.clear();
        if let Some(copies) = &mut self.copies {
            copies.lose_changes(has_diverged, now_ms);
        } else if has_diverged {
            self.histories.note_divergence();
        }
    }

    /// Forgets the tables that the catalog does not have.
    pub(crate) fn retain(&mut self, exists: impl Fn(&TableName) -> bool) {
        self.lineages.retain(&exists);
        self.seen.retain(|name, _| exists(name));
    }

    /// Compares the described tables with the earlier ones. Returns whether a copy was renamed, and so has to be described again.
    pub(crate) fn observe(&mut self, scan: &Observed<'_>, now_ms: i64) -> bool {
        let (mut empty, mut recreated) = (std::mem::take(&mut self.empty), BTreeSet::new());
        let mut renamed = Vec::new();
        let mut early_changes = Vec::new();
        let resyncs_new = self.resyncs_new_tables && scan.continuity == Continuity::Streamed;
        for (name, seen) in &mut self.seen {
            let (id, triggers) = (seen.identity.id, cascade::triggers(name, scan.references));
            let copy = self.copies.as_ref().and_then(|copies| copies.fed_by(id));
            renamed.extend(
                copy.filter(|copy| (&copy.schema, &copy.name) != (&name.database, &name.table)).map(|_| name.clone()),
            );
            // An action may have run before the scan saw its foreign key, unless the rows are yet to be read.
            let is_unread =
                if self.copies.is_some() { copy.is_none() } else { scan.continuity != Continuity::Streamed };
            seen.identity.omissions = Vec::from_iter(cascade::note(&triggers, self.follows_cascades));
            self.lineages.update(name, |lineage| {
                // Outdated rows are replaced like those of an earlier table with this name.
                lineage.has_early_rows = false;
                lineage.is_altered = false;
                let is_outdated = std::mem::take(&mut lineage.has_outdated_rows);
                let was_captured = self.vacated.remove(name)
                    || lineage.is_recreated
                    || is_outdated
                    || self.histories.contains(&name.to_string());
                let has_joined = std::mem::take(&mut lineage.has_joined) || (lineage.is_new && was_captured);
                if has_joined && resyncs_new && self.histories.forbids_resync(&name.to_string()) {
                    self.histories.streamed(&name.to_string(), StreamEvent::Unlogged(Unlogged::Rejoined), now_ms);
                } else if has_joined && resyncs_new {
                    // Without a key, the rows that were streamed before the read would count twice.
                    self.joined.push((
                        name.to_string(),
                        was_captured || seen.identity.row_key().is_empty() || self.replaces_targets,
                    ));
                }
                empty.extend(std::mem::take(&mut lineage.is_new).then_some(id));
                for early in std::mem::take(&mut lineage.early_changes) {
                    early_changes.push((name.to_string(), early));
                }
                recreated.extend(std::mem::take(&mut lineage.is_recreated).then_some(id));
                lineage.is_cascaded |= lineage.triggers != triggers && !is_unread;
                lineage.triggers = triggers;
                lineage.has_known_triggers = true;
            });
        }
        let Some(copies) = &mut self.copies else {
            let mut tables = Scan { continuity: scan.continuity, resyncs_new, ..Scan::default() };
            for (name, seen) in &self.seen {
                tables.added_later.extend((!self.reads_new_tables).then_some(seen.identity.id));
                let topic = scan.planner.named_topic(name).to_string();
                tables.tables.insert(name.to_string(), (topic, seen.identity.clone()));
            }
            self.histories.begin_scan();
            self.histories.observe(&tables, &empty, scan.is_selected, now_ms);
            for (name, early) in early_changes {
                self.histories.streamed(&name, StreamEvent::Unlogged(early.cause()), now_ms);
            }
            return false;
        };
        let tables: Vec<_> = self.seen.values().cloned().collect();
        let successors = copies.successions(&tables);
        recreated.retain(|id| successors.iter().any(|(_, successor)| successor == id));
        let observation =
            Observation { tables, recreated, empty, replaces_targets: self.replaces_targets, ..Observation::default() };
        copies.observe(&observation, scan.is_selected, now_ms);
        // A copy keeps its old name while the new one is held.
        renamed.retain(|name| self.copy_of(name).is_some_and(|copy| copy.qualified() == name.to_string()));
        self.seen.retain(|name, _| !renamed.contains(name));
        !renamed.is_empty()
    }

    /// Each table that foreign keys change, with what triggers that and whether it has happened.
    pub(crate) fn cascades(&self) -> impl Iterator<Item = (&TableName, u64, &[Trigger], bool)> {
        let tables = self.lineages.iter().filter(|(_, lineage)| lineage.is_cascaded || !lineage.triggers.is_empty());
        tables.map(|(name, lineage)| (name, lineage.id, lineage.triggers.as_slice(), lineage.is_cascaded))
    }

    /// Stores whether foreign keys may have changed rows of a table that are neither sent nor reported yet.
    pub(crate) fn set_cascaded(&mut self, id: u64, is_cascaded: bool) {
        if let Some(name) = self.name_of(id).cloned() {
            self.lineages.update(&name, |lineage| lineage.is_cascaded = is_cascaded);
        }
    }
}

fn column_names(table: &Table) -> Vec<&str> {
    table.visible_columns().map(|(_, column)| column.name.as_str()).collect()
}

/// How the events of a plan are written.
fn facts(table: &Table) -> Vec<Fact> {
    let sent = table.visible_columns().filter(|(index, _)| table.field_of(*index).is_some());
    let fact = |column: &Column| Fact::Column(column.name.clone(), (type_id(column), type_modifier(column, None)));
    sent.map(|(_, column)| fact(column)).chain([row_key(table)]).collect()
}

/// A table in the terms of the histories and the copies. A mirror's key must reach its sink unchanged.
fn see(table: &Table, lineage: &Lineage, is_mirror: bool, copy: Option<&TableCopy>) -> SeenTable {
    let numbered = |index: &usize| lineage.column(&table.columns.get(*index)?.name);
    let key: &[usize] = match &table.key {
        Some((_, key)) if !is_mirror || key.iter().all(|column| table.is_intact(*column)) => key,
        _ => &[],
    };
    let mut layout = Layout {
        key: key.iter().filter_map(numbered).map(|column| column.number).collect(),
        // A key whose values may have changed counts as a new one, so a mirror resynchronizes its table.
        key_id: key.iter().filter_map(numbered).map(|column| column.conversions).sum(),
        highest: lineage.highest,
        dropped: lineage.dropped.clone(),
        ..Layout::default()
    };
    let mut identity = cdc::Table {
        id: lineage.id,
        files: BTreeMap::from([(lineage.id, lineage.rewrites)]),
        column_versions: BTreeMap::from_iter((!is_mirror).then_some((0, lineage.rewrites))),
        key: layout.key.iter().copied().collect(),
        omissions: Vec::from_iter(cascade::note(&lineage.triggers, is_mirror)),
        rules: (!is_mirror).then(cdc::ColumnRules::default),
        log: (!is_mirror).then(|| cdc::LogDetails {
            is_key_nullable: event_key(table).any(|column| column.nullable),
            highest_column: lineage.highest,
            ..cdc::LogDetails::default()
        }),
        ..cdc::Table::default()
    };
    for (index, column) in table.visible_columns() {
        let Some(known) = lineage.column(&column.name) else { continue };
        let (number, name, type_id) = (known.number, &column.name, type_id(column));
        let before = copy.and_then(|copy| copy.layout.column(number)?.declared.as_ref());
        // The layout is stored, and labels could show hidden values (invariant 16).
        let declared = (is_mirror && table.is_intact(index)).then(|| declared_type(column, before));
        let type_modifier = type_modifier(column, declared.as_ref());
        let treatment = table.field_of(index).and_then(|field| table.treatments.get(field));
        let mask = treatment.and_then(Treatment::mask_fingerprint);
        let is_sent = table.field_of(index).is_some() || key.contains(&index);

        // A converted key explains any number of deletes, also if it keeps its type, as with `AUTO_INCREMENT`.
        if !is_mirror && known.conversions > 0 {
            identity.column_versions.insert(number, known.conversions);
        }
        if let Some(rules) = &mut identity.rules {
            rules.omitted.extend((!is_sent).then_some(number));
            rules.masks.extend(mask.map(|mask| (number, mask)));
        }
        if is_sent {
            let (name, is_filled) = (name.clone(), known.is_filled);
            identity.columns.push(cdc::Column {
                number,
                name,
                type_id,
                type_modifier,
                is_filled,
                mask: if is_mirror { mask } else { None },
                ..cdc::Column::default()
            });
        }
        let (name, is_required) = (name.clone(), !column.nullable);
        layout.columns.push(LayoutColumn {
            number,
            name,
            type_id,
            type_modifier,
            is_required,
            is_unsent: false,
            declared,
        });
    }

    identity.row_filter.clone_from(&table.filter.applied);
    for (name, number) in identity.row_filter.iter_mut().flat_map(|filter| &mut filter.numbers) {
        *number = lineage.column(name).map_or(0, |column| column.number);
    }

    layout.columns.sort_by_key(|column| column.number);
    identity.columns.sort_by_key(|column| column.number);
    let TableName { database: schema, table: name } = table.table_name();
    SeenTable { schema, name, topic: table.topic.to_string(), identity, layout, ..SeenTable::default() }
}
