//! Finds the rows whose events lack values: large ones that did not change, and nulls, as Debezium's
//! `ReselectColumnsPostProcessor` has it. The shell reads these values from the tables just before it delivers the batch.

use crate::{
    config::Reselect,
    event::UNSENT,
    pgoutput::{Cell, Tuple},
    table::{DecodedRow, Table},
};
use levada_connector_api::{Headers, SourceRecord, Value};
use std::sync::Arc;

/// A row that lacks values.
#[derive(Debug)]
pub struct IncompleteRow {
    /// Place of its record in the batch.
    pub record: usize,
    /// Its table.
    pub table: Arc<Table>,
    /// The fields of the row's value that have to be read.
    pub fields: Vec<usize>,
    /// Texts of the key's columns.
    pub key: Vec<String>,
}

/// The incomplete rows of the batch.
pub struct IncompleteRows {
    /// Which values are read; `None` if none are.
    pub config: Option<Reselect>,
    /// The rows, in the order of their records.
    pub rows: Vec<IncompleteRow>,
}

impl IncompleteRows {
    /// None yet.
    pub fn new(config: Option<Reselect>) -> Self {
        Self { config, rows: Vec::new() }
    }

    /// What a row lacks. Ask before its event is made.
    pub fn check(&self, table: &Arc<Table>, mut cells: Tuple<'_>, row: &DecodedRow) -> Option<IncompleteRow> {
        let config = self.config.as_ref()?;
        let wanted = |field: &usize| {
            let null = config.nulls && row.values.get(*field).is_some_and(Value::is_null);
            let lacking = null || (config.unavailable && row.unavailable().contains(field));
            lacking && config.column(&table.id.schema, &table.id.name, table.field_column(*field))
        };
        let fields: Vec<_> = (0..row.values.len()).filter(wanted).collect();
        let places = table.row_key(config.event_key);
        if fields.is_empty() || places.is_empty() {
            return None;
        }
        let mut texts = Vec::with_capacity(cells.len());
        while let Ok(Some(cell)) = cells.next() {
            texts.push(cell);
        }
        let text = |(place, _): &(usize, String)| match texts.get(*place) {
            Some(Cell::Text(text)) => Some(String::from_utf8_lossy(text).into_owned()),
            _ => None,
        };
        let key = places.iter().map(text).collect::<Option<_>>()?;
        Some(IncompleteRow { record: 0, table: Arc::clone(table), fields, key })
    }

    /// Notes a row whose event is at this place of the batch.
    pub fn add(&mut self, row: IncompleteRow, record: usize) {
        self.rows.push(IncompleteRow { record, ..row });
    }
}

/// Puts a value into a field of an event's `after`, which is the second field of the envelope.
pub fn set_after(record: &mut SourceRecord, field: usize, value: Value) {
    if let Value::Struct(envelope) = &mut record.value
        && let Some(Value::Struct(row)) = Arc::make_mut(envelope).values.get_mut(1)
        && let Some(old) = Arc::make_mut(row).values.get_mut(field)
    {
        *old = value;
        let name = row.schema.fields.get(field).map_or("", |field| &field.name);
        mark_as_sent(&mut record.headers, name);
    }
}

/// Takes a field off the header that lists the fields without a value.
fn mark_as_sent(headers: &mut Headers, name: &str) {
    if !headers.iter().any(|header| header.key == *UNSENT) {
        return;
    }
    headers.to_mut().retain_mut(|header| match &mut header.value {
        Value::Array(names) if header.key == *UNSENT => {
            names.retain(|other| !matches!(other, Value::String(other) if *other == *name));
            !names.is_empty()
        }
        _ => true,
    });
}
