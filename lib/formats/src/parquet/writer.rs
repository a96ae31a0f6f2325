//! Writes Parquet files, a row group at a time.

use super::{
    ParquetRows,
    columns::Columns,
    reader::parquet_footer,
    schema::{Node, is_same_schema, parquet_schema},
    segment::BATCH_ROWS,
};
use crate::{FormatError, FormatWriter, ReadLimits, Result};
use levada_connector_api::{Bytes, ConfigEnum, Schema, Value};
use parquet::{
    basic::{BrotliLevel, Compression, GzipLevel, ZstdLevel},
    errors::ParquetError,
    file::{
        metadata::KeyValue,
        properties::{EnabledStatistics, WriterProperties},
        writer::SerializedFileWriter,
    },
    schema::types::TypePtr,
};
use std::sync::Arc;

/// How the pages of a file are compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ConfigEnum)]
pub enum ParquetCodec {
    /// No compression.
    None,
    /// gzip.
    Gzip,
    /// Snappy.
    #[default]
    Snappy,
    /// Zstandard.
    Zstd,
    /// LZ4, as Parquet's `LZ4_RAW`.
    Lz4,
    /// Brotli.
    Brotli,
}

impl ParquetCodec {
    /// The library's setting, at the default level.
    pub fn compression(self) -> Compression {
        match self {
            Self::None => Compression::UNCOMPRESSED,
            Self::Gzip => Compression::GZIP(GzipLevel::default()),
            Self::Snappy => Compression::SNAPPY,
            Self::Zstd => Compression::ZSTD(ZstdLevel::default()),
            Self::Lz4 => Compression::LZ4_RAW,
            Self::Brotli => Compression::BROTLI(BrotliLevel::default()),
        }
    }
}

/// Options of Parquet files.
#[derive(Clone, Copy, Debug)]
pub struct ParquetOptions {
    /// How pages are compressed.
    pub codec: ParquetCodec,
    /// Memory that a row group takes before it is written.
    pub row_group_bytes: usize,
}

impl Default for ParquetOptions {
    fn default() -> Self {
        Self { codec: ParquetCodec::default(), row_group_bytes: 32 * 1024 * 1024 }
    }
}

impl ParquetOptions {
    /// The file extension.
    pub const fn extension(&self) -> &'static str {
        match self.codec {
            ParquetCodec::None => ".parquet",
            ParquetCodec::Gzip => ".gz.parquet",
            ParquetCodec::Snappy => ".snappy.parquet",
            ParquetCodec::Zstd => ".zstd.parquet",
            ParquetCodec::Lz4 => ".lz4.parquet",
            ParquetCodec::Brotli => ".br.parquet",
        }
    }
}

/// Size from which a column is encoded before its row group ends: about the memory of a column's encoder.
const EARLY_BYTES: usize = 2 << 20;
/// Not the current version: a sink can recognize its own file by writing the same bytes again, also after an upgrade.
const CREATED_BY: &str = "levada 0.1.0";

/// Writes Parquet files. All values are structs with the schema of the first.
pub(crate) struct ParquetWriter {
    options: ParquetOptions,
    early_bytes: usize,
    begun: Option<Begun>,
}

struct Begun {
    schema: Arc<Schema>,
    root: Node,
    columns: Columns,
    file: SerializedFileWriter<Vec<u8>>,
}

fn failed(cause: ParquetError) -> FormatError {
    FormatError::file(format!("the Parquet file can't be written: {cause}"))
}

/// A Parquet file that has columns and no rows.
#[derive(Debug)]
pub struct EmptyParquet(TypePtr);

impl EmptyParquet {
    /// With the columns of a struct's schema.
    pub fn of(schema: &Schema) -> Result<Self> {
        Ok(Self(parquet_schema(schema)?.0))
    }

    /// With the columns of the file that ends with `tail`.
    pub fn like(tail: &Bytes) -> Result<Self> {
        Ok(Self(parquet_footer(tail, ReadLimits::default())?.file_metadata().schema_descr().root_schema_ptr()))
    }

    /// The bytes of the file, with these keys and values in its footer.
    pub fn encode(self, footer: Vec<(&str, String)>) -> Result<Vec<u8>> {
        let properties = WriterProperties::builder().set_created_by(CREATED_BY.to_owned()).build();
        let mut file = SerializedFileWriter::new(Vec::new(), self.0, Arc::new(properties)).map_err(failed)?;

        for (key, value) in footer {
            file.append_key_value_metadata(KeyValue::new(key.to_owned(), value));
        }
        file.into_inner().map_err(failed)
    }
}

impl ParquetWriter {
    /// Starts a file.
    pub(crate) fn new(options: ParquetOptions) -> Self {
        Self { options, early_bytes: EARLY_BYTES, begun: None }
    }

    fn begin(&self, schema: &Arc<Schema>) -> Result<Begun> {
        let (kind, root, leaves) = parquet_schema(schema)?;
        let properties = WriterProperties::builder()
            .set_compression(self.options.codec.compression())
            .set_write_batch_size(BATCH_ROWS)
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_created_by(CREATED_BY.to_owned())
            .build();
        let file = SerializedFileWriter::new(Vec::new(), kind, Arc::new(properties)).map_err(failed)?;
        Ok(Begun { schema: Arc::clone(schema), root, columns: Columns::new(&leaves), file })
    }

    /// As [`FormatWriter::write`], for values that are already split into columns.
    pub(crate) fn write_rows(&mut self, rows: ParquetRows, out: &mut Vec<u8>) -> Result<()> {
        self.add(&rows.schema, out, |begun| {
            begun.columns.append(rows.columns);
            Ok(())
        })
    }

    /// Ends the row group before it is full. Until the next rows, the writer holds only the file's footer.
    pub(crate) fn end_row_group(&mut self, out: &mut Vec<u8>) -> Result<()> {
        let Some(begun) = &mut self.begun else { return Ok(()) };
        begun.end_row_group(out).map_err(failed)?;
        begun.file.inner_mut().shrink_to_fit();
        Ok(())
    }

    pub(crate) fn add_to_footer(&mut self, key: &str, value: String) {
        if let Some(begun) = &mut self.begun {
            begun.file.append_key_value_metadata(KeyValue::new(key.to_owned(), value));
        }
    }

    /// Adds rows of `schema` through `push`, and encodes what is due. Rejected rows do not define the file's schema.
    fn add(
        &mut self,
        schema: &Arc<Schema>,
        out: &mut Vec<u8>,
        push: impl FnOnce(&mut Begun) -> Result<()>,
    ) -> Result<()> {
        let mut first = None;
        let begun = match &mut self.begun {
            Some(begun) => begun,
            None => first.insert(self.begin(schema)?),
        };
        if !is_same_schema(&mut begun.schema, schema) {
            return Err(FormatError::record("the record's schema is not that of its file"));
        }
        push(begun)?;
        if begun.columns.bytes >= self.options.row_group_bytes {
            begun.end_row_group(out).map_err(failed)?;
        } else {
            begun.columns.encode_large(&begun.file, self.early_bytes).map_err(failed)?;
        }
        if first.is_some() {
            self.begun = first;
        }
        Ok(())
    }
}

impl Begun {
    fn end_row_group(&mut self, out: &mut Vec<u8>) -> Result<(), ParquetError> {
        if self.columns.rows > 0 {
            self.columns.write(&mut self.file)?;
        }
        self.take(out)
    }

    /// Moves the finished output into `out`. The file writer tracks its own position.
    fn take(&mut self, out: &mut Vec<u8>) -> Result<(), ParquetError> {
        self.file.flush()?;
        out.append(self.file.inner_mut());
        Ok(())
    }
}

impl FormatWriter for ParquetWriter {
    fn write(&mut self, schema: Option<&Arc<Schema>>, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        let Value::Struct(structure) = value else {
            let text = "the value is not a struct with a schema, which Parquet needs; use a value.converter that gives one, such \
                        as JsonConverter with schemas.enable=true, or set schemaless.schema.file or \
                        schemaless.schema.infer=true";
            return Err(FormatError::record(text));
        };
        let schema = schema.unwrap_or(&structure.schema);
        self.add(schema, out, |begun| begun.columns.push(&begun.root, schema, value.into()))
    }

    fn finish(&mut self, out: &mut Vec<u8>) -> Result<()> {
        let Some(begun) = &mut self.begun else { return Ok(()) };
        begun.end_row_group(out).map_err(failed)?;
        begun.file.finish().map_err(failed)?;
        begun.take(out).map_err(failed)
    }

    fn held(&self) -> usize {
        self.begun.as_ref().map_or(0, |begun| begun.columns.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::SchemaType;

    fn file(early_bytes: usize) -> Vec<u8> {
        let text = Arc::new(Schema::new(SchemaType::String));
        let schema = Arc::new(Schema::structure([
            ("long", Arc::new(Schema::new(SchemaType::String).optional())),
            ("id", Arc::new(Schema::new(SchemaType::Int64))),
            ("repeating", Arc::clone(&text)),
            ("list", Arc::new(Schema::array(text))),
        ]));
        let options = ParquetOptions { codec: ParquetCodec::Zstd, row_group_bytes: 3 << 20 };
        let (mut writer, mut out) = (ParquetWriter { options, early_bytes, begun: None }, Vec::new());
        for number in 0..8000 {
            let long = if number % 7 == 0 { Value::Null } else { Value::string(format!("{:<600}", number / 2)) };
            let short = Value::string(format!("s{}", number % 5));
            let mut values = vec![long, Value::Int64(number), short.clone(), Value::Array(vec![short; 2])];
            let row = Value::structure(Arc::clone(&schema), values.clone());
            writer.write(None, &row, &mut out).unwrap();
            if number % 1024 == 1023 {
                // The values of its first columns are removed again.
                values[3] = Value::Null;
                writer.write(None, &Value::structure(Arc::clone(&schema), values), &mut out).unwrap_err();
            }
        }
        writer.finish(&mut out).unwrap();
        out
    }

    #[test]
    fn encoding_columns_early_gives_the_same_file() {
        let expected = file(usize::MAX);
        assert!(file(0) == expected && file(1 << 20) == expected);
    }

    #[test]
    fn the_footer_is_the_same_in_every_version() {
        assert!(String::from_utf8_lossy(&file(EARLY_BYTES)).contains("levada 0.1.0"));
    }
}
