//! Buffers the values of a row group: for each column its values, and its definition and repetition levels.

use super::{
    byte_values::ByteValues,
    early::EarlyChunk,
    is_sample_distinct,
    schema::{Kind, Leaf, Node},
    segment::{BATCH_ROWS, Segment, Values, put_count, take_count, wrong_type},
};
use crate::{FormatError, Result};
use levada_connector_api::{
    Schema,
    block::{StructRef, ValueRef},
};
use levada_pool::Job;
use parquet::{
    column::writer::ColumnWriter,
    errors::ParquetError,
    file::{properties::WriterPropertiesPtr, writer::SerializedFileWriter},
    schema::types::ColumnDescPtr,
};
use std::{mem, sync::Arc};

/// The memory of a column with one value: the column itself, and its smallest allocations.
const COLUMN_BYTES: usize = size_of::<Column>() + 64;

/// The columns of a row group.
pub(super) struct Columns {
    all: Vec<Column>,
    /// Number of complete records.
    pub rows: usize,
    /// The approximate size of their values, including those that are already encoded.
    pub bytes: usize,
}

struct Column {
    leaf: Leaf,
    /// The records before those in `open`. The library ends pages only between batches of rows, and each of these has whole
    /// batches. Passing them one by one therefore gives the same file as one call at the end.
    sealed: Vec<Segment>,
    open: Segment,
    /// Number of records that have started in this column.
    records: usize,
    /// Holds the records before those in `sealed`.
    early: Option<Box<EarlyChunk>>,
}

/// Takes the values that consecutive rows have in one field.
pub struct ParquetField<'a> {
    schema: &'a Schema,
    destination: Destination<'a>,
    /// The number of values so far.
    count: usize,
}

/// Where the values of a field go. It is looked up once for all rows.
enum Destination<'a> {
    /// The field's only column, and [`Columns::bytes`].
    Leaf(&'a mut Column, &'a mut usize),
    /// The columns of a struct, a list or a map.
    Nested(&'a mut Columns, &'a Node),
}

impl ParquetField<'_> {
    /// Adds the value of the next row. `None` if the field cannot hold it.
    ///
    /// Values are passed down by reference. One is written field by field, so a wide copy would stall on those writes.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "it runs for each value, and a call costs more than adding a number")]
    pub fn push(&mut self, value: &ValueRef<'_>) -> Option<()> {
        self.count += 1;
        let (column, bytes) = match &mut self.destination {
            Destination::Leaf(column, bytes) => (&mut **column, &mut **bytes),
            Destination::Nested(columns, node) => return columns.value(node, self.schema, value, 0, 0).ok(),
        };

        let definition = column.leaf.definition;
        *bytes += match value {
            ValueRef::Null if definition > 0 => column.level(0, 0),
            ValueRef::Null => column.push_default(self.schema)?,
            _ => column.open.values.push(value).ok()? + column.level(definition, 0),
        };
        Some(())
    }

    /// Adds the value that each row has at `index`, unchanged.
    pub fn copy(&mut self, rows: &[StructRef<'_>], index: usize) -> Option<()> {
        for row in rows {
            self.push(row.get(index).as_ref()?)?;
        }
        Some(())
    }
}

impl Columns {
    /// Creates empty columns.
    pub(super) fn new(leaves: &[Leaf]) -> Self {
        Self { all: leaves.iter().map(|leaf| Column::new(*leaf, Segment::new(*leaf))).collect(), rows: 0, bytes: 0 }
    }

    /// Empty columns with the memory for as many records.
    pub(super) fn successor(&self) -> Self {
        let all = self.all.iter().map(|column| Column::new(column.leaf, column.open.successor()));
        Self { all: all.collect(), rows: 0, bytes: 0 }
    }

    /// The memory of columns of which none is encoded.
    pub(super) fn memory(&self) -> usize {
        let segments = self.all.iter().flat_map(Column::segments);
        self.all.len() * COLUMN_BYTES + segments.map(Segment::memory).sum::<usize>()
    }

    /// Like [`Self::memory`], without visiting each column.
    #[inline]
    pub(super) fn estimated_memory(&self) -> usize {
        self.all.len() * COLUMN_BYTES + self.bytes
    }

    /// Appends the bytes of columns that were only pushed to.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_count(self.rows, out);
        put_count(self.bytes, out);
        self.all.iter().for_each(|column| column.open.encode(out));
    }

    /// Reads the result of [`Self::encode`].
    pub(super) fn decode(leaves: &[Leaf], input: &mut &[u8]) -> Option<Self> {
        let rows = take_count(input)?;
        let bytes = take_count(input)?;

        let column = |leaf: &Leaf| Some(Column { records: rows, ..Column::new(*leaf, Segment::decode(*leaf, input)?) });
        Some(Self { all: leaves.iter().map(column).collect::<Option<_>>()?, rows, bytes })
    }

    /// Adds the records of columns that have the same schema, and were only pushed to. Whole batches are not copied.
    pub(super) fn append(&mut self, other: Self) {
        for (column, more) in self.all.iter_mut().zip(other.all) {
            column.records += more.records;
            if column.open.definitions.is_empty() {
                column.open = more.open;
            } else {
                column.open.append(&more.open);
            }

            // Columns inside lists have batches of varying length.
            if column.leaf.repetition == 0 && column.open.definitions.len().is_multiple_of(BATCH_ROWS) {
                column.sealed.push(mem::replace(&mut column.open, Segment::new(column.leaf)));
            }
        }

        self.rows += other.rows;
        self.bytes += other.bytes;
    }

    /// Adds a record, or nothing when it does not fit.
    pub(super) fn push(&mut self, root: &Node, schema: &Schema, value: ValueRef<'_>) -> Result<()> {
        self.atomically(1, |columns| columns.value(root, schema, &value, 0, 0))
    }

    /// Adds all rows or none, a field at a time. Only a single row may bring the size to `max_bytes`, because the size after
    /// each of several rows is not known.
    #[inline]
    pub(super) fn push_rows(
        &mut self,
        root: &Node,
        schema: &Schema,
        rows: &[StructRef<'_>],
        max_bytes: usize,
        fill: impl Fn(&mut ParquetField<'_>, &[StructRef<'_>], usize) -> Option<()>,
    ) -> Option<()> {
        if rows.iter().any(|row| row.len() != schema.fields.len()) {
            return None;
        }

        let pushed = self.atomically(rows.len(), |columns| {
            let is_filled = columns.fill_fields(root, schema, rows, fill).is_some();
            if is_filled && (rows.len() == 1 || columns.bytes < max_bytes) { Ok(()) } else { Err(()) }
        });
        pushed.ok()
    }

    #[inline]
    fn fill_fields(
        &mut self,
        root: &Node,
        schema: &Schema,
        rows: &[StructRef<'_>],
        fill: impl Fn(&mut ParquetField<'_>, &[StructRef<'_>], usize) -> Option<()>,
    ) -> Option<()> {
        let Kind::Struct(nodes) = &root.kind else {
            // A struct without fields has only its placeholder.
            for _ in rows {
                self.null(root, 0, 0);
            }
            return Some(());
        };

        for (index, ((_, node), declared)) in nodes.iter().zip(&schema.fields).enumerate() {
            let destination = match node.kind {
                Kind::Leaf(column) => Destination::Leaf(self.all.get_mut(column)?, &mut self.bytes),
                _ => Destination::Nested(&mut *self, node),
            };

            let mut field = ParquetField { schema: &declared.schema, destination, count: 0 };
            fill(&mut field, rows, index)?;
            if field.count != rows.len() {
                return None;
            }
        }
        Some(())
    }

    /// Keeps the `rows` records that `push` adds, or nothing if it fails.
    #[inline]
    fn atomically<E>(&mut self, rows: usize, push: impl FnOnce(&mut Self) -> Result<(), E>) -> Result<(), E> {
        let bytes = self.bytes;
        if let Err(error) = push(self) {
            self.undo();
            self.bytes = bytes;
            return Err(error);
        }
        self.rows += rows;
        Ok(())
    }

    fn value(
        &mut self,
        node: &Node,
        schema: &Schema,
        value: &ValueRef<'_>,
        mut definition: i16,
        repetition: i16,
    ) -> Result<()> {
        let default = schema.default.as_ref().filter(|_| value.is_null() && !node.optional).map(ValueRef::from);
        let value = default.as_ref().unwrap_or(value);

        if node.optional {
            if value.is_null() {
                self.null(node, definition, repetition);
                return Ok(());
            }
            definition += 1;
        }
        match (&node.kind, value) {
            (_, ValueRef::Null) => {
                return Err(FormatError::record("the value is null, but the schema is not optional"));
            }
            (Kind::Leaf(index), value) => self.leaf(*index, value, definition, repetition)?,
            (Kind::Struct(nodes), ValueRef::Struct(fields)) if fields.len() == nodes.len() => {
                for (index, ((name, node), field)) in nodes.iter().zip(&schema.fields).enumerate() {
                    let value = fields.get(index);
                    self.field(node, &field.schema, value.as_ref().unwrap_or(&ValueRef::Null), definition, repetition)
                        .map_err(|error| error.in_field(name))?;
                }
            }
            (Kind::Empty(node), ValueRef::Struct(fields)) if fields.is_empty() => {
                self.null(node, definition, repetition);
            }
            (Kind::List(_, node), ValueRef::Array([])) => self.null(node, definition, repetition),
            (Kind::List(level, node), ValueRef::Array(items)) => {
                let element = part(schema.value_schema.as_deref())?;
                for (index, item) in items.iter().enumerate() {
                    let repetition = if index == 0 { repetition } else { *level };
                    self.value(node, element, &item.into(), definition + 1, repetition)?;
                }
            }
            (Kind::Map(_, nodes), ValueRef::Map([])) => {
                self.null(&nodes.0, definition, repetition);
                self.null(&nodes.1, definition, repetition);
            }
            (Kind::Map(level, nodes), ValueRef::Map(entries)) => {
                let (keys, values) = (part(schema.key_schema.as_deref())?, part(schema.value_schema.as_deref())?);
                for (index, (key, item)) in entries.iter().enumerate() {
                    let repetition = if index == 0 { repetition } else { *level };
                    self.value(&nodes.0, keys, &key.into(), definition + 1, repetition)?;
                    self.value(&nodes.1, values, &item.into(), definition + 1, repetition)?;
                }
            }
            _ => return Err(wrong_type()),
        }
        Ok(())
    }

    /// Like [`Self::value`]. Most fields need no recursion.
    #[inline]
    fn field(
        &mut self,
        node: &Node,
        schema: &Schema,
        value: &ValueRef<'_>,
        definition: i16,
        repetition: i16,
    ) -> Result<()> {
        match node.kind {
            Kind::Leaf(index) if !value.is_null() => {
                self.leaf(index, value, definition + i16::from(node.optional), repetition)
            }
            _ => self.value(node, schema, value, definition, repetition),
        }
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "it runs for each value, and a call costs more than adding a number")]
    fn leaf(&mut self, index: usize, value: &ValueRef<'_>, definition: i16, repetition: i16) -> Result<()> {
        if let Some(column) = self.all.get_mut(index) {
            self.bytes += column.open.values.push(value)? + column.level(definition, repetition);
        }
        Ok(())
    }

    /// Adds a null to all columns below `node`.
    fn null(&mut self, node: &Node, definition: i16, repetition: i16) {
        match &node.kind {
            Kind::Leaf(index) => {
                if let Some(column) = self.all.get_mut(*index) {
                    self.bytes += column.level(definition, repetition);
                }
            }
            Kind::Struct(nodes) => nodes.iter().for_each(|(_, node)| self.null(node, definition, repetition)),
            Kind::Empty(node) | Kind::List(_, node) => self.null(node, definition, repetition),
            Kind::Map(_, nodes) => {
                self.null(&nodes.0, definition, repetition);
                self.null(&nodes.1, definition, repetition);
            }
        }
    }

    /// Removes the values of rejected records.
    fn undo(&mut self) {
        for Column { leaf, open, records, .. } in &mut self.all {
            while *records > self.rows {
                let Some(definition) = open.definitions.pop() else { break };
                if definition == leaf.definition {
                    open.values.pop();
                }
                if open.repetitions.pop().unwrap_or(0) == 0 {
                    *records -= 1;
                }
            }
        }
    }

    /// Encodes the string columns that have reached `threshold_bytes`. That is possible only after a whole batch of rows,
    /// and outside of lists.
    pub(super) fn encode_large(
        &mut self,
        file: &SerializedFileWriter<Vec<u8>>,
        threshold_bytes: usize,
    ) -> Result<(), ParquetError> {
        if !self.rows.is_multiple_of(BATCH_ROWS) {
            return Ok(());
        }

        for (index, column) in self.all.iter_mut().enumerate() {
            if column.leaf.repetition > 0 || !matches!(column.open.values, Values::Bytes(_)) {
                continue;
            }
            if column.early.is_none() && column.byte_values().map(ByteValues::bytes).sum::<usize>() < threshold_bytes {
                continue;
            }

            let bytes_per_row =
                column.open.values.as_bytes().map_or(0, ByteValues::bytes) / column.open.definitions.len().max(1);
            let mut early = column
                .early
                .take()
                .unwrap_or_else(|| column.chunk(file.schema_descr().column(index), file.properties()));
            column.drain_into(&mut early.writer)?;
            column.early = Some(early);

            if let Values::Bytes(values) = &mut column.open.values {
                values.reserve((bytes_per_row + bytes_per_row / 8) * BATCH_ROWS);
            }
        }
        Ok(())
    }

    /// Writes the records as a row group, and starts the next one.
    pub(super) fn write(&mut self, file: &mut SerializedFileWriter<Vec<u8>>) -> Result<(), ParquetError> {
        let mut jobs = Vec::with_capacity(self.all.len());
        for (index, column) in self.all.iter_mut().enumerate() {
            let mut column = mem::replace(column, Column::new(column.leaf, Segment::new(column.leaf)));
            let descriptor = file.schema_descr().column(index);
            let properties = Arc::clone(file.properties());

            jobs.push(levada_pool::spawn(column.segments().map(Segment::memory).sum(), move || {
                let mut chunk = column.early.take().unwrap_or_else(|| column.chunk(descriptor, &properties));
                column.drain_into(&mut chunk.writer)?;
                chunk.finish()
            }));
        }
        let chunks = jobs.into_iter().map(Job::join).collect::<Result<Vec<_>, ParquetError>>()?;

        let mut group = file.next_row_group()?;
        for (pages, closed) in chunks {
            group.append_column(&pages, closed)?;
        }
        (self.rows, self.bytes) = (0, 0);
        group.close().map(drop)
    }
}

impl Column {
    fn new(leaf: Leaf, open: Segment) -> Self {
        Self { leaf, sealed: Vec::new(), open, records: 0, early: None }
    }

    fn segments(&self) -> impl Iterator<Item = &Segment> {
        self.sealed.iter().chain([&self.open])
    }

    fn byte_values(&self) -> impl Iterator<Item = &ByteValues> {
        self.segments().filter_map(|segment| segment.values.as_bytes())
    }

    /// Starts the column's chunk of a row group, with a dictionary unless the buffered values rarely repeat.
    fn chunk(&self, descriptor: ColumnDescPtr, properties: &WriterPropertiesPtr) -> Box<EarlyChunk> {
        let mut properties = Arc::clone(properties);
        if self.is_distinct() {
            properties = Arc::new((*properties).clone().into_builder().set_dictionary_enabled(false).build());
        }
        Box::new(EarlyChunk::new(descriptor, properties))
    }

    fn is_distinct(&self) -> bool {
        let all = || self.segments().map(|segment| &segment.values);
        let count = all().map(Values::count).sum();

        match self.open.values {
            Values::Boolean(_) => false,
            Values::Bytes(_) | Values::Fixed(_) => {
                is_sample_distinct(self.byte_values().flat_map(ByteValues::values), count)
            }
            _ => {
                is_sample_distinct(all().flat_map(|values| (0..values.count()).map(|index| values.bits(index))), count)
            }
        }
    }

    /// Encodes the buffered values and frees them.
    fn drain_into(&mut self, writer: &mut ColumnWriter<'_>) -> Result<(), ParquetError> {
        let open = mem::replace(&mut self.open, Segment::new(self.leaf));
        self.sealed.drain(..).chain([open]).try_for_each(|segment| segment.write(self.leaf, writer))
    }

    /// Adds the default of a required field of the row itself, and returns its size. `None` if it has none that fits.
    #[cold]
    fn push_default(&mut self, schema: &Schema) -> Option<usize> {
        let default = ValueRef::from(schema.default.as_ref()?);
        Some(self.open.values.push(&default).ok()? + self.level(0, 0))
    }

    /// Adds the levels of a value or a null, and returns what they count for in the size of a row group.
    #[inline]
    fn level(&mut self, definition: i16, repetition: i16) -> usize {
        self.open.definitions.push(definition);
        if self.leaf.repetition > 0 {
            self.open.repetitions.push(repetition);
        }
        self.records += usize::from(repetition == 0);
        2 * size_of::<i16>()
    }
}

fn part(schema: Option<&Schema>) -> Result<&Schema> {
    schema.ok_or_else(|| FormatError::record("the schema of a list or map does not say what is in it"))
}
