//! Builds the records of `preset=import`, each of which names its file.

use super::{
    column::{Column, FILE_FIELD, odd_field},
    text_rows::{TableSource, TextRows},
};
use crate::{input::RawFile, item::Item, versions::MAX_KEY_BYTES};
use levada_connector_api::{
    Field, Schema, Value,
    packed::{Part, PolledRecord, RecordTemplate, RowBuffer},
};
use levada_formats::{
    FormatError, Result, ValueSize,
    typing::{
        Kind,
        cells::{ColumnType, Exclusion},
    },
};
use std::sync::Arc;

/// What the first pass has decided about a table.
pub(crate) struct TablePlan {
    pub(super) source: TableSource,
    pub(super) columns: Vec<Column>,
    /// By index, whether `column.types` declares a column as a number.
    pub(super) declared_numbers: Vec<bool>,
}

/// How the values of one column are built.
struct TypedColumn {
    /// The index of its cell.
    index: usize,
    holds: ColumnType,
    is_declared_number: bool,
    /// Whether a field for its odd cells follows its own.
    has_odd_cells: bool,
    exclusion: Exclusion,
}

/// The second pass through a table.
pub(crate) struct TypedRows {
    rows: TextRows,
    columns: Vec<TypedColumn>,
    /// The number of fields that come from cells.
    width: usize,
    template: Arc<RecordTemplate>,
    buffer: RowBuffer,
}

impl TypedRows {
    pub(crate) fn open(file: &RawFile, plan: &TablePlan, topic: &Arc<str>) -> Result<Self> {
        let mut fields = Vec::new();
        let mut columns = Vec::new();
        for column in plan.columns.iter().filter(|column| column.has_type) {
            let has_odd_cells = column.decision.has_odd_cells();
            fields.push((column.name.clone(), column.kind()));
            fields.extend(has_odd_cells.then(|| (odd_field(&column.name), Kind::Text)));

            let is_declared_number = plan.declared_numbers[column.index];
            columns.push(TypedColumn {
                index: column.index,
                holds: column.decision.column,
                is_declared_number,
                has_odd_cells,
                exclusion: column.decision.exclusion,
            });
        }

        let width = fields.len();
        fields.push((FILE_FIELD.to_owned(), Kind::Text));
        let schema = Schema::structure(fields.iter().map(|(name, kind)| (name, Arc::new(kind.schema()))));
        let parts = (0..width).map(Part::Cell).chain([Part::Constant(Value::string(file.name.as_str()))]);
        let template = RecordTemplate::new(Arc::clone(topic), Part::Struct(Arc::new(schema), parts.collect()));

        let rows = TextRows::open(file, &plan.source)?;
        Ok(Self { rows, columns, width, template: Arc::new(template), buffer: RowBuffer::default() })
    }

    /// The next record with its size; `None` at the end.
    pub(crate) fn next_record(&mut self) -> Result<Option<(PolledRecord, ValueSize)>> {
        if !self.rows.advance()? {
            return Ok(None);
        }

        let TextRows { row, parsers, .. } = &self.rows;
        let size = ValueSize { values: self.width, ..row.size() };

        // With `preset=table`, the row gets one more cell for its key.
        let mut values = self.buffer.row(size.values + 1, size.bytes + MAX_KEY_BYTES);
        for column in &self.columns {
            let cell = row.cell(column.index);
            let parser = parsers.of_column(column.is_declared_number);
            if column.holds.kind == Kind::Text
                && let Some(text) = parser.text(cell)
            {
                values.push_text(text);
                continue;
            }

            match (parser.value(cell, column.holds), column.has_odd_cells) {
                (Some(value), false) => values.push(value),
                (Some(value), true) if !parser.excludes(cell, column.holds, column.exclusion) => {
                    values.push(value);
                    values.push(Value::Null);
                }
                (_, true) => {
                    values.push(Value::Null);
                    values.push_text(cell.text);
                }
                (None, false) => {
                    return Err(FormatError::file(format!(
                        "line {} has changed since the file was validated",
                        row.line
                    )));
                }
            }
        }
        Ok(Some((PolledRecord::packed(&self.template, values), size)))
    }

    /// The line of the last record.
    pub(crate) fn line(&self) -> u64 {
        self.rows.row.line
    }
}

/// Adds the file's name to JSON objects, and to the records of Avro and Parquet files. A record that was imported
/// before keeps the name that it has.
pub(crate) struct FileNamer {
    name: Value,
    /// The last struct's schema, and the same with the added field.
    schemas: Option<(Arc<Schema>, Arc<Schema>)>,
}

impl FileNamer {
    pub(crate) fn new(name: &str) -> Self {
        Self { name: Value::string(name), schemas: None }
    }

    pub(crate) fn add_name(&mut self, item: &mut Item) {
        match &mut item.value {
            Value::Map(members) if item.schema.is_none() => {
                let key = Value::string(FILE_FIELD);
                if members.iter().all(|(name, _)| *name != key) {
                    members.push((key, self.name.clone()));
                }
            }
            Value::Struct(record) if record.schema.fields.iter().all(|field| field.name != FILE_FIELD) => {
                let record = Arc::make_mut(record);
                record.schema = self.extended(&record.schema);
                record.values.push(self.name.clone());
                item.schema = Some(Arc::clone(&record.schema));
            }
            _ => {}
        }
    }

    fn extended(&mut self, schema: &Arc<Schema>) -> Arc<Schema> {
        self.schemas.take_if(|(last, _)| !Arc::ptr_eq(last, schema));
        let (_, extended) = self.schemas.get_or_insert_with(|| {
            let mut extended = Schema::clone(schema);
            extended.fields.push(Field { name: FILE_FIELD.to_owned(), schema: Arc::new(Kind::Text.schema()) });
            (Arc::clone(schema), Arc::new(extended))
        });
        Arc::clone(extended)
    }
}
