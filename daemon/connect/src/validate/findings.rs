//! The errors and warnings of a validation, as the REST API and `levada doctor` report them.

use levada_connector_api::{Diagnostic, DiagnosticKind, Remedy, Severity};
use serde::{Deserialize, Serialize};

/// Everything that validating a configuration found.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FindingList {
    /// The connector class.
    pub name: String,
    /// Number of errors.
    pub error_count: usize,
    /// Number of warnings.
    pub warning_count: usize,
    /// Errors first.
    pub findings: Vec<Finding>,
}

impl FindingList {
    /// Appends warnings.
    pub fn warn(&mut self, warnings: Vec<Diagnostic>) {
        self.warning_count += warnings.len();
        self.findings.extend(warnings.into_iter().map(|warning| Finding::new("warning", warning)));
    }

    /// Adds an error that concerns no single key.
    pub fn reject(&mut self, message: String) {
        self.findings.insert(self.error_count, Finding::new("error", Diagnostic::note(message)));
        self.error_count += 1;
    }

    /// Turns each warning that would keep a new connector from being healthy into an error.
    pub fn reject_obstacles(&mut self) {
        for finding in self.findings.iter_mut().filter(|finding| finding.is_obstacle()) {
            "error".clone_into(&mut finding.severity);
        }
        self.recount();
    }

    fn recount(&mut self) {
        self.findings.sort_by_key(|finding| finding.severity != "error");
        self.error_count = self.findings.partition_point(|finding| finding.severity == "error");
        self.warning_count = self.findings.len() - self.error_count;
    }
}

/// One error or warning.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    /// The configuration key concerned.
    pub key: Option<String>,
    /// `error` or `warning`.
    pub severity: String,
    /// The kind of problem. Clients branch on this, never on the message.
    pub kind: DiagnosticKind,
    /// What is wrong.
    pub message: String,
    /// The message without its remedies, if it has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    /// What resolves it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remedies: Vec<Remedy>,
    /// The same as data, for callers within the node.
    #[serde(skip)]
    pub diagnostic: Option<Diagnostic>,
}

impl Finding {
    /// Whether it would stop a table or the application's writes. A mere risk does not.
    pub fn is_obstacle(&self) -> bool {
        let blocks_work = self.diagnostic.as_ref().is_some_and(|found| found.severity != Severity::Note);
        blocks_work || [DiagnosticKind::TABLE_NOT_CAPTURED, DiagnosticKind::WRITES_BLOCKED].contains(&self.kind)
    }

    pub(super) fn new(severity: &str, found: Diagnostic) -> Self {
        Self {
            message: found.to_string(),
            diagnostic: Some(found.clone()),
            summary: (!found.remedies.is_empty()).then_some(found.message),
            remedies: found.remedies,
            key: found.key,
            severity: severity.to_owned(),
            kind: found.kind,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_would_stop_a_table_becomes_an_error_and_a_risk_does_not() {
        let mut list = FindingList::default();
        list.warn(vec![
            Diagnostic::note("risk").with_kind(DiagnosticKind::GAP),
            Diagnostic::degraded("hidden rows"),
            Diagnostic::note("no key").with_kind(DiagnosticKind::TABLE_NOT_CAPTURED),
        ]);

        list.reject_obstacles();

        let found: Vec<_> = list.findings.iter().map(|one| format!("{}: {}", one.severity, one.message)).collect();
        assert_eq!(found, ["error: hidden rows", "error: no key", "warning: risk"]);
        assert_eq!((list.error_count, list.warning_count), (2, 1));
    }
}
