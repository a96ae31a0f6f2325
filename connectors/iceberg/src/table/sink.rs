//! What a table has in every mode: it is loaded when needed, buffers the operations of its events, and has reports.

use super::{
    Maintainer, Services,
    buffer::{Incomplete, Kind, Operation, detached},
    target::{Link, Target},
};
use crate::{
    assignment::{Assignment, Slot},
    config::{Keys, TableSettings},
    directory::Located,
    error::{Failure, Rejection},
    event::Event,
    kinds::FIELD_NOT_WRITTEN,
    row::{Effect, Key, Mapper, UnknownFields, hazards},
};
use levada_connector_api::{self as connect, ConnectorError, Diagnostic, DiagnosticKind, Remedy, block::RecordRef};
use levada_iceberg::{
    Schema, TableMetadata,
    catalog::{CatalogError, LoadedTable, TableIdent},
    check_row,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

/// How long a table counts as missing without asking the catalog again.
const MISSING_FOR: Duration = Duration::from_secs(1);
/// The records that a failing table keeps when its memory is needed.
const KEPT_RECORDS: usize = 4;

/// One table of a task, which need not exist yet.
pub(crate) struct TableSink<L> {
    pub ident: TableIdent,
    /// The name that its topic or its route gives it. A mirror has none.
    pub home: TableIdent,
    /// The names that it has left, until its maintenance has forgotten them.
    former_names: BTreeSet<TableIdent>,
    pub settings: TableSettings,
    /// Boxed, because it is moved out and back for each record.
    pub target: Option<Box<Target<L>>>,
    /// Whether the table must be loaded before the next record.
    is_stale: bool,
    missing_since: Option<Instant>,
    /// The schemas of the last record and of the table when they were examined for hazards.
    examined: Option<(Option<Arc<connect::Schema>>, Arc<Schema>)>,
    /// The problems to report for this table, by subject.
    pub notes: BTreeMap<&'static str, Diagnostic>,
    /// The reports of the fields that have no column, by name.
    unwritten: BTreeMap<String, Diagnostic>,
    /// Records that this task has committed, or found committed by another.
    pub committed_records: u64,
}

impl<L: Link> TableSink<L> {
    pub(super) fn new(ident: TableIdent, services: &Services) -> Self {
        Self {
            settings: services.settings.table(&ident.to_string()).clone(),
            home: ident.clone(),
            ident,
            former_names: BTreeSet::new(),
            target: None,
            is_stale: true,
            missing_since: None,
            examined: None,
            notes: BTreeMap::new(),
            unwritten: BTreeMap::new(),
            committed_records: 0,
        }
    }

    /// Whether the last load has found no table.
    pub(super) fn is_missing(&self) -> bool {
        self.target.is_none() && self.missing_since.is_some()
    }

    /// Whether the table's new rows are out of its readers' sight.
    pub(super) fn is_staging(&self) -> bool {
        self.target.as_deref().is_some_and(Target::is_staging)
    }

    pub(super) fn exists(&self) -> bool {
        self.target.is_some()
    }

    /// The table as it was last loaded, unless its metadata has been released.
    pub(super) fn loaded(&self) -> Option<&levada_iceberg::Table> {
        self.target.as_ref()?.table.as_ref()
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.target.as_ref().map_or(0, |target| target.buffer.memory_bytes())
    }

    /// The number of buffered records that a commit may include.
    pub(super) fn eligible_records(&self) -> usize {
        self.target.as_ref().map_or(0, |target| target.eligible().len())
    }

    pub(super) fn buffered_records(&self) -> usize {
        self.target.as_ref().map_or(0, |target| target.buffer.operations.len())
    }

    pub(super) fn operations(&self) -> &[Operation] {
        self.target.as_ref().map_or(&[], |target| &target.buffer.operations)
    }

    /// The table's reports, with those that its `writer` has.
    pub(super) fn notes<'a>(&'a self, writer: impl IntoIterator<Item = &'a Diagnostic>) -> Vec<Diagnostic> {
        let is_named = |it: &Diagnostic| it.table.is_some() || (L::IS_KNOWN_BY_TOPIC && it.topic.is_some());
        let named = |it: Diagnostic| if is_named(&it) { it } else { it.with_table(self.ident.to_string()) };

        let incompatibilities = self.target.iter().flat_map(|target| &target.incompatibilities);
        let own = self.notes.values().chain(self.unwritten.values());
        own.chain(writer).chain(incompatibilities).cloned().map(named).collect()
    }

    /// The table's next offset in an owned partition, as of the last load.
    pub(super) fn committed_offset(&self, slot: Slot) -> Option<i64> {
        self.target.as_ref()?.cursors.get(&slot)?.committed
    }

    /// Like [`Self::committed_offset`], with the table's fingerprint.
    pub(super) fn table_offset(&self, slot: Slot) -> Option<(u32, i64)> {
        Some((self.target.as_ref()?.fingerprint, self.committed_offset(slot)?))
    }

    /// Marks the table for a reload, because partitions were added and their offsets are not known yet.
    pub(super) fn mark_stale(&mut self) {
        (self.is_stale, self.missing_since) = (true, None);
    }

    /// Forgets a partition, with its buffered records.
    pub(super) fn forget(&mut self, slot: Slot) {
        if let Some(target) = &mut self.target {
            self.notes.remove("waiting");
            target.cursors.remove(&slot);
            // Nothing more may be written for a partition that has another owner.
            target.pending = None;
            target.link.forget_keys();
            target.buffer.retain(|operation| operation.slot != slot);
        }
    }

    /// Drops all but the first few buffered records, whose commit will show when the table works again. Returns the
    /// first dropped offset of each partition.
    pub(super) fn shed(&mut self) -> BTreeMap<Slot, i64> {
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
        target.link.forget_keys();
        target.buffer.seal();
        target.buffer.keep(0..kept);
        dropped
    }

    /// Forgets the loaded table, as a restart would.
    pub(super) fn unload(&mut self, services: &Services) {
        *self = Self { committed_records: self.committed_records, ..Self::new(self.home.clone(), services) };
    }

    /// Takes the name that the table has got.
    pub(super) fn rename(&mut self, ident: TableIdent) {
        self.former_names.insert(std::mem::replace(&mut self.ident, ident));
    }

    /// The name that a verification and the consumer group's offsets know the table by.
    fn known_name(&self) -> &TableIdent {
        if L::HAS_HOME { &self.home } else { &self.ident }
    }

    /// Frees the metadata and cached manifests. The key index stays.
    pub(super) fn release_metadata(&mut self) {
        if let Some(target) = &mut self.target {
            target.table = None;
        }
    }

    /// Loads a known table again, unless it is up to date.
    pub(super) fn refresh(&mut self, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        if let Some(target) = self.target.as_mut().filter(|_| self.is_stale) {
            target.reload(services, assignment)?;
            self.is_stale = false;
        }
        Ok(())
    }

    /// Loads the table if it exists and is not up to date. `find` gets its home, and `link` the metadata and the branch of its
    /// first load.
    pub(super) fn load(
        &mut self,
        services: &Services,
        assignment: &Assignment,
        find: impl FnOnce(&TableIdent) -> Result<Located, CatalogError>,
        link: impl FnOnce(&TableMetadata, &str) -> L,
    ) -> Result<(), Failure> {
        if self.exists() {
            return self.refresh(services, assignment);
        }
        if self.missing_since.is_some_and(|since| since.elapsed() < MISSING_FOR) {
            return Ok(());
        }

        let Located { ident, table } = find(&self.home)?;
        self.ident = ident;
        let Some(loaded) = table else {
            self.missing_since = Some(Instant::now());
            return Ok(());
        };

        let link = link(&loaded.metadata, &self.settings.branch);
        self.adopt(loaded, link, services, assignment)
    }

    pub(super) fn adopt(
        &mut self,
        loaded: LoadedTable,
        link: L,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let target = Target::new([&self.ident, self.known_name()], &self.settings, &loaded, link, services)?;

        self.is_stale = true;
        self.target.insert(Box::new(target)).refresh(loaded, services, assignment)?;
        self.is_stale = false;
        Ok(())
    }

    /// Whether the next event has to wait for the catalog.
    pub(super) fn is_closed(&self) -> bool {
        self.is_stale || self.target.is_none()
    }

    /// Does `work` on the table, if that exists.
    #[inline]
    pub(super) fn with_target(
        &mut self,
        work: impl FnOnce(&mut Self, &mut Target<L>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let Some(mut target) = self.target.take() else { return Ok(()) };

        let outcome = work(self, &mut target);
        self.target = Some(target);
        outcome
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
    /// table is append-only. `has_changes` says that this task has routed a Debezium event here.
    pub(super) fn deletes_by_tombstone(
        &self,
        record: RecordRef<'_>,
        has_changes: bool,
        keys: &Keys,
    ) -> Result<bool, Rejection> {
        let target = self.target.as_ref();
        let has_changes = has_changes || target.is_some_and(|target| target.offsets.has_changes);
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
        target: &mut Target<L>,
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
        if let Some(cursor) = target.cursors.get_mut(&slot) {
            cursor.next = record.offset() + 1;
        }
        Ok(())
    }

    /// Notes what will go wrong later with this table and records like this one.
    fn examine(&mut self, target: &Target<L>, event: &Event<'_>, keys: &Keys) {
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

    /// Commits the buffer ahead of its schedule.
    pub(super) fn flush(
        &mut self,
        target: &mut Target<L>,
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
        work: impl FnOnce(&mut Target<L>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.with_target(|table, target| table.flush(target, services, assignment).and_then(|()| work(target)))
    }

    /// Commits the buffer. Returns whether this call created a snapshot.
    pub(super) fn commit(&mut self, services: &Services, assignment: &Assignment) -> Result<bool, Failure> {
        let before = self.buffered_records();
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
        if let Some(column) = incomplete.as_ref().filter(|_| L::AWAITS_ROWS) {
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
        self.committed_records += (before - self.buffered_records()) as u64;
        result
    }

    /// Queues an erasure of the deleted rows, if one is due.
    pub(super) fn erase_within(&self, limit: Duration, maintainer: &mut Maintainer) {
        if let Some(target) = &self.target
            && !crate::verify::is_being_read(&self.known_name().to_string())
        {
            maintainer.erase_within(target, limit);
        }
    }

    /// Queues a step of maintenance if one is due, which can be so in an idle table too.
    pub(super) fn maintain(&mut self, maintainer: &mut Maintainer, assignment: &Assignment) {
        if !self.former_names.is_empty() {
            maintainer.forget(&std::mem::take(&mut self.former_names));
        }

        let Some(target) = &mut self.target else { return };
        if let Some(at_ms) = maintainer.take_next_step_ms(&target.ident) {
            target.pacing.want(at_ms);
        }

        let now_ms = super::now_ms();
        if !target.pacing.is_due(now_ms) || crate::verify::is_being_read(&self.known_name().to_string()) {
            return;
        }

        let Some(target) = &mut self.target else { return };
        target.pacing.note_step(now_ms);
        // A history outlives its partition, and then belongs to another task.
        if !assignment.of_topic(target.link.topic()).is_empty() {
            maintainer.request(target);
        }
    }
}

/// Whether the table has records from another partition, or this partition's topic has other partitions.
fn has_other_sources<L>(target: &Target<L>, slot: Slot, assignment: &Assignment) -> bool {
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
