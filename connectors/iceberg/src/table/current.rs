//! Takes the changes of a current table, and lets it follow the columns and the key of its source table.
//!
//! The buffer is committed before either changes. So all its operations have one identity, and no replay brings an
//! earlier schema back.

use super::{
    Services, TableSink,
    alteration::{Alteration, alter},
    buffer::Kind,
    history::Loss,
    refill,
    target::{Target, loaded},
    transition,
};
use crate::{
    assignment::{Assignment, Slot},
    config::Mode,
    current::{
        self, LoadedKeys, Shape,
        former_columns::{self, FormerColumns},
    },
    error::{Failure, RECREATE, Rejection},
    event::{Action, Event},
    index::KeyIndex,
    kinds::PARTITION_COLUMN_KEPT,
    row::{
        Effect, Identity,
        following::{self, Rules},
        replacement::replaced_column,
    },
};
use levada_connector_api::Diagnostic;
use levada_iceberg::{Field, Schema};
use levada_table_format::records::TableAnnouncement;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

const MAX_SHAPES: usize = 16;
const DROP_RETRY: Duration = Duration::from_secs(30);
/// The subject of the note that a column could not be dropped.
const UNDROPPED: &str = "undropped";
/// The subject of the note that a former column stays because of a partition spec.
const KEPT: &str = "kept";

/// How the records of a current table map to it.
#[derive(Default)]
pub(super) struct Binding {
    /// The shapes that need no change of `schema` or of the id columns. The last record has the first one.
    shapes: Vec<Shape>,
    schema: Option<Arc<Schema>>,
    /// The id columns of the buffer and of the key index.
    indexed: Vec<Field>,
    operation_field: usize,
    pub former: FormerColumns,
    drop_failed_at: Option<Instant>,
}

impl Binding {
    #[inline]
    fn selects(&mut self, event: &Event<'_>, schema: &Arc<Schema>) -> bool {
        let found = self.shapes.iter().position(|shape| shape.fits(event));
        if let Some(index @ 1..) = found {
            self.shapes.swap(0, index);
        }
        found.is_some() && self.has_schema(schema)
    }

    fn has_schema(&self, schema: &Arc<Schema>) -> bool {
        self.schema.as_ref().is_some_and(|own| Arc::ptr_eq(own, schema))
    }
}

impl TableSink {
    /// Loads what the first change needs, unless that has been taken.
    pub(super) fn prepare_binding(&mut self, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        let is_needed = self.awaits_binding(services);
        let Some(target) = self.target.as_mut().filter(|_| is_needed) else { return Ok(()) };

        target.reload(services, assignment)?;
        is_empty(target).map(drop)
    }

    /// Whether the next change has to load the released metadata.
    pub(super) fn awaits_binding(&self, services: &Services) -> bool {
        let is_released = self.target.as_ref().is_some_and(|target| target.table.is_none());
        is_released && services.settings.keys.mode() == Mode::Current && self.binding.schema.is_none()
    }

    /// Buffers the operations of a change row.
    pub(super) fn buffer_change(
        &mut self,
        target: &mut Target,
        plain: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let settings = &services.settings;
        let event =
            &Event { action: current::action(plain.row, settings, &mut self.binding.operation_field)?, ..*plain };

        if event.action == Action::Truncate {
            return self.truncate(target, event, slot, services, assignment);
        }

        // A value may need another column, even if earlier records of its shape did not.
        let is_bound = self.binding.selects(event, target.mapper.schema());
        let mut effect = match is_bound.then(|| target.mapper.map_change(event, settings)) {
            Some(Ok(effect)) => effect,
            _ => {
                self.bind(target, event, services, assignment)?;
                target.mapper.map_change(event, settings)?
            }
        };

        self.check_unwritten(&target.mapper, services)?;
        self.number_change(target, event, assignment.get(slot), services)?;

        if let Some(history) = &mut target.history {
            history.buffers_overwrite |= event.action != Action::Insert;
        }

        if let (Effect::Upsert { key, .. }, Some(known)) = (&effect, &mut target.loaded_keys)
            && known.insert(*key, target.mapper.integer_id())
        {
            effect = Effect::Append;
        }
        self.push(target, effect, event, slot, &settings.keys, assignment)
    }

    fn truncate(
        &mut self,
        target: &mut Target,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        check_truncation(target, event, services, assignment)?;
        self.number_change(target, event, assignment.get(slot), services)?;
        self.push(target, Effect::Truncate, event, slot, &services.settings.keys, assignment)?;

        self.binding.shapes.clear();
        target.unreported_loss = None;
        target.index = KeyIndex::new(Arc::clone(&services.pages));

        // No row may follow that shows the columns.
        self.follow(target, event, None, services, assignment)
    }

    /// Gives the table the columns and the identity that an event needs.
    fn bind(
        &mut self,
        target: &mut Target,
        event: &Event<'_>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let shape = Shape::of(event, &services.settings)?;

        // An idle table's last load may be so old that maintenance has expired its snapshot.
        if target.table.is_none() || is_empty(target).is_err() {
            target.reload(services, assignment)?;
        }
        self.follow(target, event, Some(&shape), services, assignment)?;

        let id_fields = id_fields(target, &shape, services)?;
        if id_fields != self.binding.indexed || shape.has_key == target.mapper.is_keyless() {
            // After a restart, a truncation should not be committed without the rows that follow it.
            if target.buffer.operations.iter().any(|operation| operation.kind != Kind::Truncate) {
                self.flush(target, services, assignment)?;
            }
            target.index = KeyIndex::new(Arc::clone(&services.pages));
            target.loaded_keys = None;
        }

        let ids = id_fields.iter().map(|field| field.id).collect();
        target.mapper.identify_by(if shape.has_key { Identity::Key(ids) } else { Identity::Row(ids) });
        if shape.has_key && is_empty(target)? {
            target.loaded_keys = Some(LoadedKeys::default());
        }

        let binding = &mut self.binding;
        let is_current = binding.has_schema(target.mapper.schema());
        binding
            .shapes
            .retain(|other| is_current && other.has_key == shape.has_key && other.id_fields == shape.id_fields);
        binding.shapes.truncate(MAX_SHAPES - 1);
        binding.shapes.insert(0, shape);
        binding.schema = Some(Arc::clone(target.mapper.schema()));
        binding.indexed = id_fields;
        Ok(())
    }

    /// Changes the schema if an event needs that. A truncation has no `shape`.
    fn follow(
        &mut self,
        target: &mut Target,
        event: &Event<'_>,
        shape: Option<&Shape>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let keys = &services.settings.keys;
        let old_row = shape.and_then(|shape| shape.old_row(&services.settings));
        let needed = |target: &Target, last_field_id| -> Result<_, Failure> {
            let rules =
                Rules { keys, old_row, is_empty: is_empty(target)?, kept: &target.partition_columns, last_field_id };
            Ok(following::follow(target.mapper.schema(), event.row, rules)?)
        };
        if !keys.evolve {
            return Ok(());
        }
        let Some(planned) = needed(target, target.mapper.schema().highest_field_id())? else { return Ok(()) };
        let replaces_column = replaced_column(target.mapper.schema(), &planned).is_some();

        self.flush(target, services, assignment)?;
        target.altered_end_offset = Some(event.record.offset() + 1);

        // The id columns may be among those that an empty table loses.
        self.binding.schema = None;
        target.mapper.forget_id_columns();

        // The alteration, and a column that it leaves without values in the existing rows.
        let plan = |target: &Target| -> Result<_, Failure> {
            let table = loaded(target.table.as_ref())?;
            let Some(schema) = needed(target, table.metadata().last_column_id)? else { return Ok(None) };
            let live = table.live_files(&target.branch)?;
            let stored = target.mapper.schema();

            let mut alteration = Alteration::new(schema);
            if let Some(shape) = shape.filter(|_| !live.has_equality_deletes()) {
                alteration.convert_decimals(stored, &shape.id_fields, &target.partition_columns);
            }

            let emptied = alteration.emptied_column(stored).filter(|_| !live.data.is_empty());
            Ok(Some((alteration, emptied)))
        };

        if replaces_column {
            target.reload(services, assignment)?;
            if let Some((_, Some(_))) = plan(target)? {
                refill::anticipate(target, event.record.offset(), services, assignment)?;
            }
        }

        alter(target, services, assignment, |target| {
            let Some((mut alteration, emptied)) = plan(target)? else { return Ok(None) };

            // The refill's truncation drops the replaced column. An archive gets none, and so keeps its values.
            match emptied {
                Some(column) => target.unreported_loss = Some(Loss::ReplacedColumn(column)),
                None => alteration.is_complete = true,
            }
            Ok(Some(alteration))
        })
    }

    /// Reports a loss that no truncation has followed. In a backlog, the source's own repair usually comes first.
    pub(crate) fn report_loss(&mut self) {
        if let Some(target) = &mut self.target
            && let Some((loss, history)) = target.unreported_loss.take().zip(target.history.as_ref())
        {
            self.notes.insert("loss", loss.gap(&history.topic, &self.ident));
        }
    }

    /// Keeps the keys of a running read if they fit into `budget_bytes`, which they reduce.
    pub(crate) fn limit_loaded_keys(&mut self, budget_bytes: &mut usize, now: Instant) {
        if let Some(target) = &mut self.target {
            target.loaded_keys.take_if(|known| !known.is_useful(now) || known.memory_bytes() > *budget_bytes);
            *budget_bytes -= target.loaded_keys.as_ref().map_or(0, LoadedKeys::memory_bytes);
        }
    }

    /// Drops the former columns of the announcement at `offset`, and stores those that have to wait.
    pub(super) fn take_former_columns(
        &mut self,
        announcement: &TableAnnouncement,
        offset: i64,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        // Otherwise the columns may be those of another topic, or of a later time in this one.
        let has_records = |target: &&Target| target.has_offset() || !target.buffer.operations.is_empty();
        let Some(target) = self.target.as_deref().filter(has_records) else { return Ok(()) };

        let schema = Arc::clone(target.mapper.schema());
        let announced = FormerColumns::of(announcement, &schema, &services.settings);
        let stored = std::mem::replace(&mut self.binding.former, announced);

        self.binding.drop_failed_at = None;
        self.drop_former_columns(services, assignment);

        let Some(target) = self.target.as_deref_mut() else { return Ok(()) };
        if !Arc::ptr_eq(target.mapper.schema(), &schema) {
            target.altered_end_offset = Some(offset + 1);
        }

        let left = self.binding.former.clone().within(target.mapper.schema());
        if left == stored.clone().within(target.mapper.schema()) {
            return Ok(());
        }

        let outcome = self.after_flush(services, assignment, |target| {
            transition::set_property(target, former_columns::PROPERTY, left.value().as_deref(), services, assignment)
        });

        // The announcement is offered again.
        outcome.inspect_err(|_| self.binding.former = stored)
    }

    /// Drops the columns that the source table has lost. A failure loses no data, so it is only reported.
    pub(crate) fn drop_former_columns(&mut self, services: &Services, assignment: &Assignment) {
        let keys = &services.settings.keys;
        if !keys.evolve || !keys.drops_columns {
            return;
        }

        let now = Instant::now();
        if self.binding.drop_failed_at.is_some_and(|at| now < at + DROP_RETRY) {
            return;
        }

        self.notes.remove(UNDROPPED);
        let must_erase = keys.erase_within_ms.is_some();
        let mut due = self.due_columns();
        self.keep_partition_columns(&mut due, must_erase);
        if due.is_empty() {
            return;
        }

        let outcome = self.after_flush(services, assignment, |target| {
            alter(target, services, assignment, |target| {
                let mut schema = Schema::clone(target.mapper.schema());
                let dropped = schema.fields.extract_if(.., |field| due.contains(&field.id)).count();
                Ok((dropped > 0).then(|| Alteration::new(schema)))
            })
        });

        if let Err(failure) = outcome {
            self.notes.insert(UNDROPPED, undropped(&failure.of_table(&self.ident).message, must_erase));
            self.binding.drop_failed_at = Some(now);
        }
    }

    /// Takes the columns that a partition spec needs out of `due`, and reports them while they are former ones.
    fn keep_partition_columns(&mut self, due: &mut Vec<i32>, must_erase: bool) {
        let Some(target) = &self.target else { return };
        let columns = target.partition_columns.iter().filter_map(|id| target.mapper.schema().field(*id));
        let kept: Vec<_> = columns.filter(|column| self.binding.former.ids.contains(&column.id)).collect();

        if let Some(column) = kept.iter().find(|column| due.contains(&column.id)) {
            self.notes.insert(KEPT, kept_column(&self.ident.to_string(), &column.name, must_erase));
        } else if kept.is_empty() {
            self.notes.remove(KEPT);
        }
        due.retain(|id| !target.partition_columns.contains(id));
    }

    /// The ids of the former columns that can be dropped now.
    fn due_columns(&self) -> Vec<i32> {
        let Binding { former, shapes, indexed, .. } = &self.binding;
        let Some(target) = &self.target else { return Vec::new() };

        let is_due = |field: &&Field| {
            let is_absent = shapes.first().is_some_and(|last| last.row.field(&field.name).is_none());

            // A truncation follows the loss of an id column.
            (is_absent || !former.needs_record) && indexed.iter().all(|id| id.id != field.id)
        };

        let listed = former.ids.iter().filter_map(|id| target.mapper.schema().field(*id));
        listed.filter(is_due).map(|field| field.id).collect()
    }
}

/// Fails if the table could not take the columns of a truncation. Afterwards it would stop without its rows.
fn check_truncation(
    target: &mut Target,
    event: &Event<'_>,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    let keys = &services.settings.keys;
    if !keys.evolve {
        return Ok(());
    }

    // Another engine may have partitioned the table since its last load.
    let metadata = target.reload(services, assignment)?;
    let last_field_id = metadata.last_column_id;
    let rules = Rules { keys, old_row: None, is_empty: true, kept: &target.partition_columns, last_field_id };

    // A rejection is reported later, so that `errors.tolerance` does not skip the truncation.
    let Ok(Some(schema)) = following::follow(target.mapper.schema(), event.row, rules) else { return Ok(()) };
    metadata.check_schema(&schema).map_err(|error| Failure::unfollowed(&error))
}

fn kept_column(table: &str, column: &str, must_erase: bool) -> Diagnostic {
    let cause = format!("table {table} keeps the former column `{column}`, because it is or was partitioned by it");
    let report = if must_erase {
        Diagnostic::degraded(format!(
            "{cause}, so its values stay despite iceberg.maintenance.erase-within-ms. To erase them, {RECREATE}"
        ))
    } else {
        Diagnostic::note(format!("{cause}. New rows have null in it. To get rid of it, {RECREATE}"))
    };
    report.with_kind(PARTITION_COLUMN_KEPT)
}

/// The report of a failed drop. An erasure removes only the columns that have left the schema.
fn undropped(error: &str, must_erase: bool) -> Diagnostic {
    if !must_erase {
        return Diagnostic::note(format!("a former column could not be dropped, which is tried again: {error}"));
    }

    Diagnostic::degraded(format!(
        "a former column could not be dropped, so its values stay despite iceberg.maintenance.erase-within-ms. The \
         sink drops and erases it once this error ends: {error}"
    ))
}

/// The columns that identify the rows of a shape.
fn id_fields(target: &Target, shape: &Shape, services: &Services) -> Result<Vec<Field>, Rejection> {
    let mut fields = Vec::new();
    for name in &shape.id_fields {
        match target.mapper.column_of(name, &services.settings.keys) {
            Some(column) => fields.push(target.mapper.schema().fields[column].clone()),
            None if shape.has_key => {
                return Err(Rejection::new(format!(
                    "the table lacks key column `{name}`; set iceberg.tables.evolve-schema-enabled=true"
                )));
            }
            None => {}
        }
    }
    Ok(fields)
}

/// Whether the table certainly has no row after the buffered operations.
fn is_empty(target: &Target) -> Result<bool, Failure> {
    if let Some(last) = target.buffer.operations.last() {
        return Ok(last.kind == Kind::Truncate);
    }
    Ok(loaded(target.table.as_ref())?.live_files(&target.branch)?.data.is_empty())
}

#[cfg(test)]
mod tests {
    use super::undropped;
    use levada_connector_api::Severity;

    #[test]
    fn a_rejected_drop_degrades_only_a_sink_that_must_erase() {
        assert_eq!(undropped("denied", true).severity, Severity::Degraded);
        assert_eq!(undropped("denied", false).severity, Severity::Note);
    }
}
