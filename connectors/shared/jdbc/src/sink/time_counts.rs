//! Dates and times in numeric columns, which store them as counts and do not say of what.
//!
//! The sink rejects them, except where such columns are created on purpose: by Confluent's and Aiven's sinks, and by this one for
//! Avro's logical types. It reports those columns instead.

use super::{Dialect, Settings, field_selection::FieldSelection, plan::TableDescription};
use crate::kinds::TIME_AS_COUNT;
use levada_connector_api::{Diagnostic, DiagnosticKind, Schema};
use levada_connector_support::problems::Problems;
use levada_formats::{
    avro::{LOGICAL_TYPE, time_unit},
    time_type::{Origin, TimeType},
};
use std::collections::BTreeMap;

/// The maximum number of remembered columns (invariant 9).
const MAX_COLUMNS: usize = 4096;

/// The unit in which a date or time field counts, or its elements do.
fn unit(schema: &Schema) -> Option<&'static str> {
    time_unit(schema.value_schema.as_deref().unwrap_or(schema))
}

/// Whether a field is a date or time that a numeric column must reject, because its other rows may count in another unit.
pub(super) fn needs_temporal_column(settings: &Settings, schema: &Schema) -> bool {
    let schema = schema.value_schema.as_deref().unwrap_or(schema);
    let is_time = matches!(
        TimeType::by_name(schema),
        Some((
            TimeType::Date(_) | TimeType::Time(..) | TimeType::Timestamp(..),
            Origin::Connect | Origin::Debezium | Origin::Parquet
        ))
    );
    let is_strict = (settings.dialect == Dialect::Debezium || settings.mirror.is_some()) && !settings.rounding;
    is_time && is_strict && !schema.parameters.contains_key(LOGICAL_TYPE)
}

/// The units that each numeric column has received since the task started, by table and column.
#[derive(Default)]
pub(super) struct TimeCounts {
    units: BTreeMap<(String, String), Vec<&'static str>>,
}

impl TimeCounts {
    /// Notes the fields of a new plan.
    pub(super) fn note(
        &mut self,
        settings: &Settings,
        table: &impl TableDescription,
        fields: &[FieldSelection],
        problems: &Problems,
    ) {
        let names = table.names();
        for field in fields.iter().filter(|field| !needs_temporal_column(settings, &field.schema)) {
            if let Some(unit) = unit(&field.schema)
                && let Ok(column) = names.find(&field.name)
            {
                let key = (names.table.to_string(), names.names[column].to_owned());
                if table.is_numeric(column) && !table.ignores(column, field.key) {
                    self.add(&key, unit, settings.rounding, problems);
                } else if self.units.remove(&key).is_some() {
                    problems.withdraw(&TIME_AS_COUNT, &series(&key));
                }
            }
        }
    }

    fn add(&mut self, key: &(String, String), unit: &'static str, is_allowed: bool, problems: &Problems) {
        if self.units.get(key).map_or(self.units.len() >= MAX_COLUMNS, |units| units.contains(&unit)) {
            return;
        }

        let units = self.units.entry(key.clone()).or_default();
        units.push(unit);

        let (table, column) = key;
        let list = units.join(" and ");
        let text = format!("the numeric column {column} of table {table} receives dates or times as counts of {list}");
        let report = if units.len() > 1 {
            problems.withdraw(&TIME_AS_COUNT, &series(key));
            Diagnostic::degraded(format!("{text}; give it a date or time type, and write its rows again"))
                .with_kind(DiagnosticKind::GAP)
        } else if is_allowed {
            return;
        } else {
            Diagnostic::note(format!("{text}; give it a date or time type, unless its readers expect that unit"))
                .with_kind(TIME_AS_COUNT)
                .with_series(series(key))
        };

        // After a dismissal, another unit is a new finding.
        problems.raise(report.with_table(table.clone()).with_occurrence(format!("{column}: {list}")));
    }
}

fn series((table, column): &(String, String)) -> String {
    format!("{table}.{column}")
}
