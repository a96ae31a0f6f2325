//! The rules of current tables: those of `preset=changes` that keep only the last change of each row. Everything here is pure.
//!
//! Such a table has a history's names, numbering and repairs. It stores nothing about its key, which each record shows.

pub(crate) mod former_columns;
mod kind;
mod loaded_keys;
mod shape;

pub(crate) use kind::{check_kind, mark};
pub(crate) use loaded_keys::LoadedKeys;
pub(crate) use shape::{Shape, action};
