//! Puts the values of a record into their columns.

use super::{Classified, ColumnType, Columns, Kind, Rules, with_kept_fields};
use crate::{Datum, FormatError, Result, embedded_json::text_of, limits::ValueCount, slot::nulls};
use levada_connector_api::{Schema, Value};
use std::sync::Arc;

/// Builds rows for columns that no longer change.
#[derive(Debug)]
pub struct RowBuilder {
    columns: Columns,
    schema: Arc<Schema>,
    rules: Rules,
}

impl RowBuilder {
    /// `columns` must have [grown](Columns::grow) by a census of the records, under the same rules.
    pub fn new(columns: Columns, rules: Rules) -> Self {
        // An optional row is a union in Avro, which few readers accept. Files without the preset have always had it.
        let schema = Schema { optional: !rules.is_flat, ..columns.schema() };
        Self { schema: Arc::new(schema), columns, rules }
    }

    /// The columns.
    pub fn columns(&self) -> &Columns {
        &self.columns
    }

    /// A record's value for each column.
    pub fn values(&self, record: &Value) -> Result<Vec<Value>> {
        self.fill(&self.columns, &self.schema, record, &ValueCount::default()).ok_or_else(|| {
            FormatError::record("the value is nested deeper than 128 levels, or has too many values for one row")
        })
    }

    /// A record as a struct, with its [kept fields](super::kept_fields).
    pub fn row(&self, record: &Value) -> Result<Datum> {
        let (schema, row) = with_kept_fields(&self.schema, self.values(record)?, record);
        Ok((Some(schema), row))
    }

    fn fill(&self, columns: &Columns, schema: &Schema, object: &Value, count: &ValueCount) -> Option<Vec<Value>> {
        count.add_struct(schema.fields.len()).ok()?;
        let mut values = nulls(schema.fields.len());
        let mut extra = Vec::new();
        let mut next = 0;

        self.rules.for_each_field(object, |field, value| {
            // If a name repeats, its last value counts.
            let own = columns.of_next_field(field, &mut next);
            for index in own {
                values[*index] = Value::Null;
            }

            let Some(value) = value else { return };
            let convert =
                |index: usize| self.convert(&columns.all()[index].holds, &schema.fields[index].schema, value, count);
            match own.iter().find_map(|index| Some((*index, convert(*index)?))) {
                Some((index, converted)) => values[index] = converted,
                None => extra.push((field, value)),
            }
        });

        if !extra.is_empty() {
            let members = extra.iter().map(|(name, value)| Some((Value::string(*name), value.as_json()?.into_owned())));
            let object = Value::Map(members.collect::<Option<_>>()?);
            values[columns.extra?] = Value::String(text_of(&object, None).ok()?);
        }
        Some(values)
    }

    fn convert(
        &self,
        to: &ColumnType,
        schema: &Arc<Schema>,
        from: Classified<'_>,
        count: &ValueCount,
    ) -> Option<Value> {
        match (to, from.value) {
            (ColumnType::Scalar(kind), _) => from.convert(*kind),
            (ColumnType::AnyTimestamp, _) => from.convert(Kind::Instant).or_else(|| from.convert(Kind::LocalTimestamp)),
            (ColumnType::Foreign, _) => Some(from.as_json()?.into_owned()),
            (ColumnType::Struct(columns), Value::Map(_)) => {
                Some(Value::structure(Arc::clone(schema), self.fill(columns, schema, from.value, count)?))
            }
            (ColumnType::List(item_type), Value::Array(items)) => {
                let schema = schema.value_schema.as_ref()?;
                let convert = |item| match Classified::plain(item) {
                    Some(item) => self.convert(item_type, schema, item, count),
                    None => Some(Value::Null),
                };
                items.iter().map(convert).collect::<Option<_>>().map(Value::Array)
            }
            _ => None,
        }
    }
}
