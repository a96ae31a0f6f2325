//! AWS Glue's Data Catalog, in the layout of Java's `GlueCatalog` (ADR 16).
//!
//! A Glue table's parameter `metadata_location` names the current metadata file. A commit writes a new file, and then
//! updates the table on the condition that its version is still the one that was read.

mod api;
mod catalog;
mod settings;
mod table_input;

pub(super) use catalog::GlueCatalog;
pub(super) use settings::GlueSettings;
