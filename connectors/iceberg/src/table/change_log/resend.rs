//! Keeps a current table in step through a refill that [allows it](RefillMark::is_in_step).
//!
//! The table skips the truncation, and takes the rows as upserts. The end marker deletes each row whose `__offset` shows
//! that no record since the truncation has written it. So the result is that of a staged refill. In a right table, each
//! resent row equals the one that it replaces and nothing is deleted, so every commit in between shows the source's state.
//!
//! As in [`super::refill`], neither mark advances the offsets, so after a crash its record finds it done or undone. A
//! staged refill and any later truncation supersede a resend.

use super::{
    link::{LogMode, LogSink, LogTarget},
    refill::{can_stage, has_open_gap, past_marker},
    skips,
};
use crate::{
    assignment::{Assignment, Owned, Slot},
    error::Failure,
    event::Event,
    resend::{self, Resend},
    table::{
        Services,
        target::loaded,
        transition::{self, Rows, Transition},
    },
};
use levada_connector_api::{ConnectorError, Value, block::ValueRef};
use levada_iceberg::{DataFile, Field, LiveFile, MAIN_BRANCH, Table, Type};
use levada_table_format::records::RefillMark;
use roaring::RoaringTreemap;
use std::ops::Range;

/// Takes the truncation of a refill. Returns whether the table keeps its rows, so that the truncation has no other effect.
pub(super) fn begin<M: LogMode>(
    table: &mut LogSink<M>,
    event: &Event<'_>,
    slot: Slot,
    services: &Services,
    assignment: &Assignment,
) -> Result<bool, Failure> {
    let Some(owned) = assignment.get(slot).filter(|_| is_allowed(table, event)) else { return Ok(false) };
    let offset = event.record.offset();

    let mut keeps_rows = false;
    table.after_flush(services, assignment, |target| {
        let metadata = target.reload(services, assignment)?;

        // Another task has passed the truncation.
        if !target.lacks_record(slot, offset) {
            keeps_rows = true;
            return Ok(());
        }

        // A later change that makes the table wrong has to be staged.
        keeps_rows = can_stage(&metadata, MAIN_BRANCH)
            && has_same_columns(target, event, services)
            && has_all_changes(target, owned, offset, services)?
            && has_usable_files(target)?;
        if !keeps_rows {
            return Ok(());
        }

        target.link.mode.forget_keys();
        store(target, Resend { offset, first_position: end_position(target) }, slot, services, assignment)
    })?;
    Ok(keeps_rows)
}

/// Called before the table takes a refill's truncation. If no staging hides its effect, the cuts of a refill in step would
/// let the partial table into a moment.
pub(super) fn note_truncation<M: LogMode>(
    table: &mut LogSink<M>,
    event: &Event<'_>,
    slot: Slot,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    if !is_allowed(table, event) {
        return Ok(());
    }

    let partial = Resend { offset: event.record.offset(), first_position: None };
    table.with_target(|_, target| store(target, partial, slot, services, assignment))
}

/// Ends the resend that the end marker at `offset` ends, if there is one.
pub(super) fn end_at_marker<M: LogMode>(
    table: &mut LogSink<M>,
    (slot, offset): (Slot, i64),
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    // A replay also brings the ends of earlier refills.
    let own_resend = |target: &LogTarget<M>| {
        let is_due = !target.is_staging() && target.lacks_record(slot, offset);
        target.link.resend.filter(|resend| is_due && resend.offset < offset)
    };
    if table.target.as_deref().and_then(own_resend).is_none() {
        return Ok(());
    }

    table.after_flush(services, assignment, |target| {
        transition::commit_all(target, services, assignment, |target, metadata| {
            // Without an offset, the rows are those of a former topic or of another cluster.
            let Some(resend) = own_resend(target).filter(|_| target.has_offset()) else { return Ok(None) };

            let schema = metadata.schema()?.clone();
            let mut change = past_marker(&target.offsets, offset).into_change(metadata, &target.offsets_key);
            change.remove_properties.push(resend::PROPERTY.to_owned());

            if let Some((first, end)) = resend.first_position.zip(end_position(target)) {
                // The table has to reach the truncation that replaces a lost file.
                M::skip_lost_files(target)?;
                change.added = delete_others(target, &(first..end), services)?;
                target.pacing.note_commit(&change.added);
            }
            Ok(Some(Transition { schema, rows: Rows::Keep, change }))
        })
    })
}

/// Whether a truncation begins a refill in step, in a table that could be part of a moment.
fn is_allowed<M: LogMode>(table: &LogSink<M>, event: &Event<'_>) -> bool {
    let is_published = !table.is_staging() && table.settings.branch == MAIN_BRANCH;
    M::REPLACES_ROWS && is_published && RefillMark::is_in_step(event.record.headers())
}

/// Whether a truncation would leave the columns as they are, and the rows are going to show their positions.
fn has_same_columns<M: LogMode>(target: &LogTarget<M>, event: &Event<'_>, services: &Services) -> bool {
    // A user's transform could drop or overwrite that field.
    let position = event.row.member(&services.settings.added.offset).map(|position| position.value);
    let has_position = matches!(position, Some(ValueRef::Int64(position)) if position == event.record.offset());

    has_position && position_field(target, services).is_some() && M::keeps_columns(target, event, &services.settings)
}

/// Whether neither the sink nor the worker knows of a loss before the record at `offset`. The buffer must be empty.
fn has_all_changes<M: LogMode>(
    target: &mut LogTarget<M>,
    owned: &Owned,
    offset: i64,
    services: &Services,
) -> Result<bool, Failure> {
    if !target.has_offset() || end_position(target).is_none() {
        return Ok(false);
    }

    let skip = skips::loss(target, owned, services)?;
    target.link.begin(&target.offsets, owned, offset, skip)?;

    let link = &target.link;
    let has_unreported_loss = link.unreported.is_some() || link.mode.has_unreported_loss();
    Ok(!has_unreported_loss && has_open_gap(&link.topic, services) == Some(false))
}

/// Whether upserts can find all rows. A truncation would also replace the files that another engine has damaged.
fn has_usable_files<M: LogMode>(target: &LogTarget<M>) -> Result<bool, Failure> {
    let table = loaded(target.table.as_ref())?;
    let live = table.live_files(MAIN_BRANCH)?;

    let is_readable =
        |live: &LiveFile| live.file.format.eq_ignore_ascii_case("parquet") && live.file.key_metadata.is_none();
    Ok(live.data.iter().all(is_readable)
        && !live.has_equality_deletes()
        && table.missing_files(MAIN_BRANCH)?.is_empty())
}

fn store<M: LogMode>(
    target: &mut LogTarget<M>,
    resend: Resend,
    slot: Slot,
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    let is_due = |target: &LogTarget<M>| target.lacks_record(slot, resend.offset);
    transition::set_property_if(target, (resend::PROPERTY, Some(&resend.stored())), services, assignment, is_due)
}

/// Each row that the sink has committed has a lower `__offset`, and no later one has.
fn end_position<M>(target: &LogTarget<M>) -> Option<i64> {
    Some(target.offsets.numbering?.end)
}

fn position_field<M>(target: &LogTarget<M>, services: &Services) -> Option<Field> {
    let settings = &services.settings;
    let column = target.mapper.column_of(&settings.added.offset, &settings.keys)?;

    target.mapper.schema().fields.get(column).filter(|field| field.kind == Type::Long).cloned()
}

/// Writes the position deletes for all rows that have none of these `positions`.
fn delete_others<M: LogMode>(
    target: &LogTarget<M>,
    positions: &Range<i64>,
    services: &Services,
) -> Result<Vec<DataFile>, Failure> {
    let Some(field) = position_field(target, services) else {
        let column = &services.settings.added.offset;
        return Err(
            ConnectorError::retriable(format!("it has lost the column `{column}` during a resynchronization")).into()
        );
    };

    let table = loaded(target.table.as_ref())?;
    let mut files = table.live_files(MAIN_BRANCH)?.data;
    files.retain(|live| {
        !target.link.mode.skips_file(&live.file.path) && !resend::has_only(&live.file, field.id, positions)
    });

    let mut written = Vec::new();
    for (done, live) in files.iter().enumerate() {
        services.report_step("deleting", done, files.len());

        let deletes = delete_others_in(table, live, &field, positions, services);
        written.extend(deletes.inspect_err(|_| table.delete_files(&written))?);
    }
    Ok(written)
}

fn delete_others_in(
    table: &Table,
    live: &LiveFile,
    field: &Field,
    positions: &Range<i64>,
    services: &Services,
) -> Result<Option<DataFile>, Failure> {
    if services.context.cancelled() {
        return Err(ConnectorError::cancelled().into());
    }

    // The upserts have usually replaced all rows of an earlier file.
    let deleted = table.deleted_positions(live)?;
    if deleted.len() >= live.file.record_count {
        return Ok(None);
    }

    let mut others = RoaringTreemap::new();
    let mut reader = table.read(&live.file, std::slice::from_ref(field))?;
    while let Some((row, values)) = reader.next_row()? {
        let is_resent = matches!(values.first(), Some(Value::Int64(position)) if positions.contains(position));
        if !is_resent && !deleted.contains(row) {
            others.insert(row);
        }
    }
    if others.is_empty() {
        return Ok(None);
    }

    // A deletion vector replaces the file's earlier deletes.
    Ok(Some(table.write_position_deletes(&live.file, &(others | deleted))?))
}
