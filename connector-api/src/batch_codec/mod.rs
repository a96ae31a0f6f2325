//! Encodes and decodes record batches in the layout that [`crate::abi::batch`] documents.

mod decode;
mod encode;
mod read;
mod read_block;
mod read_schema;
mod schemas;
mod source_reader;
mod source_writer;
mod template;
mod write;

pub use decode::{read_sink, read_source};
pub(crate) use encode::write_source_records;
pub use encode::{write_sink, write_sink_records, write_source};
pub use read_block::read_sink_block;
pub use source_reader::SourceReader;
pub use source_writer::SourceWriter;

/// Whether a batch's header marks it as a sink batch.
pub(crate) fn is_sink_batch(batch: &[u8]) -> bool {
    batch.get(MAGIC.len()) == Some(&SINK)
}

/// Values and schemas nested deeper than this are rejected, since they are read, compared and dropped
/// by recursion.
pub const MAX_DEPTH: u32 = 128;
/// The maximum number of nodes of a schema that is expanded to a tree. Shared parts count once for each use, so that a
/// small batch can't describe an exponentially large schema.
pub const MAX_SCHEMA_NODES: u64 = 65_536;

const MAGIC: [u8; 4] = *b"LVB1";
const VERSION: u8 = 1;
/// The layout of source batches with templates and rows.
const PACKED_VERSION: u8 = 2;
const SOURCE: u8 = 1;
const SINK: u8 = 2;
const NONE: u32 = u32::MAX;
const NO_TIMESTAMP: i64 = i64::MIN;

/// The first byte of a value. The scalars precede `STRING`.
mod tag {
    pub(super) const NULL: u8 = 0;
    pub(super) const BOOLEAN: u8 = 1;
    pub(super) const INT8: u8 = 2;
    pub(super) const INT16: u8 = 3;
    pub(super) const INT32: u8 = 4;
    pub(super) const INT64: u8 = 5;
    pub(super) const FLOAT32: u8 = 6;
    pub(super) const FLOAT64: u8 = 7;
    pub(super) const STRING: u8 = 8;
    pub(super) const BYTES: u8 = 9;
    pub(super) const ARRAY: u8 = 10;
    pub(super) const MAP: u8 = 11;
    pub(super) const STRUCT: u8 = 12;
}

mod flag {
    pub(super) const OPTIONAL: u8 = 1;
    pub(super) const DEFAULT: u8 = 2;
    pub(super) const NAME: u8 = 4;
    pub(super) const VERSION: u8 = 8;
    pub(super) const DOC: u8 = 16;
    pub(super) const ALL: u8 = 31;
}

use crate::SchemaType;

/// Schema types by their number.
const TYPES: [SchemaType; 12] = [
    SchemaType::Int8,
    SchemaType::Int16,
    SchemaType::Int32,
    SchemaType::Int64,
    SchemaType::Float32,
    SchemaType::Float64,
    SchemaType::Boolean,
    SchemaType::String,
    SchemaType::Bytes,
    SchemaType::Array,
    SchemaType::Map,
    SchemaType::Struct,
];
