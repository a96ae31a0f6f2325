//! Turns a column into text once it has a decimal or a time that the file format's type cannot hold.
//!
//! The column stays text while the task has the partition, because each change of the schema closes a file. Other values get
//! the text that DuckDB gives them when it unites these files with earlier ones, so that equal keys stay equal.

use super::{
    decimal::{DIGITS, DecimalField},
    error::{FieldError, Unfit},
    plan::{Plan, Planner, Target},
    rewriter::NativeTypes,
    time::TimeField,
};
use levada_connector_api::{
    Schema, SchemaType, SinkRecord, Value,
    block::{RecordRef, ValueRef},
};
use levada_formats::{Format, FormatError, NativeType};
use std::{collections::BTreeSet, sync::Arc};

/// The type of a column, or of its elements.
#[derive(Clone, Copy, Debug)]
enum Limited {
    /// With the scale of its column in the files.
    Decimal(DecimalField, i32),
    Time(TimeField),
}

impl Limited {
    fn text(self, value: ValueRef<'_>) -> Result<Value, Unfit> {
        let text = match (self, value) {
            (_, ValueRef::Null) => return Ok(Value::Null),
            (_, ValueRef::Array(items)) => {
                return items.iter().map(|item| self.text(item.into())).collect::<Result<_, _>>().map(Value::Array);
            }
            (Self::Decimal(decimal, scale), _) => match decimal.rescaled(value, scale) {
                Ok(rescaled) => DecimalField::Fixed(scale).text(&rescaled)?,
                Err(_) => decimal.text(value)?,
            },
            (Self::Time(time), _) => {
                let text = time.text(value)?;
                if text.contains('.') { text.trim_end_matches('0').to_owned() } else { text }
            }
        };
        Ok(Value::string(text))
    }
}

/// A column whose type in the files does not hold every value.
#[derive(Debug)]
struct Column {
    name: String,
    /// The indexes of the fields that lead to it. A column of a nested row, such as the old row, has two.
    path: Vec<usize>,
    limited: Limited,
    /// Its conversion to that type; `None` once it is text.
    native: Option<Plan>,
}

/// The state for one schema.
#[derive(Debug)]
struct Row {
    given: Arc<Schema>,
    columns: Vec<Column>,
    /// The schema with the text columns, if there are any.
    textual: Option<Arc<Schema>>,
}

/// Checks the rows of one topic partition.
#[derive(Debug)]
pub(crate) struct TextFallback {
    planner: Planner,
    /// The names of the columns that have become text.
    names: BTreeSet<String>,
    last: Option<Row>,
}

impl TextFallback {
    /// `None` if it is off, or if the format holds every value.
    pub(crate) fn new(settings: NativeTypes, format: &Format) -> Option<Self> {
        let planner = settings.planner(format);
        (settings.is_adaptive && planner.target != Target::Text).then(|| Self {
            planner,
            names: BTreeSet::new(),
            last: None,
        })
    }

    /// The record with its text columns; `None` if it has none. `warn` gets the name of each column that becomes text.
    pub(crate) fn apply(
        &mut self,
        record: RecordRef<'_>,
        warn: impl Fn(&str),
    ) -> Result<Option<SinkRecord>, FormatError> {
        let value = record.value();
        let ValueRef::Struct(row) = value else { return Ok(None) };
        let given = row.schema();
        if self.last.as_ref().is_none_or(|last| !Arc::ptr_eq(&last.given, given)) {
            self.last = Some(match self.last.take().filter(|last| last.given == *given) {
                Some(last) => Row { given: Arc::clone(given), ..last },
                None => self.plan(given)?,
            });
        }
        let Some(Row { columns, textual, .. }) = &mut self.last else { return Ok(None) };

        for column in columns.iter() {
            let (Some(plan), Some(value)) = (&column.native, value_at(value, &column.path)) else { continue };
            let has_no_type = self.planner.target == Target::Parquet
                && matches!(column.limited, Limited::Decimal(_, scale) if scale > DIGITS);
            // A malformed value has no text either. The writer rejects it.
            let needs_text = has_no_type || (!plan.accepts(value) && column.limited.text(value).is_ok());
            if needs_text && self.names.insert(column.name.clone()) {
                warn(&column.name);
            }
        }

        // A column has the same type in the row and in the old row.
        for column in columns.iter_mut().filter(|column| column.native.is_some() && self.names.contains(&column.name)) {
            column.native = None;
            let mut schema = textual.get_or_insert_with(|| Arc::clone(given));
            for index in &column.path {
                schema = &mut Arc::make_mut(schema).fields[*index].schema;
            }
            *schema = text_schema(schema);
        }

        textual.as_ref().map(|schema| with_texts(record.unpack().into_owned(), columns, schema)).transpose()
    }

    fn plan(&mut self, schema: &Arc<Schema>) -> Result<Row, FormatError> {
        let mut columns = self.columns(schema, None)?;
        for (index, field) in schema.fields.iter().enumerate() {
            columns.extend(self.columns(&field.schema, Some(index))?);
        }

        self.names.retain(|name| columns.iter().any(|column| column.name == *name));
        Ok(Row { given: Arc::clone(schema), columns, textual: None })
    }

    /// The limited columns of the row, or of its field with the index `parent`.
    fn columns(&self, schema: &Schema, parent: Option<usize>) -> Result<Vec<Column>, FormatError> {
        let mut columns = Vec::new();
        for (index, field) in schema.fields.iter().enumerate() {
            let item = element(&field.schema).unwrap_or(&field.schema);
            let limited = match (DecimalField::of(item), TimeField::of(item)) {
                (Some(fixed @ DecimalField::Fixed(scale)), _) => Limited::Decimal(fixed, scale.max(0)),
                (Some(variable), _) => Limited::Decimal(variable, self.planner.decimal_scale),
                // Parquet holds infinite dates and timestamps.
                (_, Some(time))
                    if self.planner.target == Target::Avro || matches!(time.native, NativeType::Time(..)) =>
                {
                    Limited::Time(time)
                }
                _ => continue,
            };

            if let Some(plan) = self.planner.plan(&field.schema)? {
                let path = parent.into_iter().chain([index]).collect();
                columns.push(Column { name: field.name.clone(), path, limited, native: Some(plan) });
            }
        }
        Ok(columns)
    }
}

fn value_at<'a>(row: ValueRef<'a>, path: &[usize]) -> Option<ValueRef<'a>> {
    path.iter().try_fold(row, |value, index| match value {
        ValueRef::Struct(row) => row.get(*index),
        _ => None,
    })
}

fn element(schema: &Schema) -> Option<&Schema> {
    schema.value_schema.as_deref().filter(|_| schema.kind == SchemaType::Array)
}

fn text_schema(schema: &Schema) -> Arc<Schema> {
    let text = element(schema).map_or_else(|| Schema::new(SchemaType::String), |item| Schema::array(text_schema(item)));
    Arc::new(Schema { optional: schema.optional, ..text })
}

fn with_texts(mut record: SinkRecord, columns: &[Column], schema: &Arc<Schema>) -> Result<SinkRecord, FormatError> {
    for column in columns.iter().filter(|column| column.native.is_none()) {
        if let Some(value) = retyped_at(&mut record.value, schema, &column.path) {
            *value = column
                .limited
                .text((&*value).into())
                .map_err(|reason| FieldError::from(reason).within(&column.name))?;
        }
    }
    Ok(SinkRecord { value_schema: Some(Arc::clone(schema)), ..record })
}

/// The value at `path`. The structs on the way get their part of `schema`.
fn retyped_at<'a>(value: &'a mut Value, schema: &Arc<Schema>, path: &[usize]) -> Option<&'a mut Value> {
    let Some((index, rest)) = path.split_first() else { return Some(value) };
    let Value::Struct(row) = value else { return None };

    let row = Arc::make_mut(row);
    row.schema = Arc::clone(schema);
    retyped_at(row.values.get_mut(*index)?, &schema.fields.get(*index)?.schema, rest)
}
