//! Reads the rows of one Parquet file, with their positions.

use super::{
    Cell,
    cursor::{Conversion, Cursor, Window, damaged},
    projection::{Plan, Projection},
};
use crate::{DataFile, Error, Field, Result, TableMetadata, storage::Storage};
use levada_connector_api::Value;
use levada_formats::{FormatError, ReadLimits, check_parquet_pages, parquet_footer, without_panic};
use parquet::file::{metadata::ParquetMetaData, statistics::Statistics};
use std::{ops::Range, sync::Arc};

/// The first request reads this many bytes from a file's end: all of a small file, and usually the footer of a large
/// one.
const TAIL_BYTES: u64 = 512 << 10;
/// Column chunks with less than this between them are fetched together, up to `REQUEST_BYTES`.
const GAP_BYTES: u64 = 256 << 10;
const REQUEST_BYTES: u64 = 32 << 20;
/// The maximum number of rows that are decoded at a time, and the memory that they should stay within.
const BATCH_ROWS: u64 = 1024;
const BATCH_BYTES: u64 = 4 << 20;

/// Reads rows in the order of their positions. It holds the compressed columns of one row group.
pub struct RowReader {
    storage: Arc<dyn Storage>,
    path: String,
    tail: Window,
    footer: ParquetMetaData,
    projection: Projection,
    cursors: Vec<Cursor>,
    next_group: usize,
    batch_rows: u64,
    /// The position of the next row, and where its batch, its row group and the file end.
    position: u64,
    batch_end: u64,
    group_end: u64,
    file_end: u64,
}

/// Runs a step of the Parquet library.
fn decode<T>(path: &str, step: impl FnOnce() -> parquet::errors::Result<T>) -> Result<T> {
    without_panic(|| step().map_err(|cause| FormatError::file(cause.to_string())))
        .map_err(|cause| Error::corrupt(path, cause))
}

impl RowReader {
    pub(crate) fn open(
        storage: Arc<dyn Storage>,
        metadata: &TableMetadata,
        file: &DataFile,
        fields: &[Field],
    ) -> Result<Self> {
        let (path, size) = (&file.path, file.size_bytes);
        if !file.is_readable() || file.is_deletion_vector() {
            return Err(Error::Unsupported(format!(
                "{path} is not an unencrypted Parquet file; rewrite the table with write.format.default=parquet"
            )));
        }
        let last = |length: u64| -> Result<Window> {
            let start = size.saturating_sub(length);
            Ok(Window { start, bytes: storage.read_range(path, start..size)? })
        };
        let (mut tail, limits) = (last(TAIL_BYTES)?, ReadLimits::default());
        if let Some(&[a, b, c, d, b'P', b'A', b'R', b'1']) = tail.bytes.last_chunk::<8>() {
            let footer_bytes = u64::from(u32::from_le_bytes([a, b, c, d])) + 8;
            if footer_bytes > TAIL_BYTES {
                tail = last(footer_bytes.min(limits.buffer_bytes(2) as u64))?;
            }
        }
        let footer = parquet_footer(&tail.bytes, limits).map_err(|cause| Error::corrupt(path, cause))?;
        let rows =
            footer.row_groups().iter().try_fold(0_u64, |sum, group| sum.checked_add(group.num_rows().try_into().ok()?));
        if rows != Some(file.record_count) {
            return Err(Error::corrupt(
                path,
                format_args!("it does not have the {} rows of its manifest entry", file.record_count),
            ));
        }
        Ok(Self {
            projection: Projection::new(metadata, file, footer.file_metadata().schema_descr(), fields)?,
            storage,
            path: path.clone(),
            tail,
            footer,
            cursors: Vec::new(),
            next_group: 0,
            batch_rows: BATCH_ROWS,
            position: 0,
            batch_end: 0,
            group_end: 0,
            file_end: file.record_count,
        })
    }

    /// The next row and its position. After an error, the reader must not be used again.
    pub fn next_row(&mut self) -> Result<Option<(u64, Vec<Value>)>> {
        if self.position >= self.batch_end {
            if self.position >= self.file_end {
                return Ok(None);
            }
            self.load_batch()?;
        }
        let mut row = Vec::with_capacity(self.projection.plans.len());
        for plan in &self.projection.plans {
            let value = plan.read(&mut self.cursors);
            row.push(value.ok_or_else(|| Error::corrupt(&self.path, "a value is missing or not valid for its type"))?);
        }
        self.position += 1;
        Ok(Some((self.position - 1, row)))
    }

    /// The next row of `fields`, with which the reader was opened, without building values and without moving past it. The
    /// cells need no [`check_row`](super::check_row). After `None`, [`Self::next_row`] has the row or the error.
    pub(crate) fn peek_cells(&mut self, fields: &[Field]) -> Result<Option<Vec<Cell<'_>>>> {
        if self.position >= self.batch_end {
            if self.position >= self.file_end {
                return Ok(None);
            }
            self.load_batch()?;
        }
        let mut cells = Vec::with_capacity(fields.len());
        for (plan, field) in self.projection.plans.iter().zip(fields) {
            let cell = match plan {
                Plan::Primitive(index) => self.cursors[*index].peek(&field.kind, field.required),
                Plan::Constant(Value::Null) if !field.required && field.kind.is_primitive() => Some(Cell::Null),
                Plan::Constant(_) | Plan::Nested { .. } => None,
            };
            let Some(cell) = cell else { return Ok(None) };
            cells.push(cell);
        }
        Ok(Some(cells))
    }

    /// The positions of each row group, with the least and the greatest value of the field with this index. It omits the
    /// groups without such statistics, and all of them unless the stored integers are the field's values.
    pub(crate) fn integer_bounds(&self, field: usize) -> Vec<(Range<u64>, i64, i64)> {
        let Some(Plan::Primitive(cursor)) = self.projection.plans.get(field) else { return Vec::new() };
        let (column, Conversion::Same | Conversion::Long) = self.projection.columns[*cursor] else { return Vec::new() };

        let mut groups = Vec::new();
        let mut start = 0;
        for group in self.footer.row_groups() {
            let positions = start..start + group.num_rows() as u64;
            start = positions.end;

            let bounds = match group.column(column).statistics() {
                Some(Statistics::Int32(values)) => {
                    values.min_opt().zip(values.max_opt()).map(|(min, max)| (i64::from(*min), i64::from(*max)))
                }
                Some(Statistics::Int64(values)) => values.min_opt().copied().zip(values.max_opt().copied()),
                _ => None,
            };
            groups.extend(bounds.map(|(least, greatest)| (positions, least, greatest)));
        }
        groups
    }

    /// Makes `position` the next row. Row groups before it are not fetched.
    pub fn skip_to(&mut self, position: u64) -> Result<()> {
        if position < self.position {
            return Err(Error::Invalid(format!("row {position} of {} has already been read", self.path)));
        }
        if position < self.batch_end {
            for cursor in &mut self.cursors {
                (self.position..position).for_each(|_| cursor.skip_entry(0));
            }
        }
        self.position = position;
        Ok(())
    }

    fn load_batch(&mut self) -> Result<()> {
        if self.position >= self.group_end {
            self.cursors.clear();
            while self.position >= self.group_end {
                self.batch_end = self.group_end;
                self.group_end += self.footer.row_group(self.next_group).num_rows() as u64;
                self.next_group += 1;
            }
            self.open_group(self.next_group - 1)?;
        }
        let (skipped, rows) = (self.position - self.batch_end, self.batch_rows.min(self.group_end - self.position));
        decode(&self.path, || {
            self.cursors.iter_mut().try_for_each(|cursor| cursor.load(skipped as usize, rows as usize))
        })?;
        self.batch_end = self.position + rows;
        Ok(())
    }

    fn open_group(&mut self, index: usize) -> Result<()> {
        let (group, columns) = (self.footer.row_group(index), &self.projection.columns);
        let size = self.tail.start + self.tail.bytes.len() as u64;
        let range = |(column, _): &(usize, _)| {
            let (start, length) = group.column(*column).byte_range();
            let end = start.checked_add(length).filter(|end| *end <= size);
            Ok(start..end.ok_or_else(|| damaged("a column chunk lies outside the file"))?)
        };
        let ranges: Vec<Range<u64>> = decode(&self.path, || columns.iter().map(range).collect())?;
        let mut windows = Vec::new();
        for request in coalesce(ranges.clone()) {
            let bytes = match self.tail.slice(request.start, request.end - request.start) {
                Some(bytes) => bytes,
                None => self.storage.read_range(&self.path, request.clone())?,
            };
            windows.push(Window { start: request.start, bytes });
        }
        let (rows, mut plain_bytes) = (group.num_rows() as u64, 0_u64);
        for ((column, conversion), range) in columns.iter().zip(ranges) {
            let chunk = group.column(*column);
            let bytes = windows.iter().find_map(|window| window.slice(range.start, range.end - range.start));
            let window = Window { start: range.start, bytes: bytes.unwrap_or_default() };
            check_parquet_pages(&window.bytes, chunk, ReadLimits::default())
                .map_err(|cause| Error::corrupt(&self.path, cause))?;
            self.cursors.push(decode(&self.path, || Cursor::new(window, chunk, rows, *conversion))?);
            plain_bytes = plain_bytes.saturating_add(chunk.uncompressed_size() as u64);
        }
        self.batch_rows = (BATCH_BYTES / (plain_bytes / rows).max(1)).clamp(1, BATCH_ROWS);
        Ok(())
    }
}

/// The requests that cover all ranges.
fn coalesce(mut ranges: Vec<Range<u64>>) -> Vec<Range<u64>> {
    ranges.sort_by_key(|range| range.start);
    ranges.dedup_by(|next, request| {
        let joins = next.start.saturating_sub(request.end) <= GAP_BYTES && next.end - request.start <= REQUEST_BYTES;
        if joins {
            request.end = request.end.max(next.end);
        }
        joins
    });
    ranges
}
