//! Writes one Parquet file, a row group at a time.

use super::{
    Cell, check_row,
    columns::{self, Column, Levels, Node},
};
use crate::{
    Content, DataFile, Error, Field, Result, Schema, Type,
    data_file::PARQUET,
    parallel,
    properties::{MetricsMode, Properties},
    storage::{Storage, StorageError, Upload},
};
use bytes::Bytes;
use levada_connector_api::{Str, Value};
use parquet::{
    column::writer::get_column_writer,
    errors::ParquetError,
    file::{
        properties::{EnabledStatistics, WriterProperties},
        writer::{SerializedFileWriter, SerializedPageWriter, TrackedWrite},
    },
    schema::types::{ColumnPath, SchemaDescriptor},
};
use std::{io::Write, sync::Arc};

/// From this size, the columns of a row group are encoded and compressed on several cores.
const PARALLEL_BYTES: usize = 1 << 20;

/// Writes the rows of one partition to one file. Dropping it before [`Self::finish`] leaves no file.
pub struct DataWriter {
    storage: Arc<dyn Storage>,
    fields: Vec<Field>,
    nodes: Vec<Node>,
    columns: Vec<Column>,
    encoder: SerializedFileWriter<Vec<u8>>,
    /// The encoder's settings without dictionaries.
    plain: Arc<WriterProperties>,
    /// Begins with the first full row group. A smaller file is written in one request.
    upload: Option<Box<dyn Upload>>,
    file: DataFile,
    row_group_bytes: usize,
    buffered_bytes: usize,
    /// The memory that the already encoded row groups used before they were encoded.
    drained_bytes: u64,
    failed: bool,
}

fn encoding_failed(cause: ParquetError) -> Error {
    Error::Invalid(format!("the Parquet file cannot be encoded: {cause}"))
}

impl DataWriter {
    /// `file` has the content, path and partition.
    pub(crate) fn new(
        storage: Arc<dyn Storage>,
        schema: &Schema,
        properties: Properties<'_>,
        file: DataFile,
    ) -> Result<Self> {
        let (root, nodes, mut columns) = columns::layout(&schema.fields).map_err(encoding_failed)?;
        let mut settings = WriterProperties::builder()
            .set_compression(properties.compression()?)
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_created_by(concat!("levada version ", env!("CARGO_PKG_VERSION")).to_owned());
        if file.content == Content::Data {
            for (index, column) in columns.iter_mut().enumerate() {
                // Fields inside lists and maps have no full name, and readers do not use their metrics.
                if let Some(name) = schema.full_name(column.id) {
                    column.mode = properties.metrics(&name, index)?;
                }
            }
            // Write no statistics for UUIDs. Java compares their bounds as signed numbers, and would skip matching row
            // groups. They get no dictionary either, because Spark cannot read one before Iceberg 1.10.
            let descriptor = SchemaDescriptor::new(Arc::clone(&root));
            for (column, leaf) in columns.iter().zip(descriptor.columns()) {
                if column.kind == Type::Uuid {
                    settings = settings
                        .set_column_statistics_enabled(leaf.path().clone(), EnabledStatistics::None)
                        .set_column_dictionary_enabled(leaf.path().clone(), false);
                }
            }
        } else {
            // Do not truncate the bounds, because readers use the bounds of the path column to match a delete file to
            // its data file.
            for column in &mut columns {
                column.mode = MetricsMode::FULL;
            }
            settings = settings
                .set_statistics_truncate_length(None)
                .set_column_dictionary_enabled(ColumnPath::from("pos"), false);
        }
        let plain = Arc::new(settings.clone().set_dictionary_enabled(false).build());
        Ok(Self {
            storage,
            fields: schema.fields.clone(),
            nodes,
            columns,
            encoder: SerializedFileWriter::new(Vec::new(), root, Arc::new(settings.build()))
                .map_err(encoding_failed)?,
            plain,
            upload: None,
            file: DataFile { format: PARQUET.to_owned(), ..file },
            row_group_bytes: properties.row_group_bytes()?,
            buffered_bytes: 0,
            drained_bytes: 0,
            failed: false,
        })
    }

    /// Adds a row and returns its position. After any error but [`Error::Row`], the file is lost.
    pub fn write(&mut self, row: &[Value]) -> Result<u64> {
        self.check_usable()?;
        check_row(&self.fields, row)?;
        for (node, value) in self.nodes.iter().zip(row) {
            self.buffered_bytes += node.push(value, Levels::default(), &mut self.columns);
        }
        self.end_row()
    }

    /// Whether all fields are primitive.
    pub fn is_flat(&self) -> bool {
        self.fields.iter().all(|field| field.kind.is_primitive())
    }

    /// As [`Self::write`], for a [flat](Self::is_flat) schema and a row that [`check_row`] has accepted. After any error, the
    /// file is lost.
    pub fn write_cells<'a>(&mut self, mut cells: impl Iterator<Item = Cell<'a>>) -> Result<u64> {
        self.check_usable()?;
        for column in &mut self.columns {
            let Some(bytes) = cells.next().and_then(|cell| column.push_cell(cell)) else {
                self.failed = true;
                return Err(Error::Invalid(format!("a row does not fit the column with the field id {}", column.id)));
            };
            self.buffered_bytes += bytes;
        }
        self.end_row()
    }

    /// Adds a row to a position delete file whose rows all have the same path. The path is buffered only once.
    pub(crate) fn write_position(&mut self, path: &Str, position: u64) -> Result<u64> {
        self.check_usable()?;
        self.buffered_bytes += self.columns[0].repeat(path)
            + self.nodes[1].push(&Value::Int64(position as i64), Levels::default(), &mut self.columns);
        self.end_row()
    }

    #[inline]
    fn end_row(&mut self) -> Result<u64> {
        self.file.record_count += 1;
        if self.buffered_bytes >= self.row_group_bytes {
            self.failed = true;
            self.encode_row_group().map_err(encoding_failed)?;
            self.upload_encoded()?;
            self.failed = false;
        }
        Ok(self.file.record_count - 1)
    }

    /// The file's location.
    pub fn path(&self) -> &str {
        &self.file.path
    }

    /// The rows so far.
    pub fn rows(&self) -> u64 {
        self.file.record_count
    }

    /// The memory of the rows that are not encoded yet.
    pub fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// An estimate of the file's size if it ended now.
    #[inline]
    pub fn size_bytes(&self) -> u64 {
        let encoded = self.encoder.bytes_written() as u64;
        let ratio = if self.drained_bytes == 0 { 0.25 } else { encoded as f64 / self.drained_bytes as f64 };
        encoded + (self.buffered_bytes as f64 * ratio) as u64
    }

    /// Completes the file. It is durable on return.
    pub fn finish(mut self) -> Result<DataFile> {
        self.check_usable()?;
        self.encode_row_group().and_then(|()| self.encoder.finish()).map_err(encoding_failed)?;
        self.file.size_bytes = self.encoder.bytes_written() as u64;
        if self.upload.is_some() {
            self.upload_encoded()?;
        }
        match self.upload.take() {
            Some(upload) => upload.finish().map(drop)?,
            None => {
                let content = self.take_encoded()?;
                self.storage.write(&self.file.path, content.into())?;
            }
        }
        for Column { id, kind, mode, statistics, .. } in &self.columns {
            statistics.report(*id, kind, *mode, &mut self.file.metrics);
        }
        Ok(self.file)
    }

    #[inline]
    fn check_usable(&self) -> Result<()> {
        if self.failed {
            return Err(StorageError::Unavailable(format!("an earlier write to {} failed", self.file.path)).into());
        }
        Ok(())
    }

    fn encode_row_group(&mut self) -> Result<(), ParquetError> {
        if self.buffered_bytes == 0 {
            return Ok(());
        }
        self.file.split_offsets.push(self.encoder.bytes_written() as i64);
        let (leaves, settings, plain) = (self.encoder.schema_descr().columns(), self.encoder.properties(), &self.plain);
        let width = if self.buffered_bytes >= PARALLEL_BYTES { parallel::cores() } else { 1 };
        let chunks = parallel::try_map(self.columns.iter_mut().zip(leaves), width, |(column, leaf)| {
            let mut pages = TrackedWrite::new(Vec::new());
            let sink = Box::new(SerializedPageWriter::new(&mut pages));
            let settings = if column.is_distinct() { plain } else { settings };
            let mut writer = get_column_writer(Arc::clone(leaf), Arc::clone(settings), sink);
            column.drain_into(&mut writer)?;
            let closed = writer.close()?;
            Ok::<_, ParquetError>((Bytes::from(pages.into_inner()?), closed))
        })?;
        let mut group = self.encoder.next_row_group()?;
        for (pages, closed) in chunks {
            group.append_column(&pages, closed)?;
        }
        for (column, chunk) in self.columns.iter_mut().zip(group.close()?.columns()) {
            column.statistics.bytes += chunk.compressed_size();
        }
        self.drained_bytes += std::mem::take(&mut self.buffered_bytes) as u64;
        Ok(())
    }

    fn take_encoded(&mut self) -> Result<Vec<u8>> {
        self.encoder.flush().map_err(|cause| encoding_failed(cause.into()))?;
        Ok(std::mem::take(self.encoder.inner_mut()))
    }

    fn upload_encoded(&mut self) -> Result<()> {
        let (encoded, path) = (self.take_encoded()?, &self.file.path);
        let upload = match &mut self.upload {
            Some(upload) => upload,
            absent => absent.insert(self.storage.create(path)?),
        };
        Ok(upload.write_all(&encoded).map_err(|cause| StorageError::from_io(path, cause))?)
    }
}
