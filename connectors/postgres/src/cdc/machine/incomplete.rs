//! Finds the rows whose events lack values (unchanged large values and nulls), like Debezium's
//! `ReselectColumnsPostProcessor`. These values are read from the tables just before the batch is delivered.

use super::output::{Delivery, Output};
use crate::{
    config::Reselect,
    error::{Error, Result},
    event::{Batch, UNSENT},
    pgoutput::Tuple,
    table::{DecodedRow, Table},
};
use levada_connector_api::{Bytes, ErrorKind, Headers, SourceRecord, Value};
use levada_connector_cdc::{StreamEvent, Unlogged, mirror::Reload};
use std::{collections::HashSet, sync::Arc};

/// Rows that one query reads.
const QUERY_ROWS: usize = 256;
/// The maximum bytes of values that one query reads. A batch of this size is delivered early, without an offset.
const QUERY_BYTES: usize = 4 << 20;

/// A row that lacks values.
#[derive(Debug)]
pub(crate) struct IncompleteRow {
    /// The index of its record in the batch.
    record: usize,
    table: Arc<Table>,
    /// The fields of the row's value that have to be read.
    fields: Vec<usize>,
    /// The key's columns as text.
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
    /// The byte limit, after which further rows are not kept.
    pub max_bytes: usize,
    /// The transactions that the query has to see.
    pub xids: Vec<u32>,
}

/// The rows that the table returned for a request.
#[derive(Debug, Default)]
pub(crate) struct Reselected {
    /// Lines of COPY output: the key's index in the request, and the fields.
    pub lines: Vec<Bytes>,
    /// The indexes of the rows that exceeded the byte limit.
    pub unread: Vec<usize>,
}

/// The incomplete rows of the batch.
pub(crate) struct IncompleteRows {
    /// Which values are read; `None` if none are.
    config: Option<Reselect>,
    /// The rows that are not requested yet, in the order of their records.
    rows: Vec<IncompleteRow>,
    /// The rows of the request that is in flight.
    in_flight: Vec<IncompleteRow>,
    /// The OID of a mirrored table whose values could not be read.
    pub failed: Option<u32>,
    /// The OIDs of the mirrored tables whose copies have skipped the insert of a key change, and so may lack a row.
    with_skipped_inserts: HashSet<u32>,
}

impl IncompleteRows {
    pub(crate) fn new(config: Option<Reselect>) -> Self {
        Self { config, rows: Vec::new(), in_flight: Vec::new(), failed: None, with_skipped_inserts: HashSet::new() }
    }

    /// Finds the values that a row lacks. Call this before its event is built. An unchanged large key is only in the `old` row.
    pub(crate) fn check(
        &self,
        table: &Arc<Table>,
        cells: Tuple<'_>,
        old: Option<Tuple<'_>>,
        row: &DecodedRow,
    ) -> Option<IncompleteRow> {
        let config = self.config.as_ref()?;
        let wanted = |field: &usize| {
            let null = config.nulls && row.values.get(*field).is_null();
            let lacking = null || (config.unavailable && row.unavailable().contains(field));
            lacking && config.column(&table.id.schema, &table.id.name, table.field_column(*field))
        };
        let fields: Vec<_> = (0..row.values.len()).filter(wanted).collect();
        let places = table.row_key(config.event_key);
        if fields.is_empty() || places.is_empty() {
            return None;
        }
        let text = |(place, _): &(usize, String)| {
            Some(String::from_utf8_lossy(cells.text(*place).or_else(|| old?.text(*place))?).into_owned())
        };
        let key = places.iter().map(text).collect::<Option<_>>()?;
        Some(IncompleteRow { record: 0, table: Arc::clone(table), fields, key })
    }

    /// Registers a row whose event has this index in the batch.
    pub(crate) fn add(&mut self, row: IncompleteRow, record: usize) {
        self.rows.push(IncompleteRow { record, ..row });
    }

    /// Requests the first incomplete row, and further rows of its table. `None` if the batch is complete.
    pub(crate) fn next_request(&mut self) -> Option<ReselectRequest> {
        let (table, by_event_key) = (Arc::clone(&self.rows.first()?.table), self.config.as_ref()?.event_key);
        let near = ..self.rows.len().min(QUERY_ROWS);
        self.in_flight = self.rows.extract_if(near, |row| Arc::ptr_eq(&row.table, &table)).collect();
        let keys = self.in_flight.iter().map(|row| row.key.clone()).collect();
        Some(ReselectRequest {
            table,
            fields: fields_of(&self.in_flight),
            by_event_key,
            keys,
            max_bytes: QUERY_BYTES,
            xids: Vec::new(),
        })
    }

    /// Puts the response's values into the batch. If the batch has grown too large, returns its complete part, which
    /// has no offset. `may_lack_rows` says whether the copy of a mirrored table may lack the rows that these events change.
    pub(crate) fn handle_response(
        &mut self,
        response: Result<Reselected>,
        output: &mut Output,
        may_lack_rows: impl Fn(u32) -> bool,
    ) -> Result<Option<Delivery>> {
        let in_flight = std::mem::take(&mut self.in_flight);
        match response.and_then(|read| Ok((fill_in(&in_flight, &read.lines, &mut output.batch)?, read.unread))) {
            Ok((filled, unread)) => {
                let mirrored = in_flight.first().and_then(|row| row.table.mirrored.as_ref());
                if let Some(oid) = mirrored.map(|table| table.oid) {
                    // A sink cannot insert an incomplete row. These rows no longer exist, so their deletes follow.
                    let is_gone = |place: &usize| !filled.contains(place) && !unread.contains(place);
                    for (_, row) in in_flight.iter().enumerate().filter(|(place, _)| is_gone(place)) {
                        let Some(record) = output.batch.records.get_mut(row.record) else { continue };
                        let headers = &mut record.to_mut().headers;
                        if headers.iter().any(|header| header.key == *"__debezium.oldkey") {
                            self.with_skipped_inserts.insert(oid);
                        }
                        if may_lack_rows(oid) || self.with_skipped_inserts.contains(&oid) {
                            headers.to_mut().push(Reload::Skip.header());
                        }
                    }
                }
                let unread = in_flight.into_iter().enumerate().filter(|(place, _)| unread.contains(place));
                self.rows.extend(unread.map(|(_, row)| row));
                self.rows.sort_by_key(|row| row.record);
            }
            // A retry may succeed, so the values are not abandoned.
            Err(error) if error.kind() == ErrorKind::Retriable => return Err(error),
            Err(error) if self.config.as_ref().is_some_and(|config| config.fail) => return Err(error),
            Err(error) => {
                self.failed = in_flight.first().and_then(|row| Some(row.table.mirrored.as_ref()?.oid));
                match self.failed {
                    Some(_) => output.inform(format!("{error}; the table is reloaded")),
                    None => {
                        output.warn(error.to_string());
                        // The events keep their placeholders (invariant 17).
                        if let Some(row) = in_flight.first() {
                            output.note(&row.table.id, StreamEvent::Unlogged(Unlogged::Skipped));
                        }
                    }
                }
            }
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
        Some(Delivery { records, table_schemas: Vec::new(), copies: Vec::new(), offset: None, bytes })
    }
}

/// The fields that any of the rows lacks.
fn fields_of(rows: &[IncompleteRow]) -> Vec<usize> {
    let mut fields: Vec<_> = rows.iter().flat_map(|row| row.fields.iter().copied()).collect();
    fields.sort_unstable();
    fields.dedup();
    fields
}

/// Puts the values of `lines` into the records of the rows in `in_flight`. Returns the indexes of those rows.
fn fill_in(in_flight: &[IncompleteRow], lines: &[Bytes], batch: &mut Batch) -> Result<Vec<usize>> {
    let mut filled = Vec::with_capacity(lines.len());
    let Some(IncompleteRow { table, .. }) = in_flight.first() else { return Ok(filled) };
    let (fields, misfit) = (fields_of(in_flight), || Error::Protocol("a row that was not requested".to_owned()));
    for line in lines {
        let (place, values) = table.decode_fields(line, &fields).map_err(|error| Error::Data(error.to_string()))?;
        let row = in_flight.get(place).ok_or_else(misfit)?;
        batch.grow(line.len());
        let record = batch.records.get_mut(row.record).ok_or_else(misfit)?.to_mut();
        for (field, value) in fields.iter().zip(values).filter(|(field, _)| row.fields.contains(field)) {
            set_after(record, *field, value);
        }
        filled.push(place);
    }
    Ok(filled)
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

/// Removes a field from the header that lists the fields without a value.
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
