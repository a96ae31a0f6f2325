//! Finds the fields that a migration has renamed out of the sink's selection. Their columns silently keep outdated values,
//! and a verification no longer compares them.

use super::{Settings, event, naming::TableName};
use crate::kinds::UNFILLED_COLUMN;
use levada_connector_api::{Diagnostic, Schema, SinkRecord};
use levada_connector_support::{change_events::is_envelope, problems::Problems};
use std::{collections::HashMap, sync::Arc};

/// The maximum number of remembered destinations (invariant 9).
const MAX_DESTINATIONS: usize = 4096;

/// The row schema of the last plan for each topic and table.
#[derive(Default)]
pub(super) struct RenamedFields {
    rows: HashMap<(String, TableName), Arc<Schema>>,
}

impl RenamedFields {
    /// Notes the record of a new plan.
    pub(super) fn note(&mut self, settings: &Settings, table: &TableName, record: &SinkRecord, problems: &Problems) {
        let Some(schema) = &record.value_schema else { return };
        if !settings.fields.is_selective() || !is_envelope(schema) {
            return;
        }
        if self.rows.len() >= MAX_DESTINATIONS {
            self.rows.clear();
        }

        let topic: &str = &record.topic;
        let row = event::row_schema(schema);
        let Some(before) = self.rows.insert((topic.to_owned(), table.clone()), Arc::clone(row)) else { return };

        let lost: Vec<_> = only_in(&before, row).filter(|name| settings.fields.takes(topic, name)).collect();
        let ignored: Vec<_> = only_in(row, &before).filter(|name| !settings.fields.takes(topic, name)).collect();
        if lost.is_empty() || ignored.is_empty() {
            return;
        }

        let lost = lost.join(", ");
        let ignored = ignored.join(", ");
        let text = format!(
            "table {table} no longer gets values for {lost}: its source now has {ignored}, which the sink does not select. \
             If that was a rename, use the new name in this table and in the sink's list of fields, and repair the table"
        );
        let report = Diagnostic::note(text).with_kind(UNFILLED_COLUMN).with_table(table.to_string());
        problems.raise(report.with_occurrence(format!("{lost}: {ignored}")));
    }
}

/// The names of the fields of `schema` that `other` lacks.
fn only_in<'a>(schema: &'a Schema, other: &'a Schema) -> impl Iterator<Item = &'a str> {
    schema.fields.iter().map(|field| field.name.as_str()).filter(move |name| other.field(name).is_none())
}
