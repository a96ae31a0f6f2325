//! Captured tables: which they are, their definitions in the catalog, and the plans that turn their rows into values.

mod definition;
mod earlier_types;
mod fallback;
mod filter;
mod indexes;
mod mirror;
mod plan;
mod planner;
mod redaction;
mod scope;
mod select;
mod type_rules;

pub(crate) use definition::Definition;
pub(crate) use earlier_types::with_earlier_types;
pub(crate) use fallback::fitted;
pub(crate) use indexes::{IndexPart, numbered_indexes};
pub(crate) use mirror::{described_type, type_id, type_modifier};
pub(crate) use plan::{Table, rename_in_signature, row_bytes};
pub(crate) use planner::Planner;
pub(crate) use redaction::{column_changes, mentions, seen_columns};
pub(crate) use scope::{Scope, is_helper_table, is_system};
pub(crate) use select::{Selection, quote_table};
pub(crate) use type_rules::TYPE_RULES;
