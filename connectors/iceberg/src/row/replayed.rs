//! Gives the fields of a record that is read again the names that its columns have today. Pure.

use crate::{
    config::Settings,
    described::{Columns, Described},
};
use levada_connector_api::{self as connect, SinkRecord, Value};
use levada_iceberg::Schema;
use levada_table_format::records::{EVENT_FIELD_NAME, StoredColumn, StoredDescription, event_field_name};
use std::{collections::BTreeMap, sync::Arc};

/// The new names of fields. `None` leaves a field out.
type Names = BTreeMap<String, Option<String>>;

/// Converts the records of one period and one schema.
pub(crate) struct Replayed {
    position: i64,
    row: Arc<connect::Schema>,
    table: Arc<Schema>,
    projection: Projection,
}

impl Replayed {
    pub(crate) fn new(
        (described, period): (&Described, &StoredDescription),
        row: &Arc<connect::Schema>,
        table: &Arc<Schema>,
        settings: &Settings,
    ) -> Self {
        let names = names(described, period, Columns { schema: table, ignores_case: settings.keys.case_insensitive });
        let old_row = period.description.key.is_empty().then_some(settings.added.old_row.as_str());

        let projection = Projection::new(row, &names, old_row);
        Self { position: period.offset, row: Arc::clone(row), table: Arc::clone(table), projection }
    }

    pub(crate) fn fits(&self, period: &StoredDescription, row: &Arc<connect::Schema>, table: &Arc<Schema>) -> bool {
        self.position == period.offset && Arc::ptr_eq(&self.row, row) && Arc::ptr_eq(&self.table, table)
    }

    /// The key keeps its names, by which it still finds the row's fields.
    pub(crate) fn convert(&self, record: &SinkRecord) -> SinkRecord {
        let value = self.projection.apply(&record.value);
        SinkRecord { value, value_schema: Some(Arc::clone(&self.projection.schema)), ..record.clone() }
    }
}

fn names(described: &Described, period: &StoredDescription, table: Columns<'_>) -> Names {
    let present = described.present().map_or(&[][..], |present| &present.columns);

    // A field that the period does not describe must not fill a later column.
    let mut names: Names = present.iter().map(|column| (column.field.clone(), None)).collect();

    let name = |column: &StoredColumn| {
        if let Some(field) = described.field(period, column, table) {
            return Some(field.name.clone());
        }
        if let Some(successor) = present.iter().find(|successor| successor.identity == column.identity) {
            return Some(successor.field.clone());
        }

        // A current table needs a former key until the truncation that follows it.
        period.description.key.contains(&column.number).then(|| format!("{}__key", column.field))
    };
    names.extend(period.columns.iter().map(|column| (column.field.clone(), name(column))));
    names
}

/// Picks and renames the fields of a struct.
struct Projection {
    schema: Arc<connect::Schema>,
    /// For each field, its index in the original, and its own projection if it is the old row.
    sources: Vec<(usize, Option<Projection>)>,
}

impl Projection {
    fn new(original: &connect::Schema, names: &Names, old_row: Option<&str>) -> Self {
        let mut schema = connect::Schema { fields: Vec::new(), ..original.clone() };
        let mut sources = Vec::new();

        for (index, field) in original.fields.iter().enumerate() {
            let Some(name) = names.get(&field.name).map_or(Some(&field.name), Option::as_ref) else { continue };
            let inner = (Some(field.name.as_str()) == old_row).then(|| Self::new(&field.schema, names, None));

            let mut own = Arc::clone(inner.as_ref().map_or(&field.schema, |inner| &inner.schema));
            if *name != field.name {
                let parameters = &mut Arc::make_mut(&mut own).parameters;
                parameters.insert(EVENT_FIELD_NAME.to_owned(), event_field_name(field).to_owned());
            }

            schema.fields.push(connect::Field { name: name.clone(), schema: own });
            sources.push((index, inner));
        }
        Self { schema: Arc::new(schema), sources }
    }

    fn apply(&self, value: &Value) -> Value {
        let Value::Struct(original) = value else { return value.clone() };

        let pick = |(index, inner): &(usize, Option<Self>)| {
            let value = original.values.get(*index).unwrap_or(&Value::Null);
            inner.as_ref().map_or_else(|| value.clone(), |inner| inner.apply(value))
        };
        Value::structure(Arc::clone(&self.schema), self.sources.iter().map(pick).collect())
    }
}
