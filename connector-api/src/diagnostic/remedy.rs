//! What a user can do to resolve a problem.

use super::{action::Action, fix::Fix, upgrade::fix_of};
use serde::{Deserialize, Serialize};
use std::fmt;

/// An action, and the words that introduce it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "EncodedRemedy")]
#[non_exhaustive]
pub struct Remedy {
    /// For example `run as superuser`, or `To keep the rows, run`. A capital letter starts a new sentence.
    pub instruction: String,
    /// What to run.
    pub action: Action,
    /// What the action does, if programs can act on it. `action` is rendered from it, so create a new remedy to change it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fix: Option<Fix>,
}

impl Remedy {
    /// Displayed as `INSTRUCTION: SQL`.
    pub fn sql(instruction: impl Into<String>, sql: impl Into<String>) -> Self {
        Self { instruction: instruction.into(), action: Action::Sql(sql.into()), fix: None }
    }

    /// Displayed as the instruction, and then the [command](Fix::action) in backticks.
    pub fn fix(instruction: impl Into<String>, fix: Fix) -> Self {
        Self { instruction: instruction.into(), action: fix.action(), fix: Some(fix) }
    }

    /// Displayed as the instruction, and then the [command](Action::levada) in backticks. It is meant for the commands
    /// that are not a [`Fix`]. The others are recognized, because older connectors write them in this way.
    pub fn levada(instruction: impl Into<String>, subcommand: &str, operands: &[&str], options: &[&str]) -> Self {
        let action = Action::levada(subcommand, operands, options);
        Self { instruction: instruction.into(), fix: fix_of(&action), action }
    }

    /// The command that sets keys of a connector.
    pub fn set(instruction: impl Into<String>, connector: &str, settings: &[(&str, &str)]) -> Self {
        let set = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Self::fix(instruction, Fix::Configure { connector: connector.to_owned(), set, remove: Vec::new() })
    }

    pub(super) fn strings_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let action = match &mut self.action {
            Action::Sql(sql) => std::slice::from_mut(sql),
            Action::Command(words) => words.as_mut_slice(),
        };
        action.iter_mut().chain([&mut self.instruction]).chain(self.fix.iter_mut().flat_map(Fix::strings_mut))
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { instruction, action, .. } = self;
        match action {
            Action::Sql(_) => write!(f, "{instruction}: {action}"),
            Action::Command(_) => write!(f, "{instruction} `{action}`"),
        }
    }
}

/// A remedy in JSON. An earlier release writes no fix, and a later one may write a fix that this one does not know.
#[derive(Deserialize)]
struct EncodedRemedy {
    instruction: String,
    action: Action,
    #[serde(default)]
    fix: serde_json::Value,
}

impl From<EncodedRemedy> for Remedy {
    fn from(EncodedRemedy { instruction, action, fix }: EncodedRemedy) -> Self {
        // A button must do what the displayed command does.
        let stated = Fix::deserialize(fix).ok().filter(|fix| fix.action() == action);
        Self { instruction, fix: stated.or_else(|| fix_of(&action)), action }
    }
}
