//! Drops the columns that the source table of a current table has lost.

use super::state::{Binding, Current};
use crate::{
    assignment::Assignment,
    current::former_columns::{FormerColumns, PROPERTY},
    error::{Failure, RECREATE},
    kinds::PARTITION_COLUMN_KEPT,
    table::{
        Services,
        change_log::{
            LogMode, LogSink, LogTarget,
            alteration::{Alteration, alter},
        },
        transition,
    },
};
use levada_connector_api::Diagnostic;
use levada_iceberg::{Field, Schema};
use levada_table_format::records::TableAnnouncement;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

const DROP_RETRY: Duration = Duration::from_secs(30);
/// The subject of the note that a column could not be dropped.
const UNDROPPED: &str = "undropped";
/// The subject of the note that a former column stays because of a partition spec.
const KEPT: &str = "kept";

/// Drops the former columns of the announcement at `offset`, and stores those that have to wait.
pub(super) fn take(
    table: &mut LogSink<Current>,
    target: &mut LogTarget<Current>,
    (announcement, offset): (&TableAnnouncement, i64),
    services: &Services,
    assignment: &Assignment,
) -> Result<(), Failure> {
    // Otherwise the columns may be those of another topic, or of a later time in this one.
    if !target.has_offset() && target.buffer.operations.is_empty() {
        return Ok(());
    }

    let schema = Arc::clone(target.mapper.schema());
    let announced = FormerColumns::of(announcement, &schema, &services.settings);
    let stored = std::mem::replace(&mut target.link.mode.former, announced);

    target.link.mode.drop_failed_at = None;
    drop_due(table, target, services, assignment);
    if !Arc::ptr_eq(target.mapper.schema(), &schema) {
        target.link.mode.note_alteration(offset);
    }

    let left = target.link.mode.former.clone().within(target.mapper.schema());
    if left == stored.clone().within(target.mapper.schema()) {
        return Ok(());
    }

    let outcome = table
        .flush(target, services, assignment)
        .and_then(|()| transition::set_property(target, PROPERTY, left.value().as_deref(), services, assignment));

    // The announcement is offered again.
    outcome.inspect_err(|_| target.link.mode.former = stored)
}

/// Drops the former columns that can go now. A failure loses no data, so it is only reported.
pub(super) fn drop_due(
    table: &mut LogSink<Current>,
    target: &mut LogTarget<Current>,
    services: &Services,
    assignment: &Assignment,
) {
    let keys = &services.settings.keys;
    let now = Instant::now();
    if !keys.evolve || !keys.drops_columns || target.link.mode.drop_failed_at.is_some_and(|at| now < at + DROP_RETRY) {
        return;
    }

    table.notes.remove(UNDROPPED);
    let must_erase = keys.erase_within_ms.is_some();
    let mut due = due_columns(target);
    keep_partition_columns(table, target, &mut due, must_erase);
    if due.is_empty() {
        return;
    }

    let outcome = table.flush(target, services, assignment).and_then(|()| {
        alter(target, services, assignment, |target| {
            let mut schema = Schema::clone(target.mapper.schema());
            let dropped = schema.fields.extract_if(.., |field| due.contains(&field.id)).count();
            Ok((dropped > 0).then(|| Alteration::new(schema)))
        })
    });

    if let Err(failure) = outcome {
        table.notes.insert(UNDROPPED, undropped(&failure.of_table(&table.ident).message, must_erase));
        target.link.mode.drop_failed_at = Some(now);
    }
}

/// Takes the columns that a partition spec needs out of `due`, and reports them while they are former ones.
fn keep_partition_columns(
    table: &mut LogSink<Current>,
    target: &LogTarget<Current>,
    due: &mut Vec<i32>,
    must_erase: bool,
) {
    let columns = target.partition_columns.iter().filter_map(|id| target.mapper.schema().field(*id));
    let kept: Vec<_> = columns.filter(|column| target.link.mode.former.ids.contains(&column.id)).collect();

    if let Some(column) = kept.iter().find(|column| due.contains(&column.id)) {
        table.notes.insert(KEPT, kept_column(&table.ident.to_string(), &column.name, must_erase));
    } else if kept.is_empty() {
        table.notes.remove(KEPT);
    }
    due.retain(|id| !target.partition_columns.contains(id));
}

/// The ids of the former columns that can be dropped now.
fn due_columns(target: &LogTarget<Current>) -> Vec<i32> {
    let Current { former, binding: Binding { shapes, indexed, .. }, .. } = &target.link.mode;

    let is_due = |field: &&Field| {
        let is_absent = shapes.first().is_some_and(|last| last.row.field(&field.name).is_none());

        // A truncation follows the loss of an id column.
        (is_absent || !former.needs_record) && indexed.iter().all(|id| id.id != field.id)
    };

    let listed = former.ids.iter().filter_map(|id| target.mapper.schema().field(*id));
    listed.filter(is_due).map(|field| field.id).collect()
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
