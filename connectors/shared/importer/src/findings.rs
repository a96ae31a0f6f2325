//! What a task reports about the files that it has read.

use levada_connector_api::{Diagnostic, DiagnosticKind, Impact, Severity, SourceTaskContext};
use levada_formats::csv_read::EmptyRows;

/// A file was not imported, although the user has not asked to skip any.
pub const FILE_REJECTED: DiagnosticKind = DiagnosticKind::new("file_rejected", Impact::MissingData);
/// Only the first records of a file were sent.
pub const FILE_PARTLY_SENT: DiagnosticKind = DiagnosticKind::new("file_partly_sent", Impact::MissingData);
/// A file changed after its records were sent, and is sent again.
pub const FILE_CHANGED: DiagnosticKind = DiagnosticKind::new("file_changed", Impact::WrongData);
/// A file has the content of an earlier one, and is sent as well.
pub const FILE_REPEATED: DiagnosticKind = DiagnosticKind::new("file_repeated", Impact::WrongData);

pub(crate) const MISSING_COLUMN: DiagnosticKind = DiagnosticKind::new("missing_column", Impact::MissingData);
pub(crate) const REMOVED_ESCAPE: DiagnosticKind = DiagnosticKind::new("removed_escape", Impact::WrongData);
pub(crate) const COLUMN_STAYS_TEXT: DiagnosticKind = DiagnosticKind::new("column_stays_text", Impact::None);
pub(crate) const HEADER_CHANGED: DiagnosticKind = DiagnosticKind::new("header_changed", Impact::None);
pub(crate) const COLUMNS_NAMED: DiagnosticKind = DiagnosticKind::new("columns_named", Impact::None);
pub(crate) const HEADER_LIKE_DATA: DiagnosticKind = DiagnosticKind::new("header_like_data", Impact::MissingData);
pub(crate) const UNITS_ROW: DiagnosticKind = DiagnosticKind::new("units_row", Impact::WrongData);
pub(crate) const TOTALS_ROW: DiagnosticKind = DiagnosticKind::new("totals_row", Impact::WrongData);
pub(crate) const SHEETS_NOT_READ: DiagnosticKind = DiagnosticKind::new("sheets_not_read", Impact::None);
const EMPTY_ROWS: DiagnosticKind = DiagnosticKind::new("empty_rows", Impact::None);

/// The most notes of one kind and key, so that a remark on every file displaces no other.
const MAX_SIMILAR_NOTES: usize = 3;
/// The most reports of one kind about files that need action.
const MAX_SIMILAR_PROBLEMS: usize = 20;

/// The newest reports of each kind, with the names of their files. The log has all of them.
#[derive(Debug, Default)]
pub struct Findings(Vec<(String, Diagnostic)>);

impl Findings {
    /// Logs and keeps a report about a file.
    pub fn add(&mut self, context: &dyn SourceTaskContext, file: &str, report: Diagnostic) {
        context.warn(&report.message);

        let is_remark = report.severity == Severity::Note && report.kind != DiagnosticKind::OTHER;
        let limit = if is_remark { MAX_SIMILAR_NOTES } else { MAX_SIMILAR_PROBLEMS };
        let is_similar = |(_, other): &(String, Diagnostic)| other.kind == report.kind && other.key == report.key;
        if self.0.iter().filter(|entry| is_similar(entry)).count() >= limit
            && let Some(oldest) = self.0.iter().position(is_similar)
        {
            self.0.remove(oldest);
        }
        self.0.push((file.to_owned(), report));
    }

    /// Removes the reports for which `is_obsolete`, given the file's name, returns true. Returns whether there were any.
    pub fn remove(&mut self, is_obsolete: impl Fn(&str, &Diagnostic) -> bool) -> bool {
        let before = self.0.len();
        self.0.retain(|(file, report)| !is_obsolete(file, report));
        self.0.len() < before
    }

    /// The reports, oldest first.
    pub fn list(&self) -> Vec<Diagnostic> {
        self.0.iter().map(|(_, report)| report.clone()).collect()
    }
}

/// Explains why a table has fewer rows than its file. Spreadsheets pad their exports, so this raises no alert.
pub(crate) fn empty_rows(EmptyRows { count, first_line }: EmptyRows) -> Diagnostic {
    let text = format!(
        "rows without a value were skipped ({count}, from line {first_line} on). If such rows matter, export a column \
         that is never empty"
    );
    Diagnostic::note(text).with_kind(EMPTY_ROWS)
}

/// The first names of a list, for messages.
pub(crate) fn shown<'a>(names: impl Iterator<Item = &'a String>) -> String {
    let mut names = names.map(|name| name.chars().take(40).collect::<String>());
    let first = names.by_ref().take(12).collect::<Vec<_>>().join(", ");
    if names.next().is_some() { first + ", ..." } else { first }
}
