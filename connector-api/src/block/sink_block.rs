//! A batch of sink records, in which packed and plain records can be mixed.

use super::{Cells, PackedRow, RecordRef, ValueRef};
use crate::{Headers, Schema, SinkRecord, TimestampType, TopicPartition, Value};
use std::{borrow::Cow, mem, ops::Range, sync::Arc};

/// The most cleared [`Cells`] whose memory a block keeps.
const MAX_SPARE_CELLS: usize = 16;

/// Sink records in order.
#[derive(Debug, Default)]
pub struct SinkBlock {
    plain: Vec<SinkRecord>,
    runs: Vec<Run>,
    rows: Vec<PackedRow>,
    /// The cells that were [replaced](Self::continue_with), in order.
    earlier_cells: Vec<Cells>,
    cells: Cells,
    spare_cells: Vec<Cells>,
}

/// Consecutive packed records that share a template.
#[derive(Debug)]
struct Run {
    /// The plain records between the previous run and this one.
    preceded_by: Range<usize>,
    /// What the records share. Its other parts are those of a [`PackedRow`].
    template: SinkRecord,
    rows: Range<usize>,
    /// The index of its cells in `earlier_cells`. The current cells follow those.
    cells: usize,
}

impl From<Vec<SinkRecord>> for SinkBlock {
    fn from(plain: Vec<SinkRecord>) -> Self {
        Self { plain, ..Self::default() }
    }
}

impl Extend<SinkRecord> for SinkBlock {
    #[inline]
    fn extend<I: IntoIterator<Item = SinkRecord>>(&mut self, records: I) {
        self.plain.extend(records);
    }
}

impl SinkBlock {
    /// The number of records.
    pub fn len(&self) -> usize {
        self.plain.len() + self.rows.len()
    }

    /// Whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Removes all records, and keeps the memory.
    pub fn clear(&mut self) {
        self.plain.clear();
        self.runs.clear();
        self.rows.clear();
        self.cells.clear();

        self.spare_cells.append(&mut self.earlier_cells);
        self.spare_cells.truncate(MAX_SPARE_CELLS);
        self.spare_cells.iter_mut().for_each(Cells::clear);
    }

    /// Adds a plain record.
    #[inline]
    pub fn push(&mut self, record: SinkRecord) {
        self.plain.push(record);
    }

    /// The cells in which the key and the value of a packed record are built.
    #[inline]
    pub fn cells_mut(&mut self) -> &mut Cells {
        &mut self.cells
    }

    /// Empty cells for [`Self::continue_with`], with the memory of earlier ones if there are any.
    pub fn spare_cells(&mut self) -> Cells {
        self.spare_cells.pop().unwrap_or_default()
    }

    /// Makes the next packed records refer to `cells`, which may have been filled on another thread.
    pub fn continue_with(&mut self, cells: Cells) {
        self.earlier_cells.push(mem::replace(&mut self.cells, cells));
    }

    /// Adds a packed record. A key or value that is a struct has that struct's schema, and any other has none.
    #[inline]
    pub fn push_row(
        &mut self,
        place: &TopicPartition,
        timestamp_type: TimestampType,
        headers: Headers,
        row: PackedRow,
    ) {
        let schema_of = |cell| match self.cells.get(cell) {
            ValueRef::Struct(fields) => Some(fields.schema()),
            _ => None,
        };
        let key_schema = schema_of(row.key);
        let value_schema = schema_of(row.value);

        let is_continued = |Run { preceded_by, template, cells, .. }: &&mut Run| {
            preceded_by.end == self.plain.len()
                && *cells == self.earlier_cells.len()
                && Arc::ptr_eq(&template.topic, &place.topic)
                && (template.partition, template.timestamp_type) == (place.partition, timestamp_type)
                && is_same(template.key_schema.as_ref(), key_schema)
                && is_same(template.value_schema.as_ref(), value_schema)
                && (template.headers.is_shared_with(&headers) || (template.headers.is_empty() && headers.is_empty()))
        };

        if let Some(run) = self.runs.last_mut().filter(is_continued) {
            run.rows.end += 1;
        } else {
            let template = SinkRecord {
                topic: Arc::clone(&place.topic),
                partition: place.partition,
                offset: row.offset,
                key_schema: key_schema.cloned(),
                key: Value::Null,
                value_schema: value_schema.cloned(),
                value: Value::Null,
                timestamp: row.timestamp,
                timestamp_type,
                headers,
                original_topic: None,
            };
            let preceded_by = self.plain_after_runs()..self.plain.len();
            let rows = self.rows.len()..self.rows.len() + 1;
            self.runs.push(Run { preceded_by, template, rows, cells: self.earlier_cells.len() });
        }
        self.rows.push(row);
    }

    /// The index of the first plain record that follows all runs.
    fn plain_after_runs(&self) -> usize {
        self.runs.last().map_or(0, |run| run.preceded_by.end)
    }

    /// The records in order.
    pub fn records(&self) -> impl Iterator<Item = RecordRef<'_>> + Clone {
        let plain = |range: Range<usize>| self.plain[range].iter().map(RecordRef::from);

        let with_runs = self.runs.iter().flat_map(move |run| {
            let rows = self.rows[run.rows.clone()].iter();
            let cells = self.earlier_cells.get(run.cells).unwrap_or(&self.cells);
            plain(run.preceded_by.clone()).chain(rows.map(move |row| RecordRef::packed(&run.template, row, cells)))
        });
        with_runs.chain(plain(self.plain_after_runs()..self.plain.len()))
    }

    /// The records as a list. This is faster than collecting [`Self::records`], whose length is not known.
    pub fn to_refs(&self) -> Vec<RecordRef<'_>> {
        let mut records = Vec::with_capacity(self.len());
        self.records().for_each(|record| records.push(record));
        records
    }

    /// The records with trees of values. This is free unless some are packed.
    pub fn unpack(&self) -> Cow<'_, [SinkRecord]> {
        if self.rows.is_empty() {
            return Cow::Borrowed(&self.plain);
        }
        self.records().map(|record| record.unpack().into_owned()).collect()
    }

    /// Mutable access to the records, which are unpacked first. It is meant for rare changes, such as the split of a batch.
    pub fn to_mut(&mut self) -> &mut Vec<SinkRecord> {
        if let Cow::Owned(records) = self.unpack() {
            self.clear();
            self.plain = records;
        }
        &mut self.plain
    }
}

#[inline]
fn is_same(one: Option<&Arc<Schema>>, other: Option<&Arc<Schema>>) -> bool {
    one.map(Arc::as_ptr) == other.map(Arc::as_ptr)
}
