//! `io.confluent.connect.json.JsonSchemaConverter`.
//!
//! [`generate`] creates the JSON Schema for a Connect schema. [`levada_formats::typing::plan`] does the reverse, and
//! [`read`] and [`mod@write`] follow its result. Scalars are parsed and printed by JsonConverter's code.

mod format;
mod generate;
mod read;
mod write;

pub(crate) use format::JsonSchemaFormat;
