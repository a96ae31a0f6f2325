//! Takes the changes of a current table, and lets it follow the columns and the key of its source table.
//!
//! The buffer is committed before either changes. So all its operations have one identity, and no replay brings an
//! earlier schema back.

use super::{former_columns, state::Current};
use crate::{
    assignment::{Assignment, Slot},
    config::{Settings, TableSettings},
    current::{self, LoadedKeys, Shape, former_columns::FormerColumns},
    error::{Failure, Rejection},
    event::{Action, Event},
    index::KeyIndex,
    row::{
        Effect, Identity,
        following::{self, Rules},
        replacement::replaced_column,
        schema,
    },
    table::{
        Services,
        buffer::Kind,
        change_log::{
            self, LogMode, LogSink, LogTarget, Loss,
            alteration::{Alteration, alter},
            refill,
        },
        policy::Defaults,
        target::loaded,
    },
};
use levada_iceberg::{Field, PartitionSpec, Schema, TableMetadata};
use levada_table_format::records::TableAnnouncement;
use std::{collections::BTreeMap, sync::Arc};

const MAX_SHAPES: usize = 16;

impl LogMode for Current {
    const MAINTENANCE: Defaults = Defaults::CURRENT;
    const REPLACES_ROWS: bool = true;

    fn new(metadata: &TableMetadata) -> Self {
        Self { former: FormerColumns::read(metadata), ..Self::default() }
    }

    fn define(
        event: &Event<'_>,
        table: &TableSettings,
        settings: &Settings,
    ) -> Result<(Schema, PartitionSpec), Failure> {
        let schema = following::create(event.row, Shape::of(event, settings)?.old_row(settings), &settings.keys)?;
        let spec = schema::partition_spec(&schema, &settings.keys, table)?;
        Ok((schema, spec))
    }

    fn mark(properties: &mut BTreeMap<String, String>) {
        current::mark(properties);
    }

    fn evolved(
        stored: &Schema,
        last_field_id: i32,
        model: &Event<'_>,
        settings: &Settings,
    ) -> Result<Option<Schema>, Rejection> {
        let old_row = Shape::of(model, settings)?.old_row(settings);
        let rules = Rules { keys: &settings.keys, old_row, is_empty: false, kept: &[], last_field_id };
        following::follow(stored, model.row, rules)
    }

    /// The first change needs the released metadata.
    #[inline]
    fn needs_preparation(target: &LogTarget<Self>) -> bool {
        target.table.is_none() && target.link.mode.binding.schema.is_none()
    }

    fn prepare(target: &mut LogTarget<Self>, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        target.reload(services, assignment)?;
        is_empty(target).map(drop)
    }

    fn take(
        table: &mut LogSink<Self>,
        target: &mut LogTarget<Self>,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        buffer_change(table, target, event, slot, services, assignment)
    }

    fn keeps_columns(target: &LogTarget<Self>, truncation: &Event<'_>, settings: &Settings) -> bool {
        let stored = target.mapper.schema();
        let last_field_id = stored.highest_field_id();

        let rules = Rules {
            keys: &settings.keys,
            old_row: None,
            is_empty: true,
            kept: &target.partition_columns,
            last_field_id,
        };
        matches!(following::follow(stored, truncation.row, rules), Ok(None))
    }

    fn take_former_columns(
        table: &mut LogSink<Self>,
        announcement: &TableAnnouncement,
        offset: i64,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        table.with_target(|table, target| {
            former_columns::take(table, target, (announcement, offset), services, assignment)
        })
    }

    /// A former id column may lose its name, and leave the table.
    fn prepare_renaming(target: &mut LogTarget<Self>) -> Option<(String, String)> {
        target.link.mode.binding.schema = None;
        target.mapper.forget_id_columns();
        None
    }

    fn note_alteration(&mut self, offset: i64) {
        self.altered_end_offset = Some(offset + 1);
    }

    fn has_unreported_loss(&self) -> bool {
        self.unreported_loss.is_some()
    }

    fn forget_keys(&mut self) {
        self.loaded_keys = None;
    }

    fn cut_offset(&self) -> Option<i64> {
        self.cut_offset
    }

    fn note_unmatched(&mut self) {
        self.unreported_loss = Some(Loss::UnmatchedRow);
    }

    fn skips_file(&self, path: &str) -> bool {
        self.missing_files.contains(path)
    }

    /// If lost files stopped the table, it could not reach the truncation that replaces them.
    fn skip_lost_files(target: &mut LogTarget<Self>) -> Result<bool, Failure> {
        let missing = loaded(target.table.as_ref())?.missing_files(&target.branch)?;
        let current = &mut target.link.mode;
        let Some(new) = missing.iter().find(|file| !current.skips_file(&file.path)) else { return Ok(false) };

        current.unreported_loss = Some(Loss::MissingFile(new.path.clone()));
        current.missing_files = missing.into_iter().map(|file| file.path).collect();
        Ok(true)
    }
}

/// Buffers the operations of a change row.
#[inline]
fn buffer_change(
    table: &mut LogSink<Current>,
    target: &mut LogTarget<Current>,
    plain: &Event<'_>,
    slot: Slot,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    let settings = &services.settings;
    let event = &Event {
        action: current::action(plain.row, settings, &mut target.link.mode.binding.operation_field)?,
        ..*plain
    };

    if event.action == Action::Truncate {
        return truncate(table, target, event, slot, services, assignment);
    }

    // A value may need another column, even if earlier records of its shape did not.
    let is_bound = target.link.mode.binding.selects(event, target.mapper.schema());
    let mut effect = match is_bound.then(|| target.mapper.map_change(event, settings)) {
        Some(Ok(effect)) => effect,
        _ => {
            bind(table, target, event, services, assignment)?;
            target.mapper.map_change(event, settings)?
        }
    };

    table.check_unwritten(&target.mapper, services)?;
    change_log::number(table, target, (event, false), assignment.get(slot), services)?;

    target.link.buffers_overwrite |= event.action != Action::Insert;

    if let (Effect::Upsert { key, .. }, Some(known)) = (&effect, &mut target.link.mode.loaded_keys)
        && known.insert(*key, target.mapper.integer_id())
    {
        effect = Effect::Append;
    }
    table.push(target, effect, event, slot, &settings.keys, assignment)
}

fn truncate(
    table: &mut LogSink<Current>,
    target: &mut LogTarget<Current>,
    event: &Event<'_>,
    slot: Slot,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    check_truncation(target, event, services, assignment)?;
    change_log::number(table, target, (event, true), assignment.get(slot), services)?;
    table.push(target, Effect::Truncate, event, slot, &services.settings.keys, assignment)?;

    target.link.mode.binding.shapes.clear();
    target.link.mode.unreported_loss = None;
    target.index = KeyIndex::new(Arc::clone(&services.pages));

    // No row may follow that shows the columns.
    follow(table, target, event, None, services, assignment)
}

/// Gives the table the columns and the identity that an event needs.
fn bind(
    table: &mut LogSink<Current>,
    target: &mut LogTarget<Current>,
    event: &Event<'_>,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    let shape = Shape::of(event, &services.settings)?;

    // An idle table's last load may be so old that maintenance has expired its snapshot.
    if target.table.is_none() || is_empty(target).is_err() {
        target.reload(services, assignment)?;
    }
    follow(table, target, event, Some(&shape), services, assignment)?;

    let id_fields = id_fields(target, &shape, services)?;
    if !target.link.mode.binding.indexes(&id_fields) || shape.has_key == target.mapper.is_keyless() {
        // After a restart, a truncation should not be committed without the rows that follow it.
        if target.buffer.operations.iter().any(|operation| operation.kind != Kind::Truncate) {
            table.flush(target, services, assignment)?;
        }
        target.index = KeyIndex::new(Arc::clone(&services.pages));
        target.link.mode.loaded_keys = None;
    }

    let ids = id_fields.iter().map(|field| field.id).collect();
    target.mapper.identify_by(if shape.has_key { Identity::Key(ids) } else { Identity::Row(ids) });
    if shape.has_key && is_empty(target)? {
        target.link.mode.loaded_keys = Some(LoadedKeys::default());
    }

    let binding = &mut target.link.mode.binding;
    let is_current = binding.has_schema(target.mapper.schema());
    binding.shapes.retain(|other| is_current && other.has_key == shape.has_key && other.id_fields == shape.id_fields);
    binding.shapes.truncate(MAX_SHAPES - 1);
    binding.shapes.insert(0, shape);
    binding.schema = Some(Arc::clone(target.mapper.schema()));
    binding.indexed = id_fields;
    Ok(())
}

/// Changes the schema if an event needs that. A truncation has no `shape`.
fn follow(
    table: &mut LogSink<Current>,
    target: &mut LogTarget<Current>,
    event: &Event<'_>,
    shape: Option<&Shape>,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    let keys = &services.settings.keys;
    let old_row = shape.and_then(|shape| shape.old_row(&services.settings));
    let needed = |target: &LogTarget<Current>, last_field_id| -> Result<_, Failure> {
        let rules =
            Rules { keys, old_row, is_empty: is_empty(target)?, kept: &target.partition_columns, last_field_id };
        Ok(following::follow(target.mapper.schema(), event.row, rules)?)
    };
    if !keys.evolve {
        return Ok(());
    }
    let Some(planned) = needed(target, target.mapper.schema().highest_field_id())? else { return Ok(()) };
    let replaces_column = replaced_column(target.mapper.schema(), &planned).is_some();

    table.flush(target, services, assignment)?;
    target.link.mode.note_alteration(event.record.offset());

    // The id columns may be among those that an empty table loses.
    target.link.mode.binding.schema = None;
    target.mapper.forget_id_columns();

    // The alteration, and a column that it leaves without values in the existing rows.
    let plan = |target: &LogTarget<Current>| -> Result<_, Failure> {
        let latest = loaded(target.table.as_ref())?;
        let Some(schema) = needed(target, latest.metadata().last_column_id)? else { return Ok(None) };
        let live = latest.live_files(&target.branch)?;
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
            Some(column) => target.link.mode.unreported_loss = Some(Loss::ReplacedColumn(column)),
            None => alteration.is_complete = true,
        }
        Ok(Some(alteration))
    })
}

/// Fails if the table could not take the columns of a truncation. Afterwards it would stop without its rows.
fn check_truncation(
    target: &mut LogTarget<Current>,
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

/// The columns that identify the rows of a shape.
fn id_fields(target: &LogTarget<Current>, shape: &Shape, services: &Services) -> Result<Vec<Field>, Rejection> {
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
fn is_empty(target: &LogTarget<Current>) -> Result<bool, Failure> {
    if let Some(last) = target.buffer.operations.last() {
        return Ok(last.kind == Kind::Truncate);
    }
    Ok(loaded(target.table.as_ref())?.live_files(&target.branch)?.data.is_empty())
}
