//! The records of a worksheet. A thread reads the sheet twice: for its columns, then for its rows.

use super::{
    archive::invalid,
    cell::Cell,
    columns::{Column, ColumnSurvey, letters},
    sheet::{Sheet, SheetRow, SheetSettings},
    title::TitleSample,
};
use crate::spool::{
    item::{FileReader, Item},
    table::{Table, TableSettings},
};
use levada_formats::{FormatError, ReadLimits, Result};
use std::{
    fs::File,
    ops::ControlFlow,
    sync::mpsc::{Receiver, SyncSender, sync_channel},
};

/// Rows are handed over in chunks of about this much memory.
const CHUNK_BYTES: usize = 256 * 1024;

enum Message {
    Columns(Vec<Column>),
    Rows(Vec<SheetRow>),
    End,
}

/// Reads a worksheet on a separate thread, which ends when the reader is dropped.
pub(in crate::spool) struct ExcelReader {
    messages: Receiver<Result<Message>>,
    rows: std::vec::IntoIter<SheetRow>,
    /// The sheet's index of each of the table's columns.
    indexes: Vec<u32>,
    table: Table,
    last_row: u32,
}

impl ExcelReader {
    pub(in crate::spool) fn open(
        file: File,
        settings: &SheetSettings,
        table: &TableSettings,
        limits: ReadLimits,
    ) -> Result<Self> {
        let ((sender, messages), own) = (sync_channel(1), settings.clone());
        let fields = table.value.iter().flat_map(|schema| &schema.fields);
        let expected: Vec<String> = fields.map(|field| field.name.clone()).collect();
        let thread = std::thread::Builder::new().name("xlsx-reader".to_owned()).spawn(move || {
            let ended = Sheet::open(file, &own, limits).and_then(|sheet| send_sheet(sheet, &own, &expected, &sender));
            let _ = sender.send(ended.map(|()| Message::End));
        });
        thread.map_err(|cause| FormatError::file(format!("no thread could be started to read it: {cause}")))?;
        let Message::Columns(mut columns) = receive(&messages)? else { return Err(invalid("it has no columns")) };
        if let Some(schema) = table.value.as_ref().filter(|_| !settings.has_header) {
            if let Some(last) = columns.last().filter(|last| last.index as usize >= schema.fields.len()) {
                return Err(FormatError::record(format!(
                    "column {} has values, but `value.schema` has only {} fields",
                    letters(last.index),
                    schema.fields.len()
                )));
            }
            let fields = schema.fields.iter().cloned().zip(0..);
            columns = fields.map(|(field, index)| Column { index, name: field.name, schema: field.schema }).collect();
        }
        let names: Vec<String> = columns.iter().map(|column| column.name.clone()).collect();
        let table = Table::with_types(table, &names, columns.iter().map(|column| column.schema.clone()))?;
        let indexes = columns.iter().map(|column| column.index).collect();
        Ok(Self { messages, rows: Vec::new().into_iter(), indexes, table, last_row: 0 })
    }

    fn item(&self, row: &SheetRow) -> Result<Item> {
        self.table.record(|field, column, parsing| {
            let index = column.and_then(|column| self.indexes.get(column));
            let cell = index.and_then(|index| row.cells.binary_search_by_key(index, |(index, _)| *index).ok());
            let value = match cell.and_then(|at| row.cells.get(at)) {
                Some((_, cell)) => cell.value(&field.schema, parsing),
                None => parsing.json(&field.schema, &serde_json::Value::Null).map_err(FormatError::record),
            };
            value.map_err(|reason| {
                let column = index.map(|index| letters(*index)).unwrap_or_default();
                FormatError::record(format!(
                    "cell {column}{} can't be read as the field {:?}: {reason}",
                    row.number, field.name
                ))
            })
        })
    }
}

impl FileReader for ExcelReader {
    fn next(&mut self) -> Result<Option<Item>> {
        loop {
            if let Some(row) = self.rows.next() {
                self.last_row = row.number;
                return self.item(&row).map(Some);
            }
            let Message::Rows(rows) = receive(&self.messages)? else { return Ok(None) };
            self.rows = rows.into_iter();
        }
    }

    fn offset(&self) -> u64 {
        self.last_row.into()
    }
}

/// The channel closes early only if the library panics on the file.
fn receive(messages: &Receiver<Result<Message>>) -> Result<Message> {
    messages.recv().unwrap_or_else(|_| Err(invalid("its structure is not supported")))
}

/// `expected` are the names of configured fields.
fn send_sheet(
    mut sheet: Sheet,
    settings: &SheetSettings,
    expected: &[String],
    sender: &SyncSender<Result<Message>>,
) -> Result<()> {
    let send =
        |message| if sender.send(Ok(message)).is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) };
    if settings.has_header && settings.skip_rows.is_none() {
        let mut sample = TitleSample::default();
        sheet.for_each_row(|row| sample.add(&row))?;
        sheet.skip_rows = sample.rows_above_header(expected)?;
    }
    let mut survey = ColumnSurvey::new(settings.has_header);
    sheet.for_each_row(|row| {
        survey.add(row);
        ControlFlow::Continue(())
    })?;
    if send(Message::Columns(survey.columns()?)).is_break() {
        return Ok(());
    }
    let (mut chunk, mut bytes) = (Vec::new(), 0);
    sheet.for_each_row(|row| {
        if row.number > survey.header_row() {
            bytes += row.bytes + row.cells.len() * size_of::<(u32, Cell)>();
            chunk.push(row);
        }
        if bytes < CHUNK_BYTES {
            return ControlFlow::Continue(());
        }
        bytes = 0;
        send(Message::Rows(std::mem::take(&mut chunk)))
    })?;
    let _ = send(Message::Rows(chunk));
    Ok(())
}
