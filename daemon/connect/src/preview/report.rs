//! Builds the response within its size limit, with secrets hidden.

use super::{
    Preview,
    model::{Trace, Write},
    redact::Redactor,
};
use levada_connector_api::ConnectorKind;
use serde::Serialize;

pub(super) struct Report<'a> {
    preview: Preview,
    redactor: &'a Redactor,
    bytes_left: usize,
}

impl<'a> Report<'a> {
    pub(super) fn new(kind: ConnectorKind, redactor: &'a Redactor, max_bytes: usize) -> Self {
        let kind = match kind {
            ConnectorKind::Source => "source",
            ConnectorKind::Sink => "sink",
        };
        let preview = Preview { kind, truncated: false, notes: Vec::new(), records: Vec::new(), writes: Vec::new() };
        Self { preview, redactor, bytes_left: max_bytes }
    }

    pub(super) fn bytes_left(&self) -> usize {
        self.bytes_left
    }

    pub(super) fn note(&mut self, note: impl Into<String>) {
        let mut note = note.into();
        self.redactor.text(&mut note);
        self.preview.notes.push(note);
    }

    /// Reports that a limit was reached.
    pub(super) fn truncate(&mut self) {
        self.preview.truncated = true;
    }

    /// Adds a record and returns its index; `None` if it does not fit.
    pub(super) fn record(&mut self, mut trace: Trace) -> Option<usize> {
        if !self.reserve(json_size(&trace)) {
            return None;
        }
        self.redactor.trace(&mut trace);
        self.preview.records.push(trace);
        Some(self.preview.records.len() - 1)
    }

    /// Adds a write, without its detail if that does not fit.
    pub(super) fn write(&mut self, mut write: Write) {
        if !self.reserve(json_size(&write.detail)) {
            write.detail.clear();
        }
        self.redactor.write(&mut write);
        self.preview.writes.push(write);
    }

    fn reserve(&mut self, bytes: usize) -> bool {
        let fits = bytes <= self.bytes_left;
        if fits {
            self.bytes_left -= bytes;
        } else {
            self.truncate();
        }
        fits
    }

    pub(super) fn finish(self) -> Preview {
        self.preview
    }
}

pub(super) fn json_size(value: &impl Serialize) -> usize {
    serde_json::to_vec(value).map_or(0, |bytes| bytes.len())
}
