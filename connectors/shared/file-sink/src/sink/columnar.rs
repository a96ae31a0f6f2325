//! Splits the records of Parquet files into columns as they arrive (ADR 19).
//!
//! Such records are neither cloned nor measured, and their batch is freed while it is still in the CPU's cache. The writer
//! thread only encodes and compresses.

use super::{Content, Settings, content::Rows, descriptions::Renamer};
use crate::native::Rewriter;
use levada_connector_api::{
    Schema,
    block::{RecordRef, StructRef, ValueRef},
};
use levada_formats::{ParquetColumns, ParquetSplitter};
use std::sync::Arc;

/// Fills the columns of one partition's files, which share its plans.
#[derive(Debug)]
pub(super) struct Columnar {
    content: Content,
    /// Set while any column is stored under another name.
    pub renamer: Option<Renamer>,
    rewriter: Option<Rewriter>,
    rows: Rows,
    splitter: ParquetSplitter,
}

impl Columnar {
    /// `None` unless the files [are buffered as columns](Settings::columnar_kind).
    pub(super) fn new(settings: &Settings) -> Option<Self> {
        let (kind, options) = settings.columnar_kind()?;
        Some(Self {
            content: kind.content.clone(),
            renamer: None,
            rewriter: settings.rewriter(kind),
            rows: Rows::default(),
            splitter: ParquetSplitter::new(options),
        })
    }

    /// Adds a record to a file. `None` if the file cannot hold it.
    pub(super) fn push(&mut self, record: RecordRef<'_>, file: &mut ParquetColumns) -> Option<()> {
        if matches!(self.content, Content::Value) {
            let ValueRef::Struct(row) = record.value() else { return None };
            return self.push_rows(record.value_schema().unwrap_or(row.schema()), &[row], file).map(drop);
        }

        let mut record = record.unpack();
        if let Some(renamer) = &mut self.renamer {
            renamer.apply(record.to_mut());
        }

        let (schema, value) = match &mut self.rewriter {
            None => self.content.of(&record, &mut self.rows).ok()?,
            Some(rewriter) => self.content.of(&rewriter.rewrite(&record).ok()?, &mut self.rows).ok()?,
        };
        self.splitter.push(file, schema.as_ref(), (&value).into())
    }

    /// Adds the values of records to a file that holds only values. See [`ParquetSplitter::push_rows`].
    pub(super) fn push_rows(
        &mut self,
        schema: &Arc<Schema>,
        rows: &[StructRef<'_>],
        file: &mut ParquetColumns,
    ) -> Option<usize> {
        // Columns are filled by position, so the rows keep their own schema.
        let schema = self.renamer.as_mut().map_or(schema, |renamer| renamer.row_schema(schema));

        match &mut self.rewriter {
            Some(rewriter) => rewriter.push_rows(schema, rows, &mut self.splitter, file),
            None => self.splitter.push_rows(file, schema, rows, |field, rows, index| field.copy(rows, index)),
        }
    }
}
