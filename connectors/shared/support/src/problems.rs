//! Collects the problems of a task whose calls do not fail. Several parts of a task report them, and the runtime takes
//! one list.

use levada_connector_api::{Diagnostic, DiagnosticKind};
use std::{
    collections::{BTreeMap, HashSet},
    fmt,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// The raised problems that are listed. The runtime takes 100 problems, and the parts need room too (invariant 9).
const MAX_RAISED: usize = 50;
/// How many omitted and how many withdrawn problems are remembered (invariant 9).
const MAX_NAMES: usize = 10_000;

/// Receives the whole list whenever it changes.
type Report = Box<dyn Fn(Vec<Diagnostic>) + Send + Sync>;
/// Ends the stored report with a kind and a series.
type Withdraw = Box<dyn Fn(&DiagnosticKind, &str) + Send + Sync>;

/// What the versions of one problem have in common: its kind, and its series or else its id.
type Name = (DiagnosticKind, String);

fn name_of(problem: &Diagnostic) -> Name {
    (problem.kind.clone(), problem.series.clone().unwrap_or_else(|| problem.id()))
}

/// The problems of a task.
pub struct Problems {
    report: Report,
    withdraw: Withdraw,
    found: Mutex<Found>,
}

#[derive(Debug, Default)]
struct Found {
    /// The problems, by the part that reported them.
    of_parts: BTreeMap<&'static str, Vec<Diagnostic>>,
    /// Oldest first.
    raised: Vec<(Name, Diagnostic)>,
    /// The raised problems that later ones have displaced.
    omitted: HashSet<Name>,
    withdrawn: HashSet<Name>,
}

impl Found {
    fn list(&self) -> Vec<Diagnostic> {
        let raised = self.raised.iter().map(|(_, problem)| problem);
        let mut all: Vec<_> = self.of_parts.values().flatten().chain(raised).cloned().collect();

        if !self.omitted.is_empty() {
            let count = self.omitted.len();
            let text =
                format!("the task has omitted {count} earlier reports, which are listed only if their kind is stored");
            all.push(Diagnostic::note(text));
        }
        all
    }

    /// Displaces the oldest of the least severe problems.
    fn make_room(&mut self) {
        let least = self.raised.iter().enumerate().min_by_key(|(_, (_, problem))| problem.severity);
        let Some((index, _)) = least else { return };

        let (name, _) = self.raised.remove(index);
        if self.omitted.len() < MAX_NAMES {
            self.omitted.insert(name);
        }
    }
}

impl fmt::Debug for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Problems").field("found", &self.found).finish_non_exhaustive()
    }
}

impl Problems {
    /// Creates an empty set. `report` passes the list to the runtime.
    pub fn new(report: impl Fn(Vec<Diagnostic>) + Send + Sync + 'static) -> Self {
        Self { report: Box::new(report), withdraw: Box::new(|_, _| ()), found: Mutex::default() }
    }

    /// Sets the function through which [`Self::withdraw`] reaches the reports that the runtime has stored.
    pub fn with_withdrawal(self, withdraw: impl Fn(&DiagnosticKind, &str) + Send + Sync + 'static) -> Self {
        Self { withdraw: Box::new(withdraw), ..self }
    }

    /// Whether `part` has any problems.
    pub fn any(&self, part: &'static str) -> bool {
        self.found().of_parts.get(part).is_some_and(|problems| !problems.is_empty())
    }

    /// Replaces the problems of `part`. An empty list clears them.
    pub fn set(&self, part: &'static str, problems: Vec<Diagnostic>) {
        let mut found = self.found();
        let before = found.of_parts.get(part).map_or(&[][..], Vec::as_slice);
        if before == problems {
            return;
        }
        found.of_parts.insert(part, problems);
        // Reported under the lock, so that the runtime ends up with the latest list.
        (self.report)(found.list());
    }

    /// Adds a problem, or replaces the one with its kind and series. A full list omits an earlier problem and counts it,
    /// so the runtime sees each problem at least once, and can store it (invariant 17).
    pub fn raise(&self, problem: Diagnostic) {
        let name = name_of(&problem);
        let mut found = self.found();

        match found.raised.iter_mut().find(|(known, _)| *known == name) {
            Some((_, known)) if *known == problem => return,
            Some((_, known)) => *known = problem,
            None => {
                found.omitted.remove(&name);
                found.withdrawn.remove(&name);
                if found.raised.len() >= MAX_RAISED {
                    found.make_room();
                }
                found.raised.push((name, problem));
            }
        }
        (self.report)(found.list());
    }

    /// Ends the problem with this kind and series, even if an earlier run of the task has raised it.
    pub fn withdraw(&self, kind: &DiagnosticKind, series: &str) {
        let name = (kind.clone(), series.to_owned());
        let mut found = self.found();

        let count = found.raised.len();
        found.raised.retain(|(known, _)| *known != name);
        let was_raised = found.omitted.remove(&name) || found.raised.len() < count;
        if was_raised {
            (self.report)(found.list());
        }

        // Only the first call counts, because another task may find the problem later, while this one's facts are stale.
        let is_first = found.withdrawn.len() < MAX_NAMES && found.withdrawn.insert(name);
        if was_raised || is_first {
            (self.withdraw)(kind, series);
        }
    }

    /// Moves the raised problems of `other` here.
    pub fn take_raised(&self, other: &Self) {
        let raised = std::mem::take(&mut other.found().raised);
        for (_, problem) in raised {
            self.raise(problem);
        }
    }

    fn found(&self) -> MutexGuard<'_, Found> {
        self.found.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    const KIND: DiagnosticKind = DiagnosticKind::GAP;

    /// The problems, and each list that they have reported.
    fn recorded() -> (Problems, Arc<Mutex<Vec<Vec<Diagnostic>>>>) {
        let reported = Arc::new(Mutex::new(Vec::new()));
        let list = Arc::clone(&reported);
        (Problems::new(move |all| list.lock().unwrap().push(all)), reported)
    }

    fn note(series: usize, text: &str) -> Diagnostic {
        Diagnostic::note(text).with_kind(KIND).with_series(series.to_string())
    }

    #[test]
    fn parts_replace_their_own_problems_and_no_others() {
        let (problems, reported) = recorded();
        let (one, two) = (Diagnostic::degraded("one"), Diagnostic::stalled("two"));
        problems.set("a", Vec::new());
        problems.set("a", vec![one.clone()]);
        problems.set("b", vec![two.clone()]);
        problems.set("b", vec![two.clone()]);
        assert!(problems.any("a") && !problems.any("c"));
        problems.set("a", Vec::new());
        assert_eq!(*reported.lock().unwrap(), [vec![one.clone()], vec![one, two.clone()], vec![two]]);
    }

    #[test]
    fn a_full_list_shows_each_problem_once_and_counts_the_omitted_ones() {
        let (problems, reported) = recorded();
        let cause = Diagnostic::degraded("cause");
        problems.raise(cause.clone());
        for series in (0..150).chain(0..150) {
            problems.raise(note(series, "note"));
        }

        let reported = reported.lock().unwrap();
        assert!((0..150).all(|series| reported[series + 1].contains(&note(series, "note"))));

        let last = reported.last().unwrap();
        assert_eq!(last.len(), MAX_RAISED + 1);
        assert_eq!(last[0], cause);
        assert!(last[MAX_RAISED].message.contains("omitted 101 earlier"), "{last:?}");
    }

    #[test]
    fn a_series_is_replaced_and_each_end_reaches_the_runtime_once() {
        let (problems, reported) = recorded();
        let ended = Arc::new(Mutex::new(Vec::new()));
        let list = Arc::clone(&ended);
        let problems = problems.with_withdrawal(move |_, series| list.lock().unwrap().push(series.to_owned()));

        problems.withdraw(&KIND, "1");
        for text in ["a", "a", "b"] {
            problems.raise(note(1, text));
        }
        problems.withdraw(&KIND, "1");
        problems.withdraw(&KIND, "1");

        assert_eq!(*reported.lock().unwrap(), [vec![note(1, "a")], vec![note(1, "b")], vec![]]);
        assert_eq!(*ended.lock().unwrap(), ["1", "1"]);
    }
}
