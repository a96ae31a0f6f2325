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
mod strings;
#[cfg(test)]
mod tests;
mod time;
mod tree;
mod val;

pub use condition::{Condition, RecordView};
pub use error::ExpressionError;
pub(crate) use eval::{Dialect, Expression};
#[cfg(test)]
pub(crate) use functions::function_names;
pub(crate) use json_path::JsonPath;
pub(crate) use kind::{Kind, declared_schema};
pub(crate) use time::{offset_seconds, time_zone};
pub(crate) use val::epoch_millis;
