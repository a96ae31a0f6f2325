//! Reads a sink batch into the cells of a block.

use super::{
    NONE, SINK, VERSION,
    decode::{self, MIN_RECORD_BYTES, Tables},
    read::Reader,
    read_schema::SchemaTable,
    tag,
};
use crate::{
    Bytes, Result, TopicPartition,
    block::{Builder, Cell, Cells, PackedRow, SinkBlock},
};
use std::sync::Arc;

/// Reads a sink batch, and packs the records that a block can hold as rows. Empty input is an empty batch.
pub fn read_sink_block(bytes: Bytes) -> Result<SinkBlock> {
    let mut block = SinkBlock::default();
    if bytes.is_empty() {
        return Ok(block);
    }

    let mut reader = Reader::new(bytes);
    decode::header(&mut reader, SINK, VERSION)?;
    let tables = Tables::read(&mut reader)?;

    let count = reader.count(MIN_RECORD_BYTES)?;
    let mut place = TopicPartition { topic: Arc::default(), partition: 0 };
    // A row has no original topic. That is a record's last part, so the previous record predicts it.
    let mut is_routed = false;
    for index in 0..count {
        let end = reader.end()?;
        let start = reader.position();

        if is_routed || !read_row(&mut reader, &tables, end, &mut place, &mut block)? {
            reader.rewind(start);
            let record = tables.sink_record(&mut reader, end)?;
            is_routed = record.original_topic.is_some();
            block.push(record);
        } else if index == 0 {
            block.cells_mut().reserve_repeats(count, reader.left());
        }
        reader.leave(end)?;
    }

    decode::finished(&reader)?;
    Ok(block)
}

/// Adds a record as a row. Returns false if a row cannot express it. `place` is that of the previous row.
fn read_row(
    reader: &mut Reader,
    tables: &Tables,
    end: usize,
    place: &mut TopicPartition,
    block: &mut SinkBlock,
) -> Result<bool> {
    let topic = tables.topic(reader)?;
    if !Arc::ptr_eq(topic, &place.topic) {
        place.topic = Arc::clone(topic);
    }
    place.partition = reader.i32()?;
    let timestamp = reader.i64()?;
    let offset = reader.i64()?;
    let timestamp_type = decode::timestamp_type(reader)?;

    let Some(key) = read_root(reader, &tables.schemas, block.cells_mut())? else { return Ok(false) };
    // As in the worker, a tombstone is a plain record.
    if reader.peek_u32() == Some(NONE) {
        return Ok(false);
    }
    let Some(value) = read_root(reader, &tables.schemas, block.cells_mut())? else { return Ok(false) };

    let headers = reader.headers(&tables.schemas)?;
    if reader.left_before(end) > 0 {
        return Ok(false);
    }

    block.push_row(place, timestamp_type, headers, PackedRow { offset, timestamp, key, value });
    Ok(true)
}

/// Reads a key or a value. `None` unless it is a struct of the declared schema, or a null without one.
fn read_root(reader: &mut Reader, schemas: &SchemaTable, cells: &mut Cells) -> Result<Option<Cell>> {
    let declared = reader.u32()?;
    match reader.u8()? {
        tag::NULL if declared == NONE => Ok(Some(Cell::default())),
        tag::STRUCT if reader.peek_u32() == Some(declared) => read_struct(reader, schemas, cells, 0).map(Some),
        _ => Ok(None),
    }
}

/// Reads a struct after its tag.
fn read_struct(reader: &mut Reader, schemas: &SchemaTable, cells: &mut Cells, depth: u32) -> Result<Cell> {
    let schema = reader.struct_schema(schemas)?;
    let mut fields = cells.begin_struct(schema.fields.len());

    for index in 0..schema.fields.len() {
        reader.check_depth(depth + 1)?;

        let cell = match reader.u8()? {
            found @ ..tag::STRING => cells.pack(reader.scalar(found)?),
            tag::STRING => {
                let range = reader.range()?;
                cells.text(reader.source(), range).ok_or_else(|| reader.invalid_text())?
            }
            tag::BYTES => {
                let range = reader.range()?;
                cells.bytes(reader.source(), range).ok_or_else(|| reader.broken("it is truncated"))?
            }
            tag::STRUCT => read_struct(reader, schemas, cells, depth + 1)?,
            found => cells.pack(reader.tagged(found, schemas, depth + 1)?),
        };
        cells.set_field(&mut fields, index, cell);
    }
    Ok(cells.end_struct(fields, schema))
}
