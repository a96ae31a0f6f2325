//! The encoding of a template, and the limits that the writer and the reader of layout 2 share.

use super::{read::Reader, read_schema::SchemaTable, schemas::Schemas, write};
use crate::{
    Bytes, Result,
    packed::{Part, RecordTemplate},
};

/// The total size of the encoded templates that a reader keeps (invariant 9).
pub(super) const MAX_TEMPLATE_BYTES: usize = 2 << 20;
/// The total [expanded size](Shape::expanded_bytes) of a batch's rows. Without it, a small batch could describe records of
/// any size (invariant 9).
pub(super) const MAX_EXPANDED_BYTES: usize = 256 << 20;

const CONSTANT: u8 = 0;
const CELL: u8 = 1;
const STRUCT: u8 = 2;

/// What the limits need to know of a template.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    /// The size of its encoding.
    pub(super) bytes: usize,
    /// The number of structs around its deepest cell.
    pub(super) depth: u32,
    /// The size of its encoding without the schemas.
    body_bytes: usize,
    /// The most parts that name one cell.
    repeats: usize,
}

impl Shape {
    fn of(template: &RecordTemplate, bytes: usize, body_bytes: usize) -> Self {
        let mut cells = Vec::new();
        let mut depth = 0;
        let mut pending = vec![(&template.key, 0), (&template.value, 0)];
        while let Some((part, level)) = pending.pop() {
            match part {
                Part::Constant(_) => {}
                Part::Cell(index) => {
                    cells.push(*index);
                    depth = depth.max(level);
                }
                Part::Struct(_, parts) => pending.extend(parts.iter().map(|part| (part, level + 1))),
            }
        }

        cells.sort_unstable();
        let repeats = cells.chunk_by(PartialEq::eq).map(<[usize]>::len).max().unwrap_or_default();
        Self { bytes, depth, body_bytes, repeats }
    }

    /// An upper bound of the size of a row's values once it is unpacked.
    pub(super) fn expanded_bytes(self, row_bytes: usize) -> usize {
        row_bytes.saturating_mul(self.repeats).saturating_add(self.body_bytes)
    }
}

/// Encodes a template with its own table of schemas, because it outlives its batch.
pub(super) fn encode(template: &RecordTemplate) -> Result<(Vec<u8>, Shape)> {
    let mut schemas = Schemas::default();
    let mut body = Vec::new();
    write::bytes(&mut body, template.topic.as_bytes())?;
    for (schema, part) in [(&template.key_schema, &template.key), (&template.value_schema, &template.value)] {
        body.extend_from_slice(&schemas.index(schema.as_ref())?.to_le_bytes());
        write_part(&mut body, &mut schemas, part, 0)?;
    }
    write::headers(&mut body, &mut schemas, &template.headers)?;

    let mut encoded = Vec::new();
    schemas.write_list(&mut encoded)?;
    encoded.extend_from_slice(&body);

    let shape = Shape::of(template, encoded.len(), body.len());
    Ok((encoded, shape))
}

fn write_part(out: &mut Vec<u8>, schemas: &mut Schemas, part: &Part, depth: u32) -> Result<()> {
    write::check_depth(depth)?;

    match part {
        Part::Constant(value) => {
            out.push(CONSTANT);
            write::value(out, schemas, value.into(), depth)
        }
        Part::Cell(index) => {
            out.push(CELL);
            write::count(out, *index)
        }
        Part::Struct(schema, parts) => {
            out.push(STRUCT);
            write::struct_schema(out, schemas, schema, parts.len())?;
            parts.iter().try_for_each(|part| write_part(out, schemas, part, depth + 1))
        }
    }
}

/// Decodes a template from untrusted bytes.
pub(super) fn decode(encoded: &[u8]) -> Result<(RecordTemplate, Shape)> {
    // Without this copy, the template's strings would keep their whole batch in memory.
    let mut reader = Reader::new(Bytes::copy_from_slice(encoded));
    let schemas = SchemaTable::read(&mut reader)?;
    let body_bytes = reader.left();

    let template = RecordTemplate {
        topic: reader.text()?.as_str().into(),
        key_schema: reader.schema(&schemas)?,
        key: read_part(&mut reader, &schemas, 0)?,
        value_schema: reader.schema(&schemas)?,
        value: read_part(&mut reader, &schemas, 0)?,
        headers: reader.headers(&schemas)?,
    };

    let shape = Shape::of(&template, encoded.len(), body_bytes);
    Ok((template, shape))
}

fn read_part(reader: &mut Reader, schemas: &SchemaTable, depth: u32) -> Result<Part> {
    reader.check_depth(depth)?;

    match reader.u8()? {
        CONSTANT => reader.value(schemas, depth).map(Part::Constant),
        CELL => Ok(Part::Cell(reader.u32()? as usize)),
        STRUCT => {
            let schema = reader.struct_schema(schemas)?;
            let parts = schema.fields.iter().map(|_| read_part(reader, schemas, depth + 1));
            Ok(Part::Struct(schema.clone(), parts.collect::<Result<_>>()?))
        }
        _ => Err(reader.broken("a part of a template has an unknown tag")),
    }
}
