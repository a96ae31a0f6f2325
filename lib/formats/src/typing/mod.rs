//! Provides schemas for schemaless values, so that typed formats and tables accept plain JSON.
//!
//! A schema is [`Given`] as a JSON Schema, or inferred in three steps, under the target's [`Rules`]:
//!
//! 1. A [`Census`] counts the values of a batch or a file.
//! 2. The target's [`Columns`] grow until they hold all of them. A value of a conflicting type gets a second column.
//! 3. A [`RowBuilder`] puts each value into a column that holds it exactly. So no record changes another's values.
//!
//! The sinks store the columns. [`plan`] maps a JSON Schema to Connect's model, for them and for JsonSchemaConverter.

mod apply;
pub mod cells;
mod census;
mod columns;
mod declared;
mod given;
mod json_schema;
mod kind;
mod merged;
mod node;
mod rows;
mod rules;
mod scalar;
#[cfg(test)]
mod tests;
mod time;

pub use crate::exact_number::{LongNumber, decimal_value, exact_value_of, number_value};
pub use census::Census;
pub use columns::{Column, ColumnType, Columns, EXTRA};
pub use declared::{is_dictionary, kept_fields, owner_of_odd_cells, with_kept_fields, with_wide_nested_decimals};
pub use given::{Given, Times};
pub use json_schema::{Dialect, plan};
pub use kind::{INSTANT, Kind, WIDE_SCALE, field_of_second_column, is_flat_row};
pub use node::{ENUM, Form, Node, ONE_OF, Object, SCALARS};
pub use rows::RowBuilder;
pub use rules::{Rules, Widening};
pub use scalar::{Classified, MAX_SAFE_INTEGER};
pub use time::iso_time;
