//! What a source knows about the events that it has written before its first announcement. It is a stored format.

use crate::is_default;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How the events of releases up to 0.6.0 differ from the description that follows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EarlierEvents {
    /// The former names of its columns, by their present ones.
    #[serde(skip_serializing_if = "is_default")]
    pub names: BTreeMap<String, Vec<String>>,
    /// The names that only earlier events have.
    #[serde(skip_serializing_if = "is_default")]
    pub former: Vec<String>,
    /// The columns that may have another type since the last truncation, which a reader would convert wrongly.
    #[serde(skip_serializing_if = "is_default")]
    pub conversions: BTreeMap<String, Conversion>,
    /// Whether events before the last truncation may have other types or another key.
    #[serde(skip_serializing_if = "is_default")]
    pub is_redefined: bool,
    /// The change with which the table's past begins.
    #[serde(skip_serializing_if = "is_default")]
    pub start: PastStart,
    /// No earlier state can be shown. It is in milliseconds since the epoch.
    #[serde(skip_serializing_if = "is_default")]
    pub since_ms: Option<i64>,
}

/// The change with which a table's past begins. The values before a mask must not return (invariant 16).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PastStart {
    /// Its first one.
    #[default]
    First,
    /// Its first truncation from this time on. Until there is one, its last.
    TruncationAfter(i64),
    /// Its last truncation, because nothing says what preceded that.
    LastTruncation,
}

/// A type to which a query has to convert a column's earlier files itself. It is a stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Conversion {
    /// A timestamp with a time zone, from one in UTC without.
    Instant,
    /// A timestamp in UTC without a time zone, from one with it.
    LocalTime,
    /// A decimal without a declared scale, from one with a scale.
    Decimal,
}
