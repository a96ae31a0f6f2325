//! Avro with the mapping of Confluent's AvroData: what Java's connectors and converters write and read.
//!
//! The binary form is simple and Connect's schema says all that its writer needs, so values go straight from Connect's model
//! to bytes and back. `AvroWriter` and [`AvroReader`] are for object container files; [`avro_schema`], [`AvroPlan`] and
//! [`AvroSchema`] for single values, whose schema is kept elsewhere.

mod decode;
mod default;
pub mod encode;
mod file_schema;
mod mapping;
mod node;
mod parse;
mod plan;
mod reader;
mod recursive;
mod schema;
mod schemaless;
#[cfg(test)]
mod tests;
mod units;
mod writer;

pub use mapping::AvroMapping;
pub use node::AvroSchema;
pub use plan::AvroPlan;
pub use reader::AvroReader;
pub use schema::avro_schema;
pub(crate) use writer::AvroWriter;
pub use writer::{AvroCodec, AvroOptions, container_file};

/// Parameter with an Avro logical type that Connect has no name for, such as `timestamp-micros`. It lets sinks choose a native
/// type, and is left out wherever a schema is written.
pub const LOGICAL_TYPE: &str = "levada.avro.logical.type";
/// Where AvroData puts the names that it makes up.
const NAMESPACE: &str = "io.confluent.connect.avro";
/// Struct that stands for a union: a field for each branch, of which one is set.
const UNION: &str = "io.confluent.connect.avro.Union";
/// Parameter of a string that was an enum: its name; with `.SYMBOL` behind it, a symbol.
const ENUM: &str = "io.confluent.connect.avro.Enum";
/// Parameter of a struct: the record's own documentation.
const RECORD_DOC: &str = "io.confluent.connect.avro.record.doc";
/// With a field's name behind it, a parameter of a struct: the field's documentation.
const FIELD_DOC: &str = "io.confluent.connect.avro.field.doc.";
/// Parameter of a schema whose default was that of a field.
const FIELD_DEFAULT: &str = "io.confluent.connect.avro.field.default";
/// Parameter of bytes that were a fixed type: its size.
const FIXED_SIZE: &str = "connect.fixed.size";
/// Parameter of a Decimal whose precision is not the usual one.
const PRECISION: &str = "connect.decimal.precision";
/// The precision that AvroData writes where nobody says one.
const USUAL_PRECISION: i64 = 64;
/// Deeper schemas and values are refused (invariant 9).
const MAX_DEPTH: u32 = 64;
