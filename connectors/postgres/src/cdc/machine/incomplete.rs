//! Finds the rows whose events lack values: large ones that did not change, and nulls, as Debezium's
//! `ReselectColumnsPostProcessor` has it. These values are read from the tables just before the batch is delivered.

use super::output::{Delivery, Output};
use crate::{
    config::Reselect,
    error::{Error, Result},
    event::{Batch, UNSENT},
    pgoutput::{Cell, Tuple},
    table::{DecodedRow, Table},
};
use levada_connector_api::{Bytes, ErrorKind, Headers, SourceRecord, Value};
use std::sync::Arc;

/// Rows that one query reads.
const QUERY_ROWS: usize = 256;
/// Bytes of values that one query reads, and that make a batch go ahead without an offset.
const QUERY_BYTES: usize = 4 << 20;

/// A row that lacks values.
#[derive(Debug)]
pub(crate) struct IncompleteRow {
    /// Place of its record in the batch.
    record: usize,
    table: Arc<Table>,
    /// The fields of the row's value that have to be read.
    fields: Vec<usize>,
    /// Texts of the key's columns.
    key: Vec<String>,
}

/// Values to be read from one table.
#[derive(Debug)]
pub(crate) struct ReselectRequest {
    /// The table.
    pub table: Arc<Table>,
    /// The fields to read of each row.
    pub fields: Vec<usize>,
    /// Whether the keys are those of the events, and not the table's.
    pub by_event_key: bool,
    /// The key of each row.
    pub keys: Vec<Vec<String>>,
    /// Bytes behind which no further row is kept.
    pub most_bytes: usize,
}

/// The rows that the table has of a request.
#[derive(Debug, Default)]
pub(crate) struct Reselected {
    /// Lines of COPY: a key's place in the request, and the fields.
    pub lines: Vec<Bytes>,
    /// The places of the rows that there was no room for.
    pub unread: Vec<usize>,
}

/// The incomplete rows of the batch.
pub(crate) struct IncompleteRows {
    /// Which values are read; `None` if none are.
    config: Option<Reselect>,
    /// The rows that no request has, in the order of their records.
    rows: Vec<IncompleteRow>,
    /// The rows of the request that is not answered yet.
    asked: Vec<IncompleteRow>,
}

impl IncompleteRows {
    /// None yet.
    pub(crate) fn new(config: Option<Reselect>) -> Self {
        Self { config, rows: Vec::new(), asked: Vec::new() }
    }

    /// What a row lacks. Ask before its event is made.
    pub(crate) fn check(&self, table: &Arc<Table>, mut cells: Tuple<'_>, row: &DecodedRow) -> Option<IncompleteRow> {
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
    pub(crate) fn add(&mut self, row: IncompleteRow, record: usize) {
        self.rows.push(IncompleteRow { record, ..row });
    }

    /// Asks for the first incomplete row, and for further ones of its table. `None` when the batch is complete.
    pub(crate) fn next_request(&mut self) -> Option<ReselectRequest> {
        let (table, by_event_key) = (Arc::clone(&self.rows.first()?.table), self.config.as_ref()?.event_key);
        let near = ..self.rows.len().min(QUERY_ROWS);
        self.asked = self.rows.extract_if(near, |row| Arc::ptr_eq(&row.table, &table)).collect();
        let keys = self.asked.iter().map(|row| row.key.clone()).collect();
        Some(ReselectRequest { table, fields: fields_of(&self.asked), by_event_key, keys, most_bytes: QUERY_BYTES })
    }

    /// Puts the answer's values into the batch. If the batch has grown too large, gives its complete part, which has no offset.
    pub(crate) fn answer(&mut self, answer: Result<Reselected>, output: &mut Output) -> Result<Option<Delivery>> {
        let asked = std::mem::take(&mut self.asked);
        match answer.and_then(|read| fill_in(&asked, &read.lines, &mut output.batch).map(|()| read.unread)) {
            Ok(unread) => {
                let unread = asked.into_iter().enumerate().filter(|(place, _)| unread.contains(place));
                self.rows.extend(unread.map(|(_, row)| row));
                self.rows.sort_by_key(|row| row.record);
            }
            // Another try may find the server, so no value is given up for that.
            Err(error) if error.kind() == ErrorKind::Retriable => return Err(error),
            Err(error) if self.config.as_ref().is_some_and(|config| config.fail) => return Err(error),
            Err(error) => output.warn(error.to_string()),
        }
        Ok(if output.batch.bytes >= QUERY_BYTES { self.take_complete(&mut output.batch) } else { None })
    }

    /// Takes out the records before the first incomplete row.
    fn take_complete(&mut self, batch: &mut Batch) -> Option<Delivery> {
        let count = self.rows.first()?.record;
        for row in &mut self.rows {
            row.record -= count;
        }
        let rest = batch.records.split_off(count);
        let (records, bytes) = (std::mem::replace(&mut batch.records, rest), std::mem::take(&mut batch.bytes));
        Some(Delivery { records, shapes: Vec::new(), offset: None, bytes })
    }
}

/// The fields that any of the rows lacks.
fn fields_of(rows: &[IncompleteRow]) -> Vec<usize> {
    let mut fields: Vec<_> = rows.iter().flat_map(|row| row.fields.iter().copied()).collect();
    fields.sort_unstable();
    fields.dedup();
    fields
}

/// Puts the values of the `lines` into the records of the `asked` rows.
fn fill_in(asked: &[IncompleteRow], lines: &[Bytes], batch: &mut Batch) -> Result<()> {
    let Some(IncompleteRow { table, .. }) = asked.first() else { return Ok(()) };
    let (fields, misfit) = (fields_of(asked), || Error::Protocol("a row that was not requested".to_owned()));
    for line in lines {
        let (place, values) = table.decode_fields(line, &fields).map_err(|error| Error::Data(error.to_string()))?;
        let row = asked.get(place).ok_or_else(misfit)?;
        batch.grow(line.len());
        let record = batch.records.get_mut(row.record).ok_or_else(misfit)?;
        for (field, value) in fields.iter().zip(values).filter(|(field, _)| row.fields.contains(field)) {
            set_after(record, *field, value);
        }
    }
    Ok(())
}

/// Puts a value into a field of an event's `after`, which is the second field of the envelope.
fn set_after(record: &mut SourceRecord, field: usize, value: Value) {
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
