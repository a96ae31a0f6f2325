//! The optional calls with which `levada verify` compares a sink's target with its source.
//!
//! A CDC source provides a [`SourceCheck`], and a sink a [`TargetCheck`]. Both run beside the connector's tasks, on
//! connections of their own, and only read. The calls block. A library or a plugin process gets them as
//! [extension calls](crate::extension::verify), and runs each scan on a thread of its own.

mod audit;
mod event_filter;
mod row;
mod source;
mod target;

use serde::{Deserialize, Serialize};

pub use audit::{FileCount, KeyRange, Presence, ScanOptions, Usage};
pub use event_filter::{EventFilter, Exception};
pub use row::{Cell, Column, Kind, Row};
pub use source::{LostPosition, REPAIR_HEADER, SourceCheck, SourceTable, StoredOffsets};
pub use target::{CatalogFinding, Effect, FileCoverage, Layout, LoggedChange, TargetCheck, Written};

/// A kind of difference, for which a connector can name the settings that cause it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Symptom {
    /// The target lacks rows.
    Missing,
    /// The target has rows that the source lacks.
    Extra,
    /// Rows have other values.
    Different,
    /// A null of the source arrives as a value.
    NullReplaced,
    /// A source value of this kind arrives as another value.
    ValueChanged(Kind),
}
