//! Conversions to and from [`Problem`] and [`KeyError`], which have only a message.
//!
//! On the plugin interface, a diagnostic is the additional member `diagnostic` of those types' JSON. A side that does not know the
//! member still reads the rendered line.

use super::report::Diagnostic;
use crate::{Problem, Result, abi::json, config::KeyError, problem::MAX_PROBLEMS};
use serde::Deserialize;
use serde_json::{Value as Json, json};

const MEMBER: &str = "diagnostic";

impl From<Problem> for Diagnostic {
    fn from(problem: Problem) -> Self {
        Self::new(problem.severity, problem.text)
    }
}

impl From<Diagnostic> for Problem {
    fn from(diagnostic: Diagnostic) -> Self {
        Self { severity: diagnostic.severity, text: diagnostic.to_string() }
    }
}

impl From<KeyError> for Diagnostic {
    fn from(error: KeyError) -> Self {
        Self::note(error.message).with_key(error.key)
    }
}

impl From<Diagnostic> for KeyError {
    fn from(diagnostic: Diagnostic) -> Self {
        Self { message: diagnostic.to_string(), key: diagnostic.key.unwrap_or_else(|| "connector.class".to_owned()) }
    }
}

impl Diagnostic {
    /// Encodes a task's diagnostics for the plugin interface.
    pub fn to_problems_json(all: &[Self]) -> Json {
        attach(Problem::to_json(&all.iter().cloned().map(Problem::from).collect::<Vec<_>>()), all)
    }

    /// Reads [`Self::to_problems_json`] or [`Problem::to_json`].
    pub fn from_problems_json(json: &Json) -> Vec<Self> {
        let one = |entry| attached(entry).or_else(|| Problem::from_entry(entry).map(Self::from));
        json.as_array().into_iter().flatten().filter_map(one).take(MAX_PROBLEMS).collect()
    }

    /// Encodes a validation's diagnostics for the plugin interface.
    pub fn to_key_errors_json(all: &[Self]) -> Json {
        attach(json::of_key_errors(&all.iter().cloned().map(KeyError::from).collect::<Vec<_>>()), all)
    }

    /// Reads [`Self::to_key_errors_json`], or plain key errors.
    pub fn from_key_errors_json(json: &Json) -> Result<Vec<Self>> {
        let entries = json::to_key_errors(json)?.into_iter().enumerate();
        Ok(entries.map(|(index, error)| attached(&json[index]).unwrap_or_else(|| error.into())).collect())
    }
}

fn attach(mut entries: Json, all: &[Diagnostic]) -> Json {
    for (entry, diagnostic) in entries.as_array_mut().into_iter().flatten().zip(all) {
        entry[MEMBER] = json!(diagnostic);
    }
    entries
}

fn attached(entry: &Json) -> Option<Diagnostic> {
    Diagnostic::deserialize(entry.get(MEMBER)?).ok()
}
