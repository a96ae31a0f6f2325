//! Avro schemas: parsed, printed as Java prints them, and compared.
//!
//! This is the only parser of Avro schemas. The converters and the file formats map its [`Schema`] to Connect's model.

mod compatible;
mod defaults;
mod parse;
#[cfg(test)]
mod tests;
mod types;

pub(crate) use compatible::problems;
pub(crate) use parse::Printed;
pub use types::{Attributes, Definition, Field, Kind, Named, Schema, Type};
