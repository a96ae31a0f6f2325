//! Reads the polls of one source task from untrusted bytes (invariant 9), and keeps its templates between them.

use super::{
    NONE, PACKED_VERSION, SOURCE,
    decode::{self, Tables},
    read::Reader,
    read_schema::SchemaTable,
    tag,
    template::{self, MAX_EXPANDED_BYTES, MAX_TEMPLATE_BYTES, Shape},
};
use crate::{
    Bytes, Result,
    packed::{PackedBatch, PolledRecord, RecordTemplate, Row, RowBuffer},
};
use std::{collections::BTreeMap, sync::Arc};

/// The size of a row without cells.
const MIN_ROW_BYTES: usize = 12;
/// The most room that a row gets in advance. A larger one mostly consists of values that are not copied.
const MAX_RESERVED_ROW_BYTES: usize = 4096;
/// The most records for which room is made before they are read.
const MAX_RESERVED_RECORDS: usize = 16_384;

/// Reads the polls of one task, in either layout. A template keeps its address, by which the worker finds its encoders.
#[derive(Debug, Default)]
pub struct SourceReader {
    templates: BTreeMap<u32, (Arc<RecordTemplate>, Shape)>,
    /// The total size of their encodings.
    template_bytes: usize,
}

impl SourceReader {
    /// The latest layout that it reads.
    pub const MAX_VERSION: u32 = PACKED_VERSION as u32;

    /// Reads the next batch. Empty input is an empty batch.
    pub fn read(&mut self, bytes: Bytes) -> Result<PackedBatch> {
        if bytes.is_empty() {
            return Ok(PackedBatch::default());
        }

        let mut reader = Reader::new(bytes);
        let has_templates = decode::header(&mut reader, SOURCE, PACKED_VERSION)? == PACKED_VERSION;
        if has_templates {
            self.read_templates(&mut reader)?;
        }
        let tables = Tables::read(&mut reader)?;

        let count = reader.count(MIN_ROW_BYTES)?;
        let mut records = Vec::with_capacity(count.min(MAX_RESERVED_RECORDS));
        let mut rows = RowBuffer::default();
        let mut room = MAX_EXPANDED_BYTES;
        for _ in 0..count {
            let end = reader.end()?;
            let length = reader.left_before(end);
            let id = if has_templates { reader.u32()? } else { NONE };

            if id == NONE {
                records.push(tables.source_record(&mut reader)?.into());
            } else {
                let (template, shape) =
                    self.templates.get(&id).ok_or_else(|| reader.broken("there is no template with that id"))?;
                let left = room.checked_sub(shape.expanded_bytes(length));
                room = left.ok_or_else(|| reader.broken("its rows are too large once they are unpacked"))?;

                let cells = reader.count(1)?;
                let mut row = rows.row(cells, length.min(MAX_RESERVED_ROW_BYTES));
                for _ in 0..cells {
                    read_cell(&mut reader, &tables.schemas, shape.depth, &mut row)?;
                }
                records.push(PolledRecord::packed(template, row));
            }
            reader.leave(end)?;
        }

        let checkpoints = decode::checkpoints(&mut reader, records.len())?;
        decode::finished(&reader)?;
        Ok(PackedBatch { records, checkpoints })
    }

    fn read_templates(&mut self, reader: &mut Reader) -> Result<()> {
        for _ in 0..reader.count(4)? {
            if let Some((_, shape)) = self.templates.remove(&reader.u32()?) {
                self.template_bytes -= shape.bytes;
            }
        }

        for _ in 0..reader.count(8)? {
            let id = reader.u32()?;
            if id == NONE || self.templates.contains_key(&id) {
                return Err(reader.broken("the id of a new template is in use"));
            }

            let encoded = reader.bytes()?;
            if encoded.len() > MAX_TEMPLATE_BYTES - self.template_bytes {
                return Err(reader.broken("the task's templates are too large"));
            }

            let (template, shape) = template::decode(&encoded)?;
            self.template_bytes += shape.bytes;
            self.templates.insert(id, (Arc::new(template), shape));
        }
        Ok(())
    }
}

/// Adds a value to a row through its safe methods, so that no offset or string of the plugin is trusted.
#[inline]
fn read_cell(reader: &mut Reader, schemas: &SchemaTable, depth: u32, row: &mut Row) -> Result<()> {
    let is_short = |reader: &Reader| reader.peek_u32().is_some_and(|length| length as usize <= Row::MAX_COPIED_BYTES);

    match reader.u8()? {
        found @ ..tag::STRING => row.push(reader.scalar(found)?),
        tag::STRING if is_short(reader) => {
            let range = reader.range()?;
            if !row.push_utf8(&reader.source()[range]) {
                return Err(reader.invalid_text());
            }
        }
        tag::BYTES if is_short(reader) => {
            let range = reader.range()?;
            row.push_bytes(&reader.source()[range]);
        }
        found => row.push(reader.tagged(found, schemas, depth)?),
    }
    Ok(())
}
