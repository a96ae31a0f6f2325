//! Stores the descriptions of a history or a current table, and renames its columns in the same commit.

use super::{
    alteration::{Alteration, alter},
    link::{LogMode, LogSink, LogTarget},
    loss::Loss,
};
use crate::{
    assignment::{Assignment, Owned, Slot},
    config::Settings,
    described::{Columns, Described, Place, Received},
    error::Failure,
    event::Event,
    row::{
        renaming::{Renaming, unfollowed_field},
        replayed::Replayed,
    },
    table::{Services, target::loaded, transition},
};
use levada_connector_api::{SinkRecord, block::ValueRef, extension::Extension};
use levada_iceberg::{Error, Field, Schema, Table};
use levada_table_format::records::{ReportDescriptions, TableAnnouncement};
use std::collections::BTreeMap;

/// Begins the name of the file that makes saved views fail. The `__offset` of the description that outdates them follows.
const OUTDATED_MARKER: &str = "levada-outdated-";

/// `None` if the announcement describes no column, and so binds none.
pub(super) fn received(event: &Event<'_>, announcement: &TableAnnouncement, owned: &Owned) -> Option<Received> {
    let description = &announcement.description;
    if description.columns.is_empty() && !description.is_gone {
        return None;
    }

    let place = Place { topic_id: owned.topic_id.clone(), offset: event.record.offset() };
    Some(Received { announcement: announcement.clone(), place, time_ms: event.record.timestamp() })
}

/// Whether the loaded table has followed a later announcement, so that this one must not change its columns.
pub(super) fn is_superseded<M: LogMode>(table: &LogSink<M>, received: &Received) -> bool {
    table.target.as_deref().is_some_and(|target| has_rows(target) && target.link.described.supersedes(received))
}

/// Lets a loaded table follow an announcement, unless it has done so or has a later record.
pub(super) fn store<M: LogMode>(
    table: &mut LogSink<M>,
    (slot, received): (Slot, &Received),
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    let Some(owned) = assignment.get(slot) else { return Ok(()) };
    let settings = &services.settings;

    let next = |target: &LogTarget<M>| {
        let is_own =
            target.lacks_record(slot, received.place.offset) && !target.offsets.has_other_than(&owned.partition);
        if is_own { following(target, received, settings) } else { None }
    };

    table.with_target(|table, target| {
        let Some(described) = next(target) else { return Ok(()) };

        // A snapshot would keep its first change from defining the columns.
        if !has_rows(target) {
            let (name, value) = described.property(None);
            let is_due = |target: &LogTarget<M>| !has_rows(target);
            return transition::set_property_if(target, (&name, Some(&value)), services, assignment, is_due);
        }

        if !settings.keys.evolve && renamed(target, &described, settings).is_some() {
            table.notes.insert("history", Loss::KeptNames.gap(&target.link.topic, &table.ident));
        }

        // The earlier rows decide on the description's `__offset`, and no moment may show them with the new names.
        table.flush(target, services, assignment)?;
        target.link.mode.note_alteration(received.place.offset);

        alter(target, services, assignment, |target| {
            let Some(described) = next(target) else { return Ok(None) };
            let renamed = renamed(target, &described, settings).filter(|_| settings.keys.evolve);

            if !target.is_staging() {
                mark_outdated(loaded(target.table.as_ref())?, described.outdated_at(), services)?;
            }

            let mut properties = vec![described.property(target.staging)];
            if renamed.is_some() {
                properties.extend(M::prepare_renaming(target));
            }

            let schema = renamed.unwrap_or_else(|| Schema::clone(target.mapper.schema()));
            Ok(Some(Alteration::describing(schema, properties)))
        })
    })
}

/// Makes the views fail that were printed before the description at `position`. They read a table by its path, and so cannot
/// see its properties.
pub(super) fn mark_outdated(table: &Table, position: Option<i64>, services: &Services) -> Result<(), Failure> {
    match position.filter(|_| !services.catalog.renames_in_place()) {
        Some(position) => Ok(table.write_marker(&format!("{OUTDATED_MARKER}{position}")).map_err(Error::from)?),
        None => Ok(()),
    }
}

/// Gives the worker the descriptions of the published rows, if they have changed.
pub(super) fn report<M>(target: &mut LogTarget<M>, services: &Services) -> Result<(), Failure> {
    let Some((descriptions, outdated_at)) = target.link.unreported_descriptions.clone() else { return Ok(()) };

    let request = ReportDescriptions { topic: target.link.topic.to_string(), descriptions };
    request.call(|name, request| services.context.extension(name, request))?;

    // A row or a rewind can outdate them too, after the description's own commit.
    if outdated_at.is_some() && !services.catalog.renames_in_place() {
        let table = if let Some(table) = &target.table {
            table.clone()
        } else {
            let loaded = services.catalog.load_table(&target.ident)?;
            Table::new(loaded.metadata, loaded.storage, BTreeMap::new())?
        };
        mark_outdated(&table, outdated_at, services)?;
    }

    target.link.unreported_descriptions = None;
    Ok(())
}

fn has_rows<M>(target: &LogTarget<M>) -> bool {
    !target.link.was_empty || target.offsets.numbering.is_some() || !target.buffer.operations.is_empty()
}

/// The table's descriptions after an announcement. `None` if they stay as they are.
fn following<M>(target: &LogTarget<M>, received: &Received, settings: &Settings) -> Option<Described> {
    let described = &target.link.described;
    let numbering = target.offsets.numbering.unwrap_or_default();
    let position = numbering.base.saturating_add(received.place.offset).max(numbering.end);
    let next = described.following(received, position, columns(target, settings));

    if has_rows(target) || received.announcement.description.is_gone {
        return next;
    }

    // The table may have been created for a later row than those that follow this announcement.
    (next.is_some() || described.supersedes(received)).then(|| Described::first(received, described.end_position()))
}

/// The schema for the last of the `next` descriptions, unless the table has it.
fn renamed<M: LogMode>(target: &LogTarget<M>, next: &Described, settings: &Settings) -> Option<Schema> {
    let described = &target.link.described;
    let next = next.present()?;

    let drops_columns = M::REPLACES_ROWS && settings.keys.drops_columns && !next.description.is_archive;
    let is_droppable = |field: &Field| drops_columns && !target.partition_columns.contains(&field.id);

    let previous = described.present()?;
    let known = described.list();
    Renaming { known, previous, next, last_field_id: described.last_field_id, is_droppable: &is_droppable, settings }
        .follow(target.mapper.schema())
}

fn columns<'a, M>(target: &'a LogTarget<M>, settings: &Settings) -> Columns<'a> {
    Columns { schema: target.mapper.schema(), ignores_case: settings.keys.case_insensitive }
}

/// Notes a loss if the first row after a rename shows that the table could not follow it.
#[inline]
pub(super) fn check_first_row<M>(target: &mut LogTarget<M>, event: &Event<'_>, settings: &Settings) {
    if !target.buffer.operations.is_empty() || !event.has_row() {
        return;
    }

    let end = target.offsets.numbering.unwrap_or_default().end;
    if let Some(name) = unfollowed_field(&target.link.described, end, columns(target, settings), event.row, settings) {
        target.link.unreported = Some(Loss::RenamedField(name));
    }
}

/// A row that is read again, with the names that its columns have today. `None` for any other record.
#[inline]
pub(super) fn with_present_names<M>(
    target: &mut LogTarget<M>,
    event: &Event<'_>,
    owned: &Owned,
    settings: &Settings,
) -> Option<SinkRecord> {
    let link = &mut target.link;
    let period = link.described.of_replayed(owned.topic_id.as_deref(), event.record.offset())?;
    let ValueRef::Struct(row) = event.row.value else { return None };

    let table = target.mapper.schema();
    link.replayed.take_if(|known| !known.fits(period, row.schema(), table));

    let new = || Box::new(Replayed::new((&link.described, period), row.schema(), table, settings));
    Some(link.replayed.get_or_insert_with(new).convert(&event.record.unpack()))
}
