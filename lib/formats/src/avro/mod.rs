//! Avro with the mapping of Confluent's AvroData: what Java's connectors and converters write and read.
//!
//! The binary encoding is simple and the Connect schema has all that a writer needs, so values are converted directly
//! between Connect's model and bytes. `AvroWriter` and [`AvroReader`] handle object container files. [`avro_schema`],
//! [`AvroPlan`], [`AvroSchema`] and [`AvroDecoder`] handle single values, whose schema is stored elsewhere.

mod decode;
mod decoder;
mod default;
pub mod encode;
mod field_names;
mod file_schema;
mod mapping;
mod node;
mod parse;
mod plan;
mod reader;
mod recursive;
mod schema;
mod schemaless;
mod sharing;
#[cfg(test)]
mod tests;
mod units;
mod writer;

pub use crate::time_type::LOGICAL_TYPE;
pub use decoder::AvroDecoder;
pub use field_names::{with_avro_names, with_original_names};
pub use mapping::AvroMapping;
pub use node::AvroSchema;
pub use plan::AvroPlan;
pub use reader::AvroReader;
pub use schema::{avro_schema, is_avro_name};
pub use units::{TimeCount, time_count, time_unit};
pub(crate) use writer::AvroWriter;
pub use writer::{AvroCodec, AvroOptions, container_file};

/// The namespace of the names that AvroData generates.
const NAMESPACE: &str = "io.confluent.connect.avro";
/// Struct that stands for a union: a field for each branch, of which one is set.
const UNION: &str = "io.confluent.connect.avro.Union";
/// The parameter of a string that was an enum, holding its name. With the suffix `.SYMBOL`, it holds a symbol.
const ENUM: &str = "io.confluent.connect.avro.Enum";
/// The prefixes of the parameters with an enum's documentation and its default symbol. The enum's short name follows.
const ENUM_DOC: &str = "io.confluent.connect.avro.enum.doc.";
const ENUM_DEFAULT: &str = "io.confluent.connect.avro.enum.default.";
/// The prefix of attributes, such as `avro.java.string`, that are kept as parameters of the same name.
const AVRO_ATTRIBUTE: &str = "avro.";
/// The value of [`LOGICAL_TYPE`] for a string that is written as an enum with any mapping.
const AS_ENUM: &str = "enum";
/// Parameter of a struct: the record's own documentation.
const RECORD_DOC: &str = "io.confluent.connect.avro.record.doc";
/// The prefix of a struct's parameter that holds a field's documentation. The field's name follows.
const FIELD_DOC: &str = "io.confluent.connect.avro.field.doc.";
/// Parameter of a schema whose default was that of a field.
const FIELD_DEFAULT: &str = "io.confluent.connect.avro.field.default";
/// Parameter of bytes that were a fixed type: its size.
const FIXED_SIZE: &str = "connect.fixed.size";
/// Parameter of a Decimal whose precision is not the usual one.
const PRECISION: &str = "connect.decimal.precision";
/// The precision that AvroData writes if none is given.
const USUAL_PRECISION: i64 = 64;
/// Deeper schemas and values are rejected (invariant 9).
const MAX_DEPTH: u32 = 64;
