//! Finds the changes that a user has made a history or a current table skip.

use super::{
    definition::awaits_first_change,
    link::{LogMode, LogSink, LogTarget},
    loss::Loss,
};
use crate::{assignment::Owned, error::Failure, table::Services};
use levada_connector_api::{Diagnostic, DiagnosticKind, cluster::with_empty_start};
use levada_connector_support::skips_changes;

/// The loss of a table that has records from before the skip.
pub(super) fn loss<M: LogMode>(
    target: &LogTarget<M>,
    owned: &Owned,
    services: &Services,
) -> Result<Option<Loss>, Failure> {
    let Some(skipped) = target.link.skipped_offsets(&target.offsets, owned) else { return Ok(None) };

    let loss = Loss::Skipped(skipped.end);
    Ok(skips_changes(&*services.context, &owned.partition, skipped)?.then_some(loss))
}

/// Reports a skip without waiting for the table's next change. The table must be loaded if it exists.
pub(super) fn check<M: LogMode>(table: &mut LogSink<M>, owned: &Owned, services: &Services) -> Result<(), Failure> {
    let written = table.target.as_ref().filter(|target| target.offsets.get(&owned.partition).is_some());
    let report = match written {
        Some(target) => loss(target, owned, services)?.map(|loss| loss.gap(&owned.partition.topic, &table.ident)),
        None => skipped_start(table, owned, services)?,
    };

    table.notes.extend(report.map(|report| ("history", report)));
    Ok(())
}

/// The gap of a table that has got no record, although its topic has changes before the sink's offset.
fn skipped_start<M: LogMode>(
    table: &LogSink<M>,
    owned: &Owned,
    services: &Services,
) -> Result<Option<Diagnostic>, Failure> {
    let is_untouched = !owned.is_trimmed && owned.table_offsets.is_empty() && owned.first.is_none();
    let Some(start) = owned.start.filter(|_| is_untouched && owned.may_lack_start()) else { return Ok(None) };

    // Nothing could fill the table of a gone source table.
    if owned.announced.gone.is_some() || !skips_changes(&*services.context, &owned.partition, 0..start)? {
        return Ok(None);
    }

    let text = format!("table {} lacks its first rows, because {}", table.ident, Loss::Skipped(start));
    let report = Diagnostic::degraded(text).with_kind(DiagnosticKind::GAP).with_topic(&*owned.partition.topic);

    // A restart finds the same gap, and must not undo its dismissal.
    let report = report.with_occurrence(format!("skipped to {start}"));
    let is_empty = !table.exists() || awaits_first_change(table);
    Ok(Some(if is_empty { with_empty_start(report, start) } else { report }))
}
