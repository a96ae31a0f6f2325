//! `io.confluent.connect.json.JsonSchemaConverter`.
//!
//! [`generate`] makes the JSON Schema of a Connect schema. [`levada_formats::typing::plan`] goes the other way, and [`read`] and [`mod@write`] follow
//! its result. Single values are parsed and printed by JsonConverter's code.

mod format;
mod generate;
mod read;
mod write;

pub(crate) use format::JsonSchemaFormat;
