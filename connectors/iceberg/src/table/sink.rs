//! Takes the events of one table: loads, creates or evolves the table as needed, and buffers their operations.

use super::{
    Maintainer, Services,
    announcement::Announcements,
    buffer::{Incomplete, Kind, Operation, detached},
    current::Binding,
    history::History,
    provisional::is_provisional,
    skips,
    target::Target,
};
use crate::{
    assignment::{Assignment, Owned, Slot},
    config::{Keys, Mode, TableSettings},
    current::former_columns::FormerColumns,
    error::{Failure, Rejection},
    event::{Action, Event},
    kinds::FIELD_NOT_WRITTEN,
    mirror::Tracked,
    route::table_of_topic,
    row::{Effect, Key, Mapper, UnknownFields, hazards},
};
use levada_connector_api::{
    self as connect, ConnectorError, Diagnostic, DiagnosticKind, Remedy, block::RecordRef, cluster::with_empty_start,
};
use levada_iceberg::{
    Schema,
    catalog::{CatalogError, LoadedTable, TableIdent},
    check_row,
};
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};
use xxhash_rust::xxh3::xxh3_64;

/// How long a table counts as missing without asking the catalog again.
const MISSING_FOR: Duration = Duration::from_secs(1);
/// Record schemas that are remembered as needing no evolution.
const MAX_CHECKED_SCHEMAS: usize = 16;
/// The records that a failing table keeps when its memory is needed.
const KEPT_RECORDS: usize = 4;

/// The recent kinds of mismatch between records and the table that reloading the table did not fix.
struct Mismatches {
    signatures: Vec<u64>,
    since: Instant,
}

impl Mismatches {
    /// Whether this mismatch justifies reloading the table. At most 32 reloads happen in five seconds.
    fn is_new(&mut self, signature: u64) -> bool {
        if self.since.elapsed() >= Duration::from_secs(5) {
            *self = Self { signatures: Vec::new(), since: Instant::now() };
        }
        self.signatures.len() < 32 && !self.signatures.contains(&signature)
    }
}

/// One table of a task, which need not exist yet.
pub(crate) struct TableSink {
    pub(crate) ident: TableIdent,
    pub(super) settings: TableSettings,
    /// Boxed, because it is moved out and back for each record.
    pub(super) target: Option<Box<Target>>,
    /// With `preset=changes`, the topic whose changes it has.
    pub(super) history_of: Option<Arc<str>>,
    /// Only a current table uses it.
    pub(super) binding: Binding,
    /// Only a change log uses it.
    pub(super) announcements: Announcements,
    /// Whether the table must be loaded before the next record.
    is_stale: bool,
    pub(super) missing_since: Option<Instant>,
    /// Whether the next record defines the columns of the existing table.
    pub(crate) is_provisional: bool,
    /// Where the table's records ended when this task emptied it, because its source table was renamed.
    pub(super) retired_end_offset: Option<i64>,
    /// Whether this task has routed a Debezium event here.
    has_changes: bool,
    pub(super) checked_schemas: Vec<Arc<connect::Schema>>,
    mismatches: Mismatches,
    /// The schemas of the last record and of the table when they were examined for hazards.
    examined: Option<(Option<Arc<connect::Schema>>, Arc<Schema>)>,
    /// The problems to report for this table, by subject.
    pub(super) notes: BTreeMap<&'static str, Diagnostic>,
    /// The reports of the fields that have no column, by name.
    unwritten: BTreeMap<String, Diagnostic>,
    /// Records that this task has committed, or found committed by another.
    pub committed_records: u64,
}

impl TableSink {
    pub(crate) fn new(name: &str, services: &Services) -> Result<Self, Rejection> {
        Ok(Self::of(TableIdent::parse(name).map_err(Rejection::new)?, services))
    }

    /// The table for the changes in `topic`, whose name after the transforms is `routed`. An invalid name fails when the
    /// table is loaded, which stops no other table.
    pub(crate) fn history(topic: &Arc<str>, routed: &str, services: &Services) -> Result<Self, Rejection> {
        let name = table_of_topic(&services.settings.routing, routed)
            .ok_or_else(|| Rejection::new("it has no name; set iceberg.tables.name-template"))?;
        Ok(Self::of_topic(topic, TableIdent::split(&name), services))
    }

    /// Like [`Self::history`], for a table whose name is known.
    pub(crate) fn of_topic(topic: &Arc<str>, ident: TableIdent, services: &Services) -> Self {
        Self { history_of: Some(Arc::clone(topic)), ..Self::of(ident, services) }
    }

    /// Loads a history that the connector has written before, and reports it if it is gone or has skipped changes.
    pub(crate) fn check_history(&mut self, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        let Some(topic) = self.history_of.clone() else { return Ok(()) };
        let partitions = assignment.of_topic(Some(&topic));
        let Some((owned, start)) = partitions.iter().find_map(|(_, owned)| Some((owned, owned.start?))) else {
            return Ok(());
        };

        self.load(services, assignment)?;
        self.check_skips(owned, services)?;

        // Users drop the old table of a rename, and nothing could fill it again.
        let was_written = owned.is_trimmed || !owned.table_offsets.is_empty();
        if was_written && !self.exists() && owned.announced.gone.is_none() {
            let text = format!("table {} does not exist, although the sink has written its topic before", self.ident);
            // A restart finds the same gap, and must not undo its dismissal.
            let report = gap(Diagnostic::degraded(text)).with_occurrence(format!("missing at {start}"));
            self.notes.insert("history", with_empty_start(report.with_topic(&*topic), start));
        }
        Ok(())
    }

    /// Where a new sink continues a loaded history.
    pub(crate) fn history_end_offset(&self, owned: &Owned) -> Option<i64> {
        let target = self.target.as_ref()?;
        target.history.as_ref()?.read_end_offset(&target.offsets, owned)
    }

    /// The name of a history, whose lane is known by its topic.
    pub(crate) fn history_name(&self) -> Option<String> {
        self.history_of.is_some().then(|| self.ident.to_string())
    }

    pub(super) fn of(ident: TableIdent, services: &Services) -> Self {
        Self {
            settings: services.settings.table(&ident.to_string()).clone(),
            ident,
            target: None,
            history_of: None,
            binding: Binding::default(),
            announcements: Announcements::default(),
            is_stale: true,
            missing_since: None,
            is_provisional: false,
            retired_end_offset: None,
            has_changes: false,
            checked_schemas: Vec::new(),
            mismatches: Mismatches { signatures: Vec::new(), since: Instant::now() },
            examined: None,
            notes: BTreeMap::new(),
            unwritten: BTreeMap::new(),
            committed_records: 0,
        }
    }

    pub(crate) fn exists(&self) -> bool {
        self.target.is_some()
    }

    /// The table as it was last loaded, unless its metadata has been released.
    pub(crate) fn loaded(&self) -> Option<&levada_iceberg::Table> {
        self.target.as_ref()?.table.as_ref()
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.target.as_ref().map_or(0, |target| target.buffer.memory_bytes())
    }

    /// An announcement that waits for the next commit counts too.
    pub(crate) fn buffered_records(&self) -> usize {
        self.buffered_operations() + usize::from(self.announcements.waiting().is_some())
    }

    fn buffered_operations(&self) -> usize {
        self.target.as_ref().map_or(0, |target| target.buffer.operations.len())
    }

    /// The partition and offset of each buffered record.
    pub(crate) fn buffered_offsets(&self) -> impl Iterator<Item = (Slot, i64)> {
        self.target
            .iter()
            .flat_map(|target| &target.buffer.operations)
            .map(|operation| (operation.slot, operation.offset))
            .chain(self.announcements.waiting())
    }

    pub(crate) fn notes(&self) -> impl Iterator<Item = Diagnostic> {
        // The worker finds the source table of a history's gap by its topic.
        let is_named = |it: &Diagnostic| it.table.is_some() || (self.history_of.is_some() && it.topic.is_some());
        let named = move |it: Diagnostic| if is_named(&it) { it } else { it.with_table(self.ident.to_string()) };
        let lost_files = self.target.as_ref().and_then(|target| target.history.as_ref()?.lost_files.as_ref());
        let incompatibilities = self.target.iter().flat_map(|target| &target.incompatibilities);
        self.notes
            .values()
            .chain(self.unwritten.values())
            .chain(self.announcements.report())
            .chain(lost_files)
            .chain(incompatibilities)
            .cloned()
            .map(named)
    }

    /// The table's next offset in an owned partition, as of the last load.
    pub(crate) fn committed_offset(&self, slot: Slot) -> Option<i64> {
        self.target.as_ref()?.cursors.get(&slot)?.committed
    }

    /// The offset after the table's last committed or buffered record. `None` until it is loaded for that partition.
    pub(crate) fn taken_end_offset(&self, slot: Slot) -> Option<i64> {
        Some(self.target.as_ref()?.cursors.get(&slot)?.next)
    }

    /// Like [`Self::committed_offset`], with the table's fingerprint.
    pub(crate) fn table_offset(&self, slot: Slot) -> Option<(u32, i64)> {
        Some((self.target.as_ref()?.fingerprint, self.committed_offset(slot)?))
    }

    /// Marks the table for a reload, because partitions were added and their offsets are not known yet.
    pub(crate) fn mark_stale(&mut self) {
        (self.is_stale, self.missing_since) = (true, None);
    }

    /// Forgets a partition, with its buffered records.
    pub(crate) fn forget(&mut self, slot: Slot) {
        self.announcements.forget(slot);
        if let Some(target) = &mut self.target {
            self.notes.remove("waiting");
            target.cursors.remove(&slot);
            // Nothing more may be written for a partition that has another owner.
            target.pending = None;
            target.loaded_keys = None;
            target.buffer.retain(|operation| operation.slot != slot);
        }
    }

    /// Drops all but the first few buffered records, whose commit will show when the table works again. Returns the
    /// first dropped offset of each partition.
    pub(crate) fn shed(&mut self) -> BTreeMap<Slot, i64> {
        let (Some(target), mut dropped) = (&mut self.target, BTreeMap::new()) else { return BTreeMap::new() };
        let operations = &target.buffer.operations;
        let records = operations.chunk_by(|a, b| (a.slot, a.offset) == (b.slot, b.offset));
        let mut kept: usize = records.take(KEPT_RECORDS).map(<[_]>::len).sum();
        // The two operations of one record may have been separated by those of other partitions.
        while operations[kept..]
            .iter()
            .any(|b| operations[..kept].iter().any(|a| (a.slot, a.offset) == (b.slot, b.offset)))
        {
            kept += 1;
        }
        for operation in &operations[kept..] {
            dropped.entry(operation.slot).or_insert(operation.offset);
        }
        for (slot, offset) in &dropped {
            target.cursors.entry(*slot).and_modify(|cursor| cursor.next = *offset);
        }

        // The announcement is read again after them.
        for slot in dropped.keys() {
            self.announcements.forget(*slot);
        }
        target.loaded_keys = None;
        target.buffer.seal();
        target.buffer.keep(0..kept);
        dropped
    }

    /// Keeps only the key index, in case the task gets the table again.
    pub(crate) fn retire(self, services: &Services) {
        if let Some(target) = self.target {
            if let Some(topic) = target.only_topic() {
                services.directory.lock().remember(topic, target.ident.clone());
            }
            services.spare_indexes.lock().insert(target.uuid, (target.mapper.id_field_ids(), target.index));
        }
    }

    /// Forgets the loaded table, as a restart would.
    pub(crate) fn unload(&mut self, services: &Services) {
        let history_of = self.history_of.take();
        let committed_records = self.committed_records;
        *self = Self { history_of, committed_records, ..Self::of(self.ident.clone(), services) };
    }

    /// Frees the metadata and cached manifests. The key index stays.
    pub(crate) fn release_metadata(&mut self) {
        if let Some(target) = &mut self.target {
            target.table = None;
        }
    }

    /// Loads the table if it exists and is not up to date.
    pub(crate) fn load(&mut self, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        match &mut self.target {
            _ if !self.is_stale => {}
            Some(target) => {
                target.reload(services, assignment)?;
                self.is_stale = false;
            }
            // Only its `Mirror` knows which table it is.
            None if services.settings.keys.mode() == Mode::Mirror => {}
            None if self.missing_since.is_some_and(|since| since.elapsed() < MISSING_FOR) => {}
            None => match services.catalog.load_table(&self.ident) {
                Ok(loaded) => self.adopt(loaded, None, services, assignment)?,
                Err(CatalogError::NotFound(_)) => self.missing_since = Some(Instant::now()),
                Err(error) => return Err(error.into()),
            },
        }
        Ok(())
    }

    pub(super) fn adopt(
        &mut self,
        loaded: LoadedTable,
        mirror: Option<Tracked>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let mut target = Target::new(self.ident.clone(), &self.settings, &loaded, mirror, services)?;
        target.history = self
            .history_of
            .clone()
            .map(|topic| History::new(topic, &loaded.metadata, &target.branch, &services.settings));
        self.is_provisional = self.history_of.is_some() && is_provisional(&loaded.metadata);
        self.binding.former = FormerColumns::read(&loaded.metadata);
        self.is_stale = true;
        self.target.insert(Box::new(target)).refresh(loaded, services, assignment)?;
        self.is_stale = false;
        Ok(())
    }

    /// Whether the next event has to wait for the catalog.
    pub(crate) fn is_closed(&self, services: &Services) -> bool {
        self.is_stale || self.target.is_none() || self.awaits_binding(services)
    }

    /// Loads the table, or creates it for an event.
    pub(crate) fn open(
        &mut self,
        event: &Event<'_>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let keys = &services.settings.keys;
        self.load(services, assignment)?;
        if self.target.is_some() {
            return self.prepare_binding(services, assignment);
        }

        if !keys.auto_create {
            let reason = "it does not exist; create it, or set iceberg.tables.auto-create-enabled=true";
            return Err(if keys.dynamic {
                Rejection::new(reason).into()
            } else {
                ConnectorError::retriable(reason).into()
            });
        }
        if event.has_row() { self.create(event, services, assignment) } else { Ok(()) }
    }

    /// Buffers an event's operation, unless the table has that record already.
    pub(crate) fn accept(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        if let Some(announcement) = event.announcement()? {
            return self.take_announcement(event, &announcement, slot, services, assignment);
        }
        if event.has_row() {
            self.announcements.supersede();
        }

        if self.is_closed(services) {
            self.open(event, services, assignment)?;
        }
        if self.is_provisional && event.has_row() {
            self.finalize(event, services, assignment)?;
        }

        if services.settings.keys.mode().is_change_log() {
            self.take_change(event, slot, services, assignment)
        } else if self.has_record(event.record, slot, assignment)? {
            Ok(())
        } else {
            self.take(event, slot, services, assignment)
        }
    }

    /// Buffers the operation of a record that the table lacks.
    pub(super) fn take(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let keys = &services.settings.keys;
        let target = self.target.as_deref();
        // A table that mirrors a source table can also have the columns of an envelope, so its columns alone do not
        // decide.
        let is_log = |target: &Target| {
            target.stores_envelopes && !target.offsets.has_changes && event.row.member("op").is_none()
        };
        let is_stored_whole = event.is_envelope && target.is_some_and(is_log);
        let event = &if is_stored_whole { Event::plain(event.record) } else { *event };
        self.has_changes |= event.is_envelope;
        if event.action == Action::Tombstone && !self.deletes_by_tombstone(event.record, keys)? {
            return Ok(());
        }
        // Without a table there is nothing to delete.
        let Some(mut target) = self.target.take() else { return Ok(()) };
        let result = if keys.mode() == Mode::Current {
            self.buffer_change(&mut target, event, slot, services, assignment)
        } else {
            self.buffer(&mut target, event, slot, services, assignment)
        };
        self.target = Some(target);
        result
    }

    /// Whether a record is committed or buffered already.
    pub(super) fn has_record(
        &self,
        record: RecordRef<'_>,
        slot: Slot,
        assignment: &Assignment,
    ) -> Result<bool, Failure> {
        if self.target.as_ref().is_none_or(|target| target.lacks_record(slot, record.offset())) {
            return Ok(false);
        }
        self.check_skipped(record, slot, assignment).map(|()| true)
    }

    /// Fails if a record below the table's offset is not the one that was written. A broker that is restored from a
    /// backup keeps its topic ids and reuses offsets, so skipping such a record would lose it.
    fn check_skipped(&self, record: RecordRef<'_>, slot: Slot, assignment: &Assignment) -> Result<(), Failure> {
        let stored = self.target.as_ref().zip(assignment.get(slot));
        let stored = stored.and_then(|(target, owned)| target.offsets.get(&owned.partition));
        let Some(stored) = stored.filter(|stored| stored.has_other_record(record.offset(), record.timestamp())) else {
            return Ok(());
        };
        Err(Failure::Task(ConnectorError::fatal(format!(
            "it has partition {}-{} up to offset {}, but the record at offset {} is newer than all of those; the topic \
             has lost records, as after a restore from a backup. Stop the connector, and run `levada offsets set` to \
             continue at that record, or `levada offsets reset` to write all records again",
            record.original_topic(),
            record.partition(),
            stored.next,
            record.offset()
        ))))
    }

    /// Whether a tombstone deletes a row. Returns `false` if there is certainly nothing to delete, and an error if the
    /// table is append-only.
    fn deletes_by_tombstone(&self, record: RecordRef<'_>, keys: &Keys) -> Result<bool, Rejection> {
        let target = self.target.as_ref();
        let has_changes = self.has_changes || target.is_some_and(|target| target.offsets.has_changes);
        if has_changes || keys.upsert || !keys.cdc_field.is_empty() {
            return Ok(true);
        }
        // A compacted topic of Debezium events can begin with a tombstone.
        let name = record.key_schema().and_then(|schema| schema.name.as_deref());
        if keys.debezium && target.is_none() && name.is_some_and(|name| name.ends_with(".Key")) {
            return Ok(false);
        }
        Err(Rejection::new(
            "the value is null, so there is no row to append; set iceberg.tables.upsert-mode-enabled=true to delete by \
             the record key, or drop such records with the Filter transform and the RecordIsTombstone predicate",
        ))
    }

    fn buffer(
        &mut self,
        target: &mut Target,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let (keys, record) = (&services.settings.keys, event.record);
        let mut effect = target.mapper.map(event, keys);
        let unknown = target.mapper.unknown_fields().map(|unknown| unknown.signature);
        let mismatch = effect.as_ref().err().map(|reason| xxh3_64(reason.to_string().as_bytes())).or(unknown);
        if let Some(mismatch) = mismatch.filter(|mismatch| self.mismatches.is_new(*mismatch)) {
            // Reload the table, because another writer may have changed its schema so that this record fits.
            target.reload(services, assignment)?;
            self.mismatches.signatures.push(mismatch);
            effect = target.mapper.map(event, keys);
        }
        if keys.evolve && event.has_row() {
            // A new record schema may require schema evolution even if this record fits, for example if its new field
            // is null.
            let is_new =
                |schema: &&Arc<connect::Schema>| !self.checked_schemas.iter().any(|known| Arc::ptr_eq(known, schema));
            let new_schema = record.value_schema().filter(is_new);
            if new_schema.is_some() || effect.is_err() || target.mapper.unknown_fields().is_some() {
                self.evolve(target, event, services, assignment)?;
                effect = target.mapper.map(event, keys);
            }
            if let Some(schema) = new_schema {
                self.checked_schemas.truncate(MAX_CHECKED_SCHEMAS - 1);
                self.checked_schemas.insert(0, Arc::clone(schema));
            }
        }
        let effect = effect?;
        // Each retry of a stopped table has to see whether the column was added.
        self.check_unwritten(&target.mapper, services).inspect_err(|_| self.mismatches.signatures.clear())?;
        self.number_change(target, event, assignment.get(slot), services)?;
        self.push(target, effect, event, slot, keys, assignment)
    }

    /// Gives the mapped row of a history its place after the table's other changes.
    pub(super) fn number_change(
        &mut self,
        target: &mut Target,
        event: &Event<'_>,
        owned: Option<&Owned>,
        services: &Services,
    ) -> Result<(), Failure> {
        let settings = &services.settings;
        let Some(owned) = owned else { return Ok(()) };

        let is_first = target.buffer.operations.is_empty();
        let skip = if is_first { skips::loss(target, owned, services)? } else { None };

        let Some(history) = &mut target.history else { return Ok(()) };
        if is_first {
            history.begin(&target.offsets, owned, event.record.offset(), skip)?;
        }

        if history.base > 0 && event.has_row() {
            target.mapper.shift(&settings.added.offset, history.base, &settings.keys);
        }
        if let Some(report) = history.note_change(event, &self.ident, settings) {
            self.notes.insert("history", report);
        }
        Ok(())
    }

    /// Stops the table at a field without a column, or reports that the field is left out.
    pub(super) fn check_unwritten(&mut self, mapper: &Mapper, services: &Services) -> Result<(), Failure> {
        let Some(unknown) = mapper.unknown_fields() else { return Ok(()) };
        if services.settings.needs_all_columns {
            // The record is retried, so the table resumes once it has the column.
            return Err(Failure::Task(ConnectorError::retriable(format!(
                "it has no column for field `{}`; add the column, or set iceberg.tables.evolve-schema-enabled to true \
                 to have it added, or to false to leave the field out",
                unknown.names.join("`, `")
            ))));
        }

        // Each field has its own report, so that a dismissal does not hide a field that appears later.
        for field in &unknown.names {
            if self.unwritten.len() >= UnknownFields::MAX_NAMES || self.unwritten.contains_key(field) {
                continue;
            }

            let text = format!(
                "table {} has no column for field `{field}`, whose values are not written; add the column, or set \
                 iceberg.tables.evolve-schema-enabled=true",
                self.ident
            );
            let report = Diagnostic::degraded(text).with_kind(FIELD_NOT_WRITTEN).observed(field);
            self.unwritten.insert(field.clone(), report);
        }
        Ok(())
    }

    /// Buffers the operations of an event that the target's mapper has just mapped to `effect`.
    pub(super) fn push(
        &mut self,
        target: &mut Target,
        effect: Effect,
        event: &Event<'_>,
        slot: Slot,
        keys: &Keys,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let record = event.record;
        self.examine(target, event, keys);
        let (row, schema) = (target.mapper.row(), target.mapper.schema());

        // The mapper guarantees that a complete row fits, and the tests confirm it.
        let is_incomplete = matches!(&effect, Effect::Upsert { unavailable, .. } if !unavailable.is_empty());
        if cfg!(test) && event.has_row() && !is_incomplete {
            assert!(check_row(&schema.fields, &row.values()).is_ok(), "a converted row does not fit its table");
        }

        // A value that has no partition must fail its own record, and not the commit.
        if let Some(partitioner) = target.partitioner.as_ref().filter(|_| event.has_row()) {
            partitioner.check(|column| row.value(column)).map_err(Rejection::new)?;
        }

        let operation = |kind, key, move_id| Operation::new(kind, key, move_id, slot, record.offset());
        match effect {
            Effect::Append => target.buffer.push_row(operation(Kind::Append, Key::default(), None), row, schema),
            Effect::Upsert { key, replaces, unavailable, move_id } => {
                if let Some(replaced) = replaces {
                    target.buffer.push(operation(Kind::Delete, replaced, move_id));
                }
                let mut upsert = operation(Kind::Upsert, key, move_id);
                if !unavailable.is_empty() {
                    target.has_omitted_values = true;
                    let (buffered_at, record) = (Instant::now(), detached(&record.unpack()));
                    upsert.incomplete = Some(Box::new(Incomplete { columns: unavailable, buffered_at, record }));
                }
                target.buffer.push_row(upsert, row, schema);
            }
            Effect::Delete { key, move_id } => target.buffer.push(operation(Kind::Delete, key, move_id)),
            Effect::DeleteOne(key) => {
                target.buffer.push(operation(Kind::DeleteOne, key, None));
                if event.has_row() {
                    target.buffer.push_row(operation(Kind::Append, Key::default(), None), row, schema);
                }
            }
            Effect::Truncate if !keys.unordered_truncate && has_other_sources(target, slot, assignment) => {
                return Err(Failure::Record(Rejection::new(
                    "a truncate event has no order relative to the records of the table's other topic partitions, so it \
                     could delete later rows; use one partition, set the source's skipped.operations=t, or set \
                     iceberg.tables.unordered-truncate-enabled=true",
                )));
            }
            Effect::Truncate => target.buffer.push(operation(Kind::Truncate, Key::default(), None)),
        }
        target.offsets.has_changes |= self.has_changes;
        if let Some(cursor) = target.cursors.get_mut(&slot) {
            cursor.next = record.offset() + 1;
        }
        Ok(())
    }

    /// Notes what will go wrong later with this table and records like this one.
    fn examine(&mut self, target: &Target, event: &Event<'_>, keys: &Keys) {
        let (ident, schema, declared) = (&self.ident, target.mapper.schema(), event.record.value_schema());
        let note = |text: String| Diagnostic::note(format!("table {ident}: {text}"));
        if let Some(name) = target.mapper.untracked_id(event, keys) {
            self.notes.entry("untracked id").or_insert_with(|| {
                note(format!(
                    "id column `{name}` is not in the record key and updates have no old row, so a change of it leaves \
                     the old row in the table, and deletes are rejected; use the primary key as the id columns, or set \
                     the source table's REPLICA IDENTITY to FULL"
                ))
            });
        }
        let is_known = self.examined.as_ref().is_some_and(|(record, table)| {
            record.as_ref().map(Arc::as_ptr) == declared.map(Arc::as_ptr) && Arc::ptr_eq(table, schema)
        });
        if is_known || !event.has_row() {
            return;
        }
        self.examined = Some((declared.cloned(), Arc::clone(schema)));
        let decimal = hazards::variable_decimal(&schema.fields, event.row, keys);
        for (subject, hazard) in [("time", hazards::time_column(&schema.fields)), ("decimal", decimal)] {
            self.notes.remove(subject);
            self.notes.extend(hazard.map(|text| (subject, note(text))));
        }
    }

    /// Commits the buffer of a history ahead of its schedule.
    pub(super) fn flush(
        &mut self,
        target: &mut Target,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let buffered = target.buffer.operations.len();
        if buffered > 0 {
            target.commit(services, assignment)?;
            self.committed_records += buffered as u64;
        }
        Ok(())
    }

    /// Commits the buffer, and then does `work` on the table, if that exists.
    pub(super) fn after_flush(
        &mut self,
        services: &Services,
        assignment: &Assignment,
        work: impl FnOnce(&mut Target) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let Some(mut target) = self.target.take() else { return Ok(()) };

        let outcome = self.flush(&mut target, services, assignment).and_then(|()| work(&mut target));
        self.target = Some(target);
        outcome
    }

    /// Commits the buffer. Returns whether this call created a snapshot.
    pub(crate) fn commit(&mut self, services: &Services, assignment: &Assignment) -> Result<bool, Failure> {
        let before = self.buffered_operations();
        let Some(target) = self.target.as_mut().filter(|_| before > 0) else { return Ok(false) };
        let sources = target.offsets.ends().count();
        let result = target.commit(services, assignment);
        let limit = services.settings.wait_limit();
        self.notes.remove("waiting");
        if result.is_ok() && target.buffer.operations.iter().any(|operation| operation.has_waited(limit)) {
            let text = format!(
                "table {}: records wait for the delete event of a key change, which has their unchanged values; check \
                 the other tasks, or set the source table's REPLICA IDENTITY to FULL",
                self.ident
            );
            self.notes.insert("waiting", Diagnostic::degraded(text));
        }
        let verify = || Remedy::levada("check the result with", "verify", &[services.context.connector()], &[]);
        let incomplete = target.incomplete_column.take();
        if let Some(column) = incomplete.as_ref().filter(|_| target.mirror.is_some()) {
            let text = format!(
                "table {}: an update omitted unchanged large values of `{column}` that the table did not have yet. A \
                 resynchronization brings them",
                self.ident
            );
            self.notes.insert("incomplete", Diagnostic::note(text).with_remedy(verify()));
        } else if let Some(column) = incomplete {
            let text = format!(
                "table {} has null instead of unchanged large values of `{column}`, which the previous versions of the \
                 rows lack, as after a column was renamed; take a snapshot of the source table",
                self.ident
            );
            self.notes.insert("incomplete", gap(Diagnostic::degraded(text).with_remedy(verify())));
        }
        let has_new_source = target.offsets.ends().count() > sources.max(1);
        if has_new_source && target.offsets.was_truncated && !services.settings.keys.unordered_truncate {
            let text = format!(
                "table {} was truncated before a further topic partition first wrote to it, so it may have rows of that partition \
                 which the source had truncated",
                self.ident
            );
            self.notes.insert("truncated", gap(Diagnostic::degraded(text).with_remedy(verify())));
        }
        if std::mem::take(&mut target.was_replaced) {
            let text =
                format!("table {} was replaced, and the connector has continued after its last commit", self.ident);
            self.notes.insert("replaced", gap(Diagnostic::note(text).with_remedy(rewind(services))));
        }
        self.committed_records += (before - self.buffered_operations()) as u64;
        result
    }

    /// Queues an erasure of the deleted rows, if one is due.
    pub(crate) fn erase_within(&self, limit: Duration, maintainer: &mut Maintainer) {
        if let Some(target) = &self.target
            && !crate::verify::is_being_read(&self.ident.to_string())
        {
            maintainer.erase_within(target, limit);
        }
    }

    /// Queues a step of maintenance if one is due, which can be so in an idle table too.
    pub(crate) fn maintain(&mut self, maintainer: &mut Maintainer, assignment: &Assignment) {
        let Some(target) = &mut self.target else { return };
        if let Some(at_ms) = maintainer.take_next_step_ms(&target.ident) {
            target.pacing.want(at_ms);
        }

        let now_ms = super::now_ms();
        if !target.pacing.is_due(now_ms) || crate::verify::is_being_read(&self.ident.to_string()) {
            return;
        }

        target.pacing.note_step(now_ms);
        // A history outlives its partition, and then belongs to another task.
        if !assignment.of_topic(target.only_topic()).is_empty() {
            maintainer.request(target);
        }
    }
}

/// Whether the table has records from another partition, or this partition's topic has other partitions.
fn has_other_sources(target: &Target, slot: Slot, assignment: &Assignment) -> bool {
    let Some(own) = assignment.get(slot).map(|owned| &owned.partition) else { return false };
    own.partition > 0
        || target.offsets.has_other_than(own)
        || target.buffer.operations.iter().any(|operation| operation.slot != slot)
        || assignment.of_topic(Some(&own.topic)).len() > 1
}

/// Marks a report as a new gap, which the worker remembers (invariant 17).
pub(super) fn gap(report: Diagnostic) -> Diagnostic {
    report.with_kind(DiagnosticKind::GAP).with_occurrence(super::now_ms().to_string())
}

pub(super) fn rewind(services: &Services) -> Remedy {
    Remedy::levada("to write all records again, run", "offsets reset", &[services.context.connector()], &["--stop"])
}
