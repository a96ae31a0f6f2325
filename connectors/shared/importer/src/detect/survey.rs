//! The first pass through a table, which profiles every cell.

use super::{
    column::{Column, distinct_names, header_name, kind_name},
    format::TableFormat,
    keys::Detection,
    remarks::{self, Evidence},
    text_rows::{TextRow, TextRows},
    topic_columns::TopicColumns,
};
use crate::{input::RawFile, versions::RowHash};
use levada_connector_api::Diagnostic;
use levada_formats::{
    FormatError, ReadLimits, Result, ValueSize,
    typing::cells::{ColumnProfile, ColumnType},
};
use std::{collections::HashMap, sync::Arc};

/// Limits that keep a table's schema and its stored columns within one record each (invariant 9).
const MAX_COLUMNS: usize = 4000;
const MAX_HEADER_BYTES: usize = 128 * 1024;

/// What the rows so far show about a table.
pub(crate) struct Survey {
    detection: Arc<Detection>,
    format: TableFormat,
    limits: ReadLimits,
    rows: TextRows,
    profiles: Vec<ColumnProfile>,
    first_row: Option<TextRow>,
    /// The last line that is labelled as a total.
    totals_line: Option<u64>,
}

impl Survey {
    pub(crate) fn open(
        file: &RawFile,
        format: TableFormat,
        detection: &Arc<Detection>,
        limits: ReadLimits,
    ) -> Result<Self> {
        let rows = TextRows::open(file, format, detection, limits)?;
        let profiles = vec![ColumnProfile::default(); rows.header.as_ref().map_or(0, TextRow::width)];
        Ok(Self {
            detection: Arc::clone(detection),
            format,
            limits,
            rows,
            profiles,
            first_row: None,
            totals_line: None,
        })
    }

    /// Profiles the next row, and returns its size; `None` at the end.
    pub(crate) fn add_next(&mut self) -> Result<Option<ValueSize>> {
        if !self.rows.advance()? {
            return Ok(None);
        }

        let row = &self.rows.row;
        if self.profiles.len() < row.width() {
            self.profiles.resize_with(row.width(), ColumnProfile::default);
        }
        for (profile, cell) in self.profiles.iter_mut().zip(row.cells()) {
            profile.add(&self.rows.parser, cell, row.line);
        }

        if self.first_row.is_none() {
            self.first_row = Some(row.clone());
        } else if remarks::has_totals_label(row) {
            self.totals_line = Some(row.line);
        }
        Ok(Some(row.size()))
    }

    /// The hashes of the last row.
    pub(crate) fn row_hash(&self) -> RowHash {
        let name = |index| self.rows.header.as_ref().map_or("", |header| header.cell(index).text);
        RowHash::of_cells(self.rows.row.cells().enumerate().map(|(index, cell)| (name(index), cell)))
    }

    /// The line of the last row.
    pub(crate) fn line(&self) -> u64 {
        self.rows.row.line
    }

    /// The columns. Each keeps the type that it has in `known`, if that type holds its cells.
    pub(crate) fn columns(&self, known: &TopicColumns) -> Result<Vec<Column>> {
        let mut header: Vec<_> =
            self.rows.header.iter().flat_map(TextRow::cells).map(|cell| header_name(cell.text)).collect();
        header.resize(self.profiles.len(), String::new());

        // A sink has no column for a name that differs from another only in case.
        let spellings: HashMap<_, _> = known.names().map(|name| (name.to_lowercase(), name)).collect();

        let mut columns = Vec::new();
        for (index, name) in distinct_names(&header).into_iter().enumerate() {
            if !header[index].is_empty() || !self.profiles[index].is_empty() {
                let name = spellings.get(&name.to_lowercase()).map_or(name, |known| (*known).clone());
                columns.push(self.column(index, name, known)?);
            }
        }

        if columns.len() > MAX_COLUMNS || header.iter().map(String::len).sum::<usize>() > MAX_HEADER_BYTES {
            return Err(FormatError::file(format!(
                "it has more than {MAX_COLUMNS} columns, or a header of more than {MAX_HEADER_BYTES} bytes: split it"
            )));
        }
        Ok(columns)
    }

    fn column(&self, index: usize, name: String, known: &TopicColumns) -> Result<Column> {
        let profile = &self.profiles[index];
        let previous = known.type_of(&name);
        let declared = self.detection.declared.get(&name.to_lowercase()).copied();

        let notation = previous.and_then(|previous| previous.notation);
        let preferred = declared.map(|kind| ColumnType { kind, notation }).or(previous);
        let (detected, mut text_reason) = profile.decide(self.rows.parser.decimal_mark, preferred);

        if let Some(declared) = declared {
            if declared != detected.kind {
                let detail = text_reason
                    .map(|(reason, example)| format!(", or note that {}", remarks::explain(reason, &example)));
                return Err(FormatError::record(format!(
                    "not all values of the column {name:?} fit the type {}: correct `column.types`{}",
                    kind_name(declared),
                    detail.unwrap_or_default()
                )));
            }
            text_reason = None;
        }
        Ok(Column { index, name, detected, is_empty: profile.is_empty(), text_reason })
    }

    /// What the user should check in a table with these columns.
    pub(crate) fn findings(&self, columns: &[Column], known: &TopicColumns) -> Vec<Diagnostic> {
        let evidence = Evidence {
            detection: &self.detection,
            format: self.format,
            rows: &self.rows,
            profiles: &self.profiles,
            first_row: self.first_row.as_ref(),
            totals_line: self.totals_line,
            columns,
        };
        evidence.findings(known)
    }

    /// The rows for the second pass.
    pub(crate) fn reopen(&mut self, file: &RawFile) -> Result<TextRows> {
        self.rows.close();
        TextRows::open(file, self.format, &self.detection, self.limits)
    }
}
