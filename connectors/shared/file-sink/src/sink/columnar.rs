//! Splits the records of Parquet files into columns as they arrive (ADR 19).
//!
//! Such records are neither cloned nor measured, and their batch is freed while it is still in the CPU's cache. The writer
//! thread only encodes and compresses.

use super::{Content, Settings, content::Rows};
use crate::native::Rewriter;
use levada_connector_api::block::RecordRef;
use levada_formats::{ParquetColumns, ParquetSplitter};

/// Fills the columns of one partition's files, which share its plans.
#[derive(Debug)]
pub(super) struct Columnar {
    content: Content,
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
            rewriter: settings.rewriter(kind),
            rows: Rows::default(),
            splitter: ParquetSplitter::new(options),
        })
    }

    /// Adds a record to a file. `None` if the file cannot hold it.
    pub(super) fn push(&mut self, record: RecordRef<'_>, file: &mut ParquetColumns) -> Option<()> {
        let (schema, value) = match (&mut self.rewriter, &self.content) {
            (None, Content::Value) => return self.splitter.push(file, record.value_schema(), record.value()),
            (Some(rewriter), Content::Value) => return rewriter.push_value(record, &mut self.splitter, file),
            (None, content) => content.of(&record.unpack(), &mut self.rows).ok()?,
            (Some(rewriter), content) => content.of(&rewriter.rewrite(&record.unpack()).ok()?, &mut self.rows).ok()?,
        };
        self.splitter.push(file, schema.as_ref(), (&value).into())
    }
}
