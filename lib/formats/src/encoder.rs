//! Encodes values into the bytes of a file.

use crate::{Compression, Compressor, CsvOptions, FormatWriter, JsonOptions, Result, avro, bytes_format, csv, json};
use levada_connector_api::{Bytes, Schema, Value};
use std::sync::Arc;

/// A file format and its options.
#[derive(Clone, Debug)]
pub enum Format {
    /// JSON, a value for each line or one array.
    Json(JsonOptions),
    /// An Avro object container file.
    Avro(avro::AvroOptions),
    /// Apache Parquet; values are structs.
    #[cfg(feature = "parquet")]
    Parquet(crate::ParquetOptions),
    /// Comma-separated values.
    Csv(CsvOptions),
    /// Bytes and strings unchanged, each followed by a separator.
    Bytes {
        /// What follows each value.
        separator: Bytes,
    },
}

impl Format {
    /// The file extension, before that of the compression: `.json`, `.avro`, `.snappy.parquet`, `.csv`, `.bin`.
    pub fn extension(&self) -> &'static str {
        match self {
            Self::Json(_) => ".json",
            Self::Avro(_) => ".avro",
            #[cfg(feature = "parquet")]
            Self::Parquet(options) => options.extension(),
            Self::Csv(_) => ".csv",
            Self::Bytes { .. } => ".bin",
        }
    }

    /// Whether all values of a file must have one schema, so that another schema needs another file.
    pub fn has_one_schema(&self) -> bool {
        self.compresses() || matches!(self, Self::Csv(_))
    }

    /// Whether the format compresses by itself, so that a file must not be compressed once more.
    pub fn compresses(&self) -> bool {
        match self {
            Self::Avro(_) => true,
            #[cfg(feature = "parquet")]
            Self::Parquet(_) => true,
            _ => false,
        }
    }

    /// Starts a file.
    pub fn writer(&self) -> Box<dyn FormatWriter> {
        match self {
            Self::Json(options) => Box::new(json::JsonWriter::new(*options)),
            Self::Avro(options) => Box::new(avro::AvroWriter::new(options.clone())),
            #[cfg(feature = "parquet")]
            Self::Parquet(options) => Box::new(crate::parquet::ParquetWriter::new(*options)),
            Self::Csv(options) => Box::new(csv::CsvWriter::new(options.clone())),
            Self::Bytes { separator } => Box::new(bytes_format::BytesWriter::new(separator.clone())),
        }
    }
}

#[cfg(feature = "parquet")]
fn as_parquet(writer: &mut dyn FormatWriter) -> Result<&mut crate::parquet::ParquetWriter> {
    let parquet = (writer as &mut dyn std::any::Any).downcast_mut();
    parquet.ok_or_else(|| crate::FormatError::file("only Parquet files have columns"))
}

/// Bytes of a format that are gathered before they are compressed.
const BLOCK: usize = 64 * 1024;

/// Turns values into the bytes of one file, compressed as asked.
pub struct FileEncoder {
    writer: Box<dyn FormatWriter>,
    compressor: Compressor,
    plain: Vec<u8>,
    written: u64,
}

impl FileEncoder {
    /// Starts a file. `level` is the compression level, and `None` selects the default.
    pub fn new(format: &Format, compression: Compression, level: Option<i32>) -> Result<Self> {
        let compressor = Compressor::new(compression, level)?;
        Ok(Self { writer: format.writer(), compressor, plain: Vec::new(), written: 0 })
    }

    /// Encodes the next value, and appends any finished output to `out`. A [`crate::FormatError::Record`] leaves the file as
    /// it was before that value.
    pub fn write(&mut self, schema: Option<&Arc<Schema>>, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        self.encode(1, out, |writer, out| writer.write(schema, value, out))
    }

    /// As [`Self::write`], for the next values of a Parquet file.
    #[cfg(feature = "parquet")]
    pub fn write_rows(&mut self, rows: crate::ParquetRows, out: &mut Vec<u8>) -> Result<()> {
        self.encode(rows.count() as u64, out, |writer, out| as_parquet(writer)?.write_rows(rows, out))
    }

    /// Ends the current row group of a Parquet file, and frees its memory.
    #[cfg(feature = "parquet")]
    pub fn end_row_group(&mut self, out: &mut Vec<u8>) -> Result<()> {
        self.encode(0, out, |writer, out| as_parquet(writer)?.end_row_group(out))
    }

    /// Adds an entry to the footer of a Parquet file that has values. The other formats have no footer, and ignore it.
    #[cfg(feature = "parquet")]
    pub fn add_to_footer(&mut self, key: &str, value: String) {
        if let Ok(writer) = as_parquet(&mut *self.writer) {
            writer.add_to_footer(key, value);
        }
    }

    fn encode(
        &mut self,
        values: u64,
        out: &mut Vec<u8>,
        write: impl FnOnce(&mut dyn FormatWriter, &mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        if self.compressor.is_none() {
            write(&mut *self.writer, out)?;
        } else {
            write(&mut *self.writer, &mut self.plain)?;
            if self.plain.len() >= BLOCK {
                self.compressor.write(&self.plain, out)?;
                self.plain.clear();
            }
        }
        self.written += values;
        Ok(())
    }

    /// How many values the file has.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Approximately how many bytes are buffered and not yet in `out`.
    pub fn held(&self) -> usize {
        self.writer.held() + self.plain.len()
    }

    /// Appends the end of the file.
    pub fn finish(mut self, out: &mut Vec<u8>) -> Result<()> {
        if self.compressor.is_none() {
            return self.writer.finish(out);
        }
        self.writer.finish(&mut self.plain)?;
        self.compressor.write(&self.plain, out)?;
        self.compressor.finish(out)
    }
}
