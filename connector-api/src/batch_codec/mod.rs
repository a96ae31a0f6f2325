//! Encodes and decodes record batches in the layout that [`crate::abi::batch`] documents.

mod decode;
mod encode;
mod read;
mod read_schema;
mod schemas;
mod write;

pub use decode::{read_sink, read_source};
pub(crate) use encode::write_source_records;
pub use encode::{write_sink, write_source};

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
const SOURCE: u8 = 1;
const SINK: u8 = 2;
const NONE: u32 = u32::MAX;
const NO_TIMESTAMP: i64 = i64::MIN;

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
