//! Buffers the content of a file, the newer part in memory and the older part on disk. A Parquet file with a schema has
//! columns, and any other has records.

use super::{
    columnar::Columnar,
    spill::{Extent, Spill},
};
use levada_connector_api::{
    Bytes, ConnectorError, Result, Schema, SinkRecord, Value,
    abi::batch,
    block::{RecordRef, StructRef},
};
use levada_formats::{ParquetColumns, ParquetLayout, ParquetRows};
use std::{mem, sync::Arc};

/// The mean size of a file's rows, and the size of all, from which it [is wide](Batch::is_wide).
const WIDE_ROW_BYTES: usize = 2 << 10;
const WIDE_FILE_BYTES: usize = 2 << 20;

/// The content of a file that its writer thread has not got yet.
#[derive(Debug, Default)]
pub(super) struct Batch {
    /// Oldest first.
    spilled: Vec<Spilled>,
    /// The rows that were taken out of `columns`, and their layout.
    parts: Option<(ParquetLayout, Vec<ParquetRows>)>,
    /// Takes the next records, if the file is buffered as columns.
    columns: Option<Box<ParquetColumns>>,
    /// The records that are not in columns. Beside columns, they are those that the writer thread will reject and report.
    records: Vec<SinkRecord>,
    /// The memory of `parts` and `records`.
    bytes: usize,
    /// The records of the whole file so far.
    count: usize,
    /// The memory that its spilled and taken records have had.
    moved_bytes: usize,
}

/// The parts and the records that were moved to disk together.
#[derive(Debug)]
struct Spilled {
    extent: Extent,
    /// The layout and the number of the parts, which precede the records.
    parts: Option<(ParquetLayout, usize)>,
}

/// Consecutive records of a batch.
pub(super) enum Chunk {
    Columns(Vec<ParquetRows>),
    Records(Vec<SinkRecord>),
}

impl Batch {
    /// An empty batch that splits its records into columns.
    pub(super) fn of_columns() -> Self {
        Self { columns: Some(Box::default()), ..Self::default() }
    }

    /// Adds a record. Without `columnar`, this record and the rest of the file stay records.
    pub(super) fn push(&mut self, record: RecordRef<'_>, columnar: Option<&mut Columnar>) {
        self.count += 1;

        if let Some(columnar) = columnar {
            if self.columns.as_mut().is_some_and(|columns| columnar.push(record, columns).is_some()) {
                return;
            }
        } else {
            self.take_parts();
            self.columns = None;
        }

        self.bytes += weight(self.records.push_mut(record.unpack().into_owned()));
    }

    /// Adds the leading `rows` to the columns, and returns their number. `None` if there are no columns, or if they
    /// [reject the rows](Columnar::push_rows).
    pub(super) fn push_rows(
        &mut self,
        schema: &Arc<Schema>,
        rows: &[StructRef<'_>],
        columnar: &mut Columnar,
    ) -> Option<usize> {
        let added = columnar.push_rows(schema, rows, self.columns.as_deref_mut()?)?;
        self.count += added;
        Some(added)
    }

    /// Whether records are split into columns.
    pub(super) fn is_columnar(&self) -> bool {
        self.columns.is_some()
    }

    /// Whether this is a Parquet file with many large rows. A page has at least 1,024 rows, and the encoder makes several
    /// copies of it. So the encoder of such a file needs several times the memory of its row group.
    pub(super) fn is_wide(&self) -> bool {
        let bytes = self.moved_bytes + self.bytes();
        self.is_columnar() && bytes >= WIDE_FILE_BYTES && bytes >= self.count * WIDE_ROW_BYTES
    }

    /// Whether any records are on disk.
    pub(super) fn has_spilled(&self) -> bool {
        !self.spilled.is_empty()
    }

    /// Moves the rows of `columns` to `parts`. That does not change [`Self::bytes`].
    fn take_parts(&mut self) {
        let Some(columns) = &mut self.columns else { return };
        self.bytes += columns.memory();

        let rows = columns.take();
        if let Some(layout) = columns.layout() {
            self.parts.get_or_insert_with(|| (layout.clone(), Vec::new())).1.extend(rows);
        }
    }

    /// Removes the records so far.
    pub(super) fn take(&mut self) -> Self {
        self.take_parts();

        let mut taken = mem::take(self);
        self.columns = taken.columns.take();
        self.count = taken.count;
        self.moved_bytes = taken.moved_bytes + taken.bytes;
        taken
    }

    /// Like [`Self::take`], for records that end a row group.
    pub(super) fn take_row_group(&mut self) -> Self {
        let taken = self.take();
        if let Some(columns) = &mut self.columns {
            columns.start_row_group();
        }
        taken
    }

    /// The number of columns into which records are split.
    pub(super) fn column_count(&self) -> Option<usize> {
        self.columns.as_ref()?.layout().map(ParquetLayout::column_count)
    }

    /// Bytes in memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes + self.columns.as_ref().map_or(0, |columns| columns.memory())
    }

    /// Discards all buffered records.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Moves what is in memory to disk, and returns the memory that this frees. Returns `None` if the spill limit is
    /// reached.
    pub(super) fn spill(&mut self, spill: &mut Spill) -> Result<Option<usize>> {
        if self.bytes() == 0 {
            return Ok(Some(0));
        }

        self.take_parts();

        // Encoded columns are smaller than their memory, so this buffer is never moved.
        let mut bytes = Vec::with_capacity(if self.parts.is_some() { self.bytes } else { 0 });
        self.parts.iter().flat_map(|(_, parts)| parts).for_each(|part| part.encode(&mut bytes));
        if !self.records.is_empty() {
            let records = batch::write_sink(&self.records)?;
            bytes = if bytes.is_empty() { records } else { [bytes, records].concat() };
        }

        let kept = spill.keep(&bytes).map_err(|cause| {
            ConnectorError::retriable(format!("records can't wait on disk, set buffer.spill.directory: {cause}"))
        })?;
        let Some(extent) = kept else { return Ok(None) };

        let parts = self.parts.take().map(|(layout, parts)| (layout, parts.len()));
        self.spilled.push(Spilled { extent, parts });
        self.records = Vec::new();
        self.moved_bytes += self.bytes;
        Ok(Some(mem::take(&mut self.bytes)))
    }

    /// Passes the records of a [taken](Self::take) batch to `take` in order, one chunk at a time.
    pub(super) fn each(self, mut take: impl FnMut(Chunk) -> Result<()>) -> Result<()> {
        let mut pass = |parts: Vec<ParquetRows>, records: Vec<SinkRecord>| {
            if !parts.is_empty() {
                take(Chunk::Columns(parts))?;
            }
            if records.is_empty() { Ok(()) } else { take(Chunk::Records(records)) }
        };

        let mut buffer = Bytes::new();
        for spilled in self.spilled {
            let (parts, records) = spilled.read(&mut buffer)?;
            pass(parts, records)?;
        }
        pass(self.parts.map(|(_, parts)| parts).unwrap_or_default(), self.records)
    }
}

impl Spilled {
    /// The records refer to `buffer`. Once they are dropped, the next call reuses its memory.
    fn read(self, buffer: &mut Bytes) -> Result<(Vec<ParquetRows>, Vec<SinkRecord>)> {
        let unreadable =
            |cause: String| ConnectorError::fatal(format!("records that waited on disk can't be read: {cause}"));
        self.extent.read(buffer).map_err(|cause| unreadable(cause.to_string()))?;

        let mut rest = &buffer[..];
        let mut parts = Vec::new();
        if let Some((layout, count)) = &self.parts {
            for _ in 0..*count {
                parts.push(layout.decode(&mut rest).ok_or_else(|| unreadable("their columns are damaged".to_owned()))?);
            }
        }

        let records = if rest.is_empty() { Vec::new() } else { batch::read_sink(buffer.slice_ref(rest))? };
        Ok((parts, records))
    }
}

/// The approximate memory use of a record.
fn weight(record: &SinkRecord) -> usize {
    let headers: usize = record.headers.iter().map(|header| 100 + header.key.len() + heap(&header.value)).sum();
    size_of::<SinkRecord>() + heap(&record.key) + heap(&record.value) + headers
}

fn heap(value: &Value) -> usize {
    let all = |values: &[Value]| values.iter().map(|value| size_of::<Value>() + heap(value)).sum::<usize>();
    match value {
        Value::String(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Array(items) => all(items),
        Value::Map(entries) => {
            entries.iter().map(|(key, value)| 2 * size_of::<Value>() + heap(key) + heap(value)).sum()
        }
        Value::Struct(structure) => 48 + all(&structure.values),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::testkit::record;

    #[test]
    fn keeps_record_order_across_disk_and_memory() {
        let home = tempfile::tempdir().unwrap();
        let mut spill = Spill::new(home.path().to_owned(), 1 << 20);
        let mut batch = Batch::default();
        for offset in 0..10 {
            batch.push((&record("t", 0, offset, Value::Int64(offset))).into(), None);
            if offset % 3 == 0 {
                assert!(batch.spill(&mut spill).unwrap().unwrap() > 0);
            }
        }
        let mut offsets = Vec::new();
        let taken = batch.each(|chunk| {
            let Chunk::Records(records) = chunk else { panic!("no columns were started") };
            offsets.extend(records.iter().map(|record| record.offset));
            Ok(())
        });
        taken.unwrap();
        assert_eq!(offsets, (0..10).collect::<Vec<_>>());
        let mut full = Batch::default();
        full.push((&record("t", 0, 0, Value::Int64(1))).into(), None);
        assert!(full.spill(&mut Spill::new(home.path().to_owned(), 1)).unwrap().is_none() && full.bytes() > 0);
    }
}
