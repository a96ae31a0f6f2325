//! Conditions over records that are already decoded to JSON, for the CLI and the record search.

use crate::{Dialect, Expression, ExpressionError, Kind, Part};
use serde_json::Value as Json;

/// A record as a [`Condition`] sees it.
#[derive(Clone, Copy, Debug)]
pub struct RecordView<'a> {
    /// Topic.
    pub topic: &'a str,
    /// Partition.
    pub partition: Option<i32>,
    /// Milliseconds since the epoch.
    pub timestamp: Option<i64>,
    /// Key. Numbers with a fraction are exact decimals.
    pub key: &'a Json,
    /// Value, which is null for a tombstone.
    pub value: &'a Json,
    /// Headers in order.
    pub headers: &'a [(String, Json)],
}

/// A CEL expression that is true or false for a record.
#[derive(Clone, Debug)]
pub struct Condition(Expression);

impl Condition {
    /// Compiles an expression over `key`, `value`, `headers`, `topic`, `partition` and `timestamp`. This blocks, usually for
    /// some milliseconds.
    pub fn compile(source: &str) -> Result<Self, ExpressionError> {
        Expression::compile(source, Dialect::Cel, Some(Kind::Bool)).map(Self)
    }

    /// The members of the key or the value that it may read, each as the names that lead to it. An empty path stands for the
    /// whole. No other member affects a result, so a [`RecordView`] may omit them.
    pub fn paths(&self, part: Part) -> Vec<Vec<&str>> {
        self.0.paths(part)
    }

    /// Whether it is true for a record. An error concerns this record only.
    pub fn matches(&self, record: &RecordView<'_>) -> Result<bool, ExpressionError> {
        self.0.test_view(record)
    }
}
