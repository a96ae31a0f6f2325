//! Streams the live rows of a snapshot.

use crate::{Error, Field, LiveFile, Result, RowReader, Table};
use levada_connector_api::Value;
use roaring::RoaringTreemap;
use std::vec;

/// The rows of one data file that are not deleted.
pub(crate) struct FileRows {
    /// `None` if no row is left, so that the file is not opened.
    reader: Option<RowReader>,
    remaining: roaring::treemap::IntoIter,
}

/// Selects row groups by the least and the greatest stored integer of one field.
struct GroupFilter {
    /// The index of the field among those that are read.
    field: usize,
    selects: Box<dyn Fn(i64, i64) -> bool + Send + Sync>,
}

impl FileRows {
    pub(crate) fn open(table: &Table, file: &LiveFile, deleted: &RoaringTreemap, fields: &[Field]) -> Result<Self> {
        Self::open_groups(table, file, deleted, fields, None)
    }

    fn open_groups(
        table: &Table,
        file: &LiveFile,
        deleted: &RoaringTreemap,
        fields: &[Field],
        filter: Option<&GroupFilter>,
    ) -> Result<Self> {
        // Opening the file verifies its row count, which the bitmap's size depends on.
        let reader = (deleted.len() < file.file.record_count).then(|| table.read(&file.file, fields)).transpose()?;
        let mut live = RoaringTreemap::new();
        if reader.is_some() {
            live.insert_range(0..file.file.record_count);
            live -= deleted;
        }

        if let Some((reader, filter)) = reader.as_ref().zip(filter) {
            for (positions, least, greatest) in reader.integer_bounds(filter.field) {
                if !(filter.selects)(least, greatest) {
                    live.remove_range(positions);
                }
            }
        }
        Ok(Self { reader, remaining: live.into_iter() })
    }

    /// Moves to the next row, and returns the reader at that row.
    pub(crate) fn advance(&mut self) -> Result<Option<&mut RowReader>> {
        let Some((reader, position)) = self.reader.as_mut().zip(self.remaining.next()) else { return Ok(None) };
        reader.skip_to(position)?;
        Ok(Some(reader))
    }

    /// The next row and its position.
    pub(crate) fn next_row(&mut self) -> Result<Option<(u64, Vec<Value>)>> {
        self.advance()?.map_or(Ok(None), RowReader::next_row)
    }
}

/// The rows of a snapshot, with position deletes and deletion vectors applied, in no particular order.
///
/// Besides the list of files, it holds the deleted positions of one data file and the compressed columns of one row
/// group. Later commits do not affect it, but it fails if the snapshot expires and a remaining file is deleted.
pub struct LiveRows {
    table: Table,
    fields: Vec<Field>,
    files: vec::IntoIter<LiveFile>,
    current: Option<FileRows>,
    filter: Option<GroupFilter>,
}

impl Table {
    /// Reads a snapshot. `fields` are top-level fields in any order, and are matched to each file's columns by their ids.
    ///
    /// Returns [`Error::EqualityDeletes`] if such deletes apply to any data file, and [`Error::Conflict`] if the
    /// snapshot has expired.
    pub fn scan(&self, snapshot_id: i64, fields: &[Field]) -> Result<LiveRows> {
        self.scan_files(self.live_files_at(snapshot_id)?.data, fields)
    }

    /// Like [`Self::scan`], for some data files of a snapshot.
    pub fn scan_files(&self, files: Vec<LiveFile>, fields: &[Field]) -> Result<LiveRows> {
        if let Some(live) = files.iter().find(|live| live.has_equality_deletes()) {
            return Err(Error::EqualityDeletes { location: live.file.path.clone() });
        }
        Ok(LiveRows {
            table: self.clone(),
            fields: fields.to_vec(),
            files: files.into_iter(),
            current: None,
            filter: None,
        })
    }
}

impl LiveRows {
    /// Skips the row groups of further files for which `selects` rejects the least and the greatest value of the field with
    /// this index. A row group is read unless it has statistics that are integers, such as the days of a date.
    pub fn select_row_groups(&mut self, field: usize, selects: impl Fn(i64, i64) -> bool + Send + Sync + 'static) {
        self.filter = Some(GroupFilter { field, selects: Box::new(selects) });
    }

    /// The next row, with one value for each requested field. After an error, the reader must not be used again.
    pub fn next_row(&mut self) -> Result<Option<Vec<Value>>> {
        loop {
            if let Some(current) = &mut self.current
                && let Some((_, row)) = current.next_row()?
            {
                return Ok(Some(row));
            }
            self.current = None;
            let Some(file) = self.files.next() else { return Ok(None) };
            let deleted = self.table.deleted_positions(&file)?;
            self.current =
                Some(FileRows::open_groups(&self.table, &file, &deleted, &self.fields, self.filter.as_ref())?);
        }
    }
}
