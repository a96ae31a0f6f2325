//! The problems that a task last reported. They hinder its work although no call fails.

use levada_connector_api::Diagnostic;
use levada_telemetry::secrets;
use parking_lot::Mutex;

/// The problems of one task. They remain until the task replaces them.
#[derive(Debug, Default)]
pub(super) struct Problems(Mutex<Vec<Diagnostic>>);

impl Problems {
    /// Replaces the problems with the task's latest report. The health monitor logs new ones.
    pub(super) fn replace(&self, problems: Vec<Diagnostic>) {
        let mut problems = Diagnostic::bounded(problems);
        for text in problems.iter_mut().flat_map(Diagnostic::strings_mut) {
            // These are shown to users verbatim, so mask secrets (invariant 12).
            *text = secrets::masked(text).into_owned();
        }
        *self.0.lock() = problems;
    }

    /// The current problems.
    pub(super) fn list(&self) -> Vec<Diagnostic> {
        self.0.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_latest_report_and_hides_secrets() {
        let problems = Problems::default();
        secrets::add("problem-pass-word", true);
        problems.replace(vec![Diagnostic::stalled("no answer to problem-pass-word for 3 s")]);
        assert_eq!(problems.list(), [Diagnostic::stalled("no answer to [hidden] for 3 s")]);
        problems.replace(Vec::new());
        assert_eq!(problems.list(), []);
    }
}
