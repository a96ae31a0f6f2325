//! Finds the columns that the sink's selection of fields leaves without values. The worker knows whether a rename is the cause.

use super::{FieldFilter, columns::Columns, event, field_selection::FieldSelection};
use levada_connector_api::SinkRecord;
use levada_table_sync::{ReportUnfilled, Unfilled};
use std::collections::BTreeSet;

/// The call for a new plan, unless no rename could explain what it leaves out.
pub(super) fn of_plan(
    filter: &FieldFilter,
    table: &Columns<'_>,
    written: &[FieldSelection],
    record: &SinkRecord,
) -> Option<ReportUnfilled> {
    let row = event::row_schema(record.value_schema.as_ref()?);
    if !filter.is_selective() || event::is_inferred_row(row) {
        return None;
    }

    let topic: &str = &record.topic;
    let is_unwritten = |name: &&str| !written.iter().any(|field| field.name.eq_ignore_ascii_case(name));
    let columns: BTreeSet<_> = table.names.iter().copied().filter(is_unwritten).map(str::to_owned).collect();
    let fields = row.fields.iter().map(|field| field.name.as_str());
    let ignored: BTreeSet<_> = fields.filter(is_unwritten).map(str::to_owned).collect();

    // Without an include list, only the columns show which fields are expected.
    let mut missing = columns.clone();
    missing.extend(filter.included().map(str::to_owned));
    missing.retain(|name| filter.takes(topic, name) && row.field(name).is_none());
    if columns.is_empty() || missing.is_empty() || ignored.is_empty() {
        return None;
    }

    Some(ReportUnfilled {
        topic: record.original_topic().to_string(),
        table: table.table.to_string(),
        unfilled: Unfilled { columns, missing, ignored },
    })
}
