//! The JSON form of diagnostics.
//!
//! A diagnostic is the additional member `diagnostic` of a [`Problem`] or a [`KeyError`]. A side that does not know the
//! member still reads the rendered line.

use super::json;
use crate::{Diagnostic, Problem, Result, config::KeyError, problem::MAX_PROBLEMS};
use serde::Deserialize;
use serde_json::{Value as Json, json};

const MEMBER: &str = "diagnostic";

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
