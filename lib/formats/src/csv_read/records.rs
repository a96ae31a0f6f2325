//! Reads the rows of a CSV file with a header as structs of strings.

use super::{Cell, CsvReadOptions, CsvReader};
use crate::{
    Datum, ReadLimits, Result,
    codec::{EmptyRows, RecordReader},
};
use encoding_rs::Encoding;
use levada_connector_api::{Schema, SchemaType, Value};
use std::{io::Read, sync::Arc};

/// Returns a struct for each row. An unquoted empty field is null, matching the CSV writer.
pub(crate) struct CsvRecords {
    rows: CsvReader,
    schema: Arc<Schema>,
}

impl CsvRecords {
    /// Reads the header, and detects the separator unless it is given.
    pub(crate) fn new(
        input: Box<dyn Read + Send>,
        separator: Option<u8>,
        encoding: Option<&'static Encoding>,
        limits: ReadLimits,
    ) -> Result<Self> {
        let mut options = CsvReadOptions { header: true, encoding, limits, ..CsvReadOptions::default() };
        if let Some(separator) = separator {
            (options.dialect.separator, options.separator_given) = (separator, true);
        }
        let rows = CsvReader::new(input, &options)?;
        let text = Arc::new(Schema::new(SchemaType::String).optional());
        let schema = Schema::structure(rows.columns().iter().map(|name| (name.as_str(), Arc::clone(&text))));
        Ok(Self { rows, schema: Arc::new(schema) })
    }
}

impl RecordReader for CsvRecords {
    fn next(&mut self) -> Result<Option<Datum>> {
        let Some(row) = self.rows.next_row()? else { return Ok(None) };
        let value = |field: Cell| {
            if field.text.is_empty() && !field.quoted { Value::Null } else { Value::string(field.text) }
        };
        let values = row.cells().map(value).collect();
        Ok(Some((Some(Arc::clone(&self.schema)), Value::structure(Arc::clone(&self.schema), values))))
    }

    fn empty_rows(&self) -> Option<EmptyRows> {
        self.rows.empty_rows()
    }
}
