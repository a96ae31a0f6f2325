//! Expressions in CEL, the Common Expression Language, over the parts of a record.
//!
//! The `cel` crate parses them. They are evaluated here, because that crate's evaluator has no decimals, no cost limit,
//! and prints values in its errors (invariant 12). Evaluation borrows from the record and converts only the fields that an
//! expression reads.
//!
//! Everything is bounded (invariant 9): the length and depth of an expression when it is compiled, and the steps of one
//! evaluation, which also bound the memory that it allocates.

mod compile;
mod condition;
mod decimal;
mod error;
mod eval;
mod format;
mod functions;
mod infer;
mod json_path;
mod kind;
mod math;
mod operators;
mod output;
mod record;
mod strings;
#[cfg(test)]
mod tests;
mod time;
mod tree;
pub mod unavailable;
mod val;

pub use condition::{Condition, RecordView};
pub use error::ExpressionError;
pub use eval::{Dialect, Expression};
pub use functions::function_names;
pub use json_path::JsonPath;
pub use kind::{Kind, declared_schema, logical_schema};
pub use record::{ConnectRecord, Part};
pub use time::{offset_seconds, time_zone};
pub use val::{epoch_millis, is_name};
