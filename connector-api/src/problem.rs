//! Problems that block a task although none of its calls fails.

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

/// How much of the task's work a [`Problem`] blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Nothing is blocked, but users should know of it. The connector stays healthy.
    Note,
    /// Some work is blocked: the connector is DEGRADED.
    Degraded,
    /// All work is blocked: the connector is STALLED.
    Stalled,
}

/// A condition that a task can't resolve by itself, such as an unresponsive database or a missing file.
///
/// The message names the cause and the fix. It is shown unchanged, so it must not contain a secret (invariant 12).
/// A [`crate::Diagnostic`] also has a kind, a subject and remedies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// How much of the work it blocks.
    pub severity: Severity,
    /// Cause and fix in one line.
    pub text: String,
}

/// The maximum number of problems of one task (invariant 9).
pub(crate) const MAX_PROBLEMS: usize = 100;
/// The maximum length of a problem's message, in characters (invariant 9).
const MAX_TEXT: usize = 2000;

impl Severity {
    /// The name in logs and JSON: `note`, `degraded` or `stalled`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Note => "note",
            Self::Degraded => "degraded",
            Self::Stalled => "stalled",
        }
    }

    fn of_name(name: &str) -> Option<Self> {
        [Self::Note, Self::Degraded, Self::Stalled].into_iter().find(|severity| severity.name() == name)
    }
}

impl Problem {
    /// A problem that blocks no records.
    pub fn note(text: impl Into<String>) -> Self {
        Self { severity: Severity::Note, text: text.into() }
    }

    /// A problem that blocks some records.
    pub fn degraded(text: impl Into<String>) -> Self {
        Self { severity: Severity::Degraded, text: text.into() }
    }

    /// A problem that blocks all records.
    pub fn stalled(text: impl Into<String>) -> Self {
        Self { severity: Severity::Stalled, text: text.into() }
    }

    /// Truncates the list and its messages to their limits.
    pub fn bounded(mut problems: Vec<Self>) -> Vec<Self> {
        problems.truncate(MAX_PROBLEMS);
        for problem in &mut problems {
            truncate(&mut problem.text);
        }
        problems
    }

    /// Encodes a list of problems for the plugin ABI.
    pub fn to_json(problems: &[Self]) -> Json {
        let one = |problem: &Self| json!({ "severity": problem.severity.name(), "text": problem.text });
        problems.iter().map(one).collect()
    }

    /// The reverse of [`Problem::to_json`]. An unknown severity from a later version counts as [`Severity::Degraded`].
    /// An entry without a message is skipped.
    pub fn from_json(json: &Json) -> Vec<Self> {
        json.as_array().into_iter().flatten().filter_map(Self::from_entry).take(MAX_PROBLEMS).collect()
    }

    pub(crate) fn from_entry(json: &Json) -> Option<Self> {
        let severity = json.get("severity").and_then(Json::as_str).and_then(Severity::of_name);
        let text = json.get("text")?.as_str()?.to_owned();
        Some(Self { severity: severity.unwrap_or(Severity::Degraded), text })
    }
}

/// Cuts a message to its maximum length.
pub(crate) fn truncate(text: &mut String) {
    if let Some((end, _)) = text.char_indices().nth(MAX_TEXT) {
        text.truncate(end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_round_trip_through_json() {
        let problems = vec![Problem::note("a"), Problem::degraded("b"), Problem::stalled("c")];
        assert_eq!(Problem::from_json(&Problem::to_json(&problems)), problems);
        let later = json!([{ "severity": "burning", "text": "x" }, { "severity": "note" }, 7]);
        assert_eq!(Problem::from_json(&later), [Problem::degraded("x")]);
        assert_eq!(Problem::from_json(&Json::Null), []);
    }

    #[test]
    fn no_task_fills_the_memory_with_problems() {
        let many = vec![Problem::note("ä".repeat(3000)); 500];
        let kept = Problem::bounded(many);
        assert_eq!((kept.len(), kept[0].text.chars().count()), (100, 2000));
    }
}
