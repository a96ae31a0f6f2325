//! The problems that a task last reported. They hinder its work although no call fails.

use levada_connector_api::Diagnostic;
use levada_telemetry::secrets;
use parking_lot::Mutex;
use std::collections::HashSet;

/// The reports of one list that the worker takes over (invariant 9).
const MAX_HANDED_OVER: usize = 2000;

/// The problems of one task. They remain until the task replaces them.
#[derive(Debug, Default)]
pub(super) struct Problems {
    current: Mutex<Vec<Diagnostic>>,
    /// The ids and texts of the last list's reports that the worker has taken over.
    handed_over: Mutex<HashSet<(String, String)>>,
}

/// Reports are shown to users verbatim, so they must have no secret (invariant 12).
fn presentable(problems: Vec<Diagnostic>) -> Vec<Diagnostic> {
    let mut problems = Diagnostic::bounded(problems);
    for text in problems.iter_mut().flat_map(Diagnostic::strings_mut) {
        *text = secrets::masked(text).into_owned();
    }
    problems
}

impl Problems {
    /// Replaces the problems with the task's latest report. The health monitor logs new ones.
    pub(super) fn replace(&self, problems: Vec<Diagnostic>) {
        *self.current.lock() = presentable(problems);
    }

    /// Returns those of the `reports` that the last call did not have. One that the worker has ended thus stays ended,
    /// although its task still lists it.
    pub(super) fn hand_over(&self, mut reports: Vec<Diagnostic>) -> Vec<Diagnostic> {
        reports.truncate(MAX_HANDED_OVER);
        let mut known = self.handed_over.lock();
        let before = std::mem::take(&mut *known);

        reports.retain(|report| {
            let name = (report.id(), report.to_string());
            let is_new = !before.contains(&name);
            known.insert(name) && is_new
        });

        // The limit on the length of a task's list does not apply to these.
        reports.into_iter().flat_map(|report| presentable(vec![report])).collect()
    }

    /// The current problems.
    pub(super) fn list(&self) -> Vec<Diagnostic> {
        self.current.lock().clone()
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

    #[test]
    fn hands_over_each_report_of_a_long_list_once() {
        let reports =
            |count: usize| (0..count).map(|table| Diagnostic::note("lost").with_table(table.to_string())).collect();
        let problems = Problems::default();

        assert_eq!(problems.hand_over(reports(150)).len(), 150);
        assert_eq!(problems.hand_over(reports(151)), [Diagnostic::note("lost").with_table("150")]);
    }
}
