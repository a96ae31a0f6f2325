//! The plan of a table: its schemas, and how a decoded row becomes a key and a value.

use super::filter::TableFilter;
use crate::{
    binlog::TableName,
    datatype::{Codec, Column, ColumnError, decode_text_row},
    error::{Error, Result},
    net::Row,
};
use levada_connector_api::{
    Schema, Str, Value,
    packed::{self, Part, RecordTemplate, RowBuffer},
};
use levada_connector_debezium::{
    mask::Mask,
    redaction::Treatment,
    row_event::{Operation, is_same_key_value},
};
use levada_table_format::records::ResyncMark;
use levada_table_sync::source::reader::row_identity;
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

/// The plan of a table. A decoded row has one value for each of its columns.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    /// `database.table`.
    pub name: String,
    pub database: Str,
    pub short_name: Str,
    pub topic: Arc<str>,
    pub columns: Vec<Column>,
    /// The columns that nothing needs are skipped, and null.
    pub codecs: Vec<Codec>,
    /// The columns that identify and order its rows.
    pub primary_key: Vec<usize>,
    /// Whether a rule hides one of them, outside a mirror. No offset or signal may then hold their values (invariant 16).
    pub has_hidden_primary_key: bool,
    /// The schema and the columns of its events' key.
    pub key: Option<(Arc<Schema>, Vec<usize>)>,
    /// The hash of each of those columns, if it has one.
    pub key_masks: Vec<Option<Mask>>,
    /// The column and the mask of each field of a row's value. `None` if the value has all columns, unchanged.
    pub fields: Option<Vec<(usize, Option<Mask>)>>,
    /// The treatment of each of those fields.
    pub treatments: Vec<Treatment>,
    pub value_schema: Arc<Schema>,
    pub envelope_schema: Arc<Schema>,
    /// The template of each operation in the stream, built for its first event. The plan must not change after that.
    pub templates: [OnceLock<Arc<RecordTemplate>>; Operation::COUNT],
    /// What it has as the plan of a copy, with `preset=mirror`.
    pub mirrored: Option<Mirrored>,
    pub fallback: Fallback,
    pub filter: TableFilter,
}

/// The state of `text.fallback.enabled` in one plan.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fallback {
    /// The columns whose schemas are numbers, but whose codecs may return strings.
    pub candidates: Vec<usize>,
    /// The columns that have become text.
    pub texts: Vec<usize>,
    /// The plan that has replaced this one, with one more text column.
    pub next: OnceLock<Box<Table>>,
}

/// What only the plan of a mirrored table has.
#[derive(Clone, Debug)]
pub(crate) struct Mirrored {
    /// The table's id.
    pub id: u64,
    /// The version of its copy.
    pub version: u64,
    /// A hash of its row schema, without that version.
    pub fingerprint: u64,
    /// Whether mirroring sinks skip its rows, because a resynchronization follows.
    pub is_skipped: bool,
    /// The mark of its records.
    pub mark: Option<ResyncMark>,
}

impl Table {
    pub(crate) fn table_name(&self) -> TableName {
        TableName { database: self.database.to_string(), table: self.short_name.to_string() }
    }

    /// The columns that the catalog has too, with their indexes.
    pub(crate) fn visible_columns(&self) -> impl Iterator<Item = (usize, &Column)> {
        self.columns.iter().enumerate().filter(|(_, column)| !column.is_hidden())
    }

    /// A row without the columns that only the binlog has.
    pub(crate) fn visible_values(&self, row: Vec<Value>) -> Vec<Value> {
        row.into_iter().zip(&self.columns).filter(|(_, column)| !column.is_hidden()).map(|(value, _)| value).collect()
    }

    /// Sets the mark of a mirrored table's next records.
    pub(crate) fn set_mark(&mut self, mark: Option<ResyncMark>) {
        self.mirrored.iter_mut().for_each(|own| own.mark = mark);
        self.templates = Default::default();
    }

    /// The index of a column's field in a row's value.
    pub(crate) fn field_of(&self, column: usize) -> Option<usize> {
        self.fields.as_ref().map_or(Some(column), |fields| fields.iter().position(|(own, _)| *own == column))
    }

    /// Whether a row's value has a column, without a mask.
    pub(crate) fn is_intact(&self, column: usize) -> bool {
        self.fields.as_ref().is_none_or(|fields| fields.iter().any(|(own, mask)| *own == column && mask.is_none()))
    }

    pub(crate) fn key_schema(&self) -> Option<Arc<Schema>> {
        self.key.as_ref().map(|(schema, _)| Arc::clone(schema))
    }

    /// The key of a row's events.
    pub(crate) fn key_of(&self, row: &[Value]) -> Value {
        let Some((schema, _)) = &self.key else { return Value::Null };
        Value::structure(Arc::clone(schema), self.key_values(row))
    }

    fn key_values(&self, row: &[Value]) -> Vec<Value> {
        let mut values = self.key.as_ref().map(|(_, columns)| pick(row, columns)).unwrap_or_default();
        for (value, mask) in values.iter_mut().zip(&self.key_masks) {
            if let Some(mask) = mask {
                *value = mask.apply(std::mem::take(value));
            }
        }
        values
    }

    /// Whether an update has changed the key of a row's events.
    pub(crate) fn has_other_key(&self, before: &[Value], after: &[Value]) -> bool {
        let values = |index: &usize| before.get(*index).zip(after.get(*index));
        self.key
            .iter()
            .flat_map(|(_, columns)| columns)
            .filter_map(values)
            .any(|(old, new)| !is_same_key_value(old, new))
    }

    /// The key within [`Self::cells_of`], and the number of cells that only the key has.
    pub(crate) fn key_cells(&self) -> (Part, usize) {
        match (&self.key, &self.fields) {
            (None, _) => (Part::NULL, 0),
            (Some((schema, columns)), None) => {
                (Part::Struct(Arc::clone(schema), columns.iter().copied().map(Part::Cell).collect()), 0)
            }
            (Some((schema, columns)), Some(fields)) => (Part::cells(schema, fields.len()), columns.len()),
        }
    }

    /// The cells of a row's fields, of its key and of its `old` fields, with capacity for more cells and bytes.
    pub(crate) fn cells_of(
        &self,
        buffer: &mut RowBuffer,
        row: Vec<Value>,
        old: Vec<Value>,
        (more_cells, more_bytes): (usize, usize),
    ) -> packed::Row {
        let key = if self.fields.is_some() { self.key_values(&row) } else { Vec::new() };
        let fields = self.fields_of(row);

        let count = fields.len() + key.len() + old.len();
        let bytes = copied_bytes(&fields) + copied_bytes(&key) + copied_bytes(&old);
        let mut cells = buffer.row(count + more_cells, bytes + more_bytes);

        cells.extend(fields);
        cells.extend(key);
        cells.extend(old);
        cells
    }

    /// A row as `before` or `after`.
    pub(crate) fn value_of(&self, row: Vec<Value>) -> Value {
        Value::structure(Arc::clone(&self.value_schema), self.fields_of(row))
    }

    /// The fields of that value.
    pub(crate) fn fields_of(&self, mut row: Vec<Value>) -> Vec<Value> {
        if let Some(fields) = &self.fields {
            let field = |(column, mask): &(usize, Option<Mask>)| {
                let value = row.get_mut(*column).map(std::mem::take).unwrap_or_default();
                match mask {
                    Some(mask) => mask.apply(value),
                    None => value,
                }
            };
            row = fields.iter().map(field).collect();
        }
        row
    }

    /// Identifies a row by the values of its primary key, whether it comes from a query or from the binlog.
    pub(crate) fn identity(&self, row: &[Value]) -> Vec<u8> {
        row_identity(&pick(row, &self.primary_key))
    }

    /// Decodes a row of [`Self::select`].
    pub(crate) fn decode(&self, row: &Row) -> Result<Vec<Value>> {
        decode_text_row(&self.codecs, row.packet()).map_err(|error| self.invalid(&error))
    }

    pub(crate) fn invalid(&self, error: &ColumnError) -> Error {
        let column = self.columns.get(error.column).map_or("", |column| &column.name);
        Error::Data(format!(
            "column {column} of table {} has a value that cannot be converted: {}",
            self.name, error.source
        ))
    }

    pub(crate) fn key_columns(&self) -> impl Iterator<Item = &Column> {
        self.primary_key.iter().filter_map(|index| self.columns.get(*index))
    }

    /// The names and types of the primary key's columns. A cursor is valid only while they stay the same.
    pub(crate) fn key_signature(&self) -> Vec<String> {
        let collation = |column: &Column| column.declared.as_ref().and_then(|declared| declared.collation.clone());
        let part = |column: &Column| {
            format!("{} {} {}", column.name, column.sql_type(), collation(column).unwrap_or_default())
        };
        self.key_columns().map(part).collect()
    }
}

/// Gives the columns of a [`Table::key_signature`] their new `names`, which are keyed by the old ones in lowercase.
pub(crate) fn rename_in_signature(signature: &mut [String], names: &BTreeMap<String, String>) {
    for part in signature {
        // A name may have spaces. A wrong guess only makes the read begin again.
        let renamed = |(end, _): (usize, &str)| {
            let (name, rest) = part.split_at(end);
            Some(format!("{}{rest}", names.get(&name.to_lowercase())?))
        };

        if let Some(renamed) = part.rmatch_indices(' ').find_map(renamed) {
            *part = renamed;
        }
    }
}

/// The approximate size of a row's values.
pub(crate) fn row_bytes(row: &[Value]) -> usize {
    let bytes = |value: &Value| match value {
        Value::String(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Struct(fields) => row_bytes(&fields.values),
        Value::Array(items) => row_bytes(items),
        _ => 8,
    };
    row.iter().map(bytes).sum()
}

/// The bytes that a packed row copies from these values.
fn copied_bytes(values: &[Value]) -> usize {
    let bytes = |value: &Value| match value {
        Value::String(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        _ => 0,
    };
    values.iter().map(bytes).filter(|bytes| *bytes <= packed::Row::MAX_COPIED_BYTES).sum()
}

fn pick(row: &[Value], columns: &[usize]) -> Vec<Value> {
    columns.iter().map(|column| row.get(*column).cloned().unwrap_or_default()).collect()
}
