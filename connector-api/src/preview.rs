//! Previews: what a connector would read or write, found without side effects.

use crate::{Diagnostic, SourceRecord};
use std::time::Duration;

/// How much work a preview may do. A connector stops at the first limit that it reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PreviewLimits {
    /// The maximum number of records.
    pub records: usize,
    /// The maximum size of all records together.
    pub bytes: usize,
    /// The maximum duration of the call.
    pub timeout: Duration,
}

impl PreviewLimits {
    /// Creates limits.
    pub fn new(records: usize, bytes: usize, timeout: Duration) -> Self {
        Self { records, bytes, timeout }
    }
}

/// What a source would produce and report at first.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SourcePreview {
    /// Its first records.
    pub records: Vec<SourceRecord>,
    /// What it would report about their input.
    pub findings: Vec<Diagnostic>,
}

impl SourcePreview {
    /// Creates a preview.
    pub fn new(records: Vec<SourceRecord>, findings: Vec<Diagnostic>) -> Self {
        Self { records, findings }
    }
}

/// What a sink would do with some of the previewed records.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlannedWrite {
    /// Indexes of the records, in the slice that the sink was given.
    pub records: Vec<usize>,
    /// The table, object name, file or URL.
    pub target: String,
    /// The DDL and statement, the content, or the HTTP request, without secrets. Empty if there is nothing to add.
    pub detail: String,
    /// Why the sink would reject these records.
    pub error: Option<String>,
}

impl PlannedWrite {
    /// A write that would be attempted.
    pub fn new(records: Vec<usize>, target: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { records, target: target.into(), detail: detail.into(), error: None }
    }

    /// A record that the sink would reject.
    pub fn rejected(record: usize, error: impl Into<String>) -> Self {
        Self { records: vec![record], target: String::new(), detail: String::new(), error: Some(error.into()) }
    }
}
