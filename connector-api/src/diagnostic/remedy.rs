//! What a user can run to resolve a problem, and how it is quoted.

use serde::{Deserialize, Serialize};
use std::fmt::{self, Write};

/// Something to run. It is displayed in a form that can be pasted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Action {
    /// SQL, with its identifiers quoted for the connector's database.
    Sql(String),
    /// A program and its arguments, unquoted.
    Command(Vec<String>),
}

impl Action {
    /// A `levada` command. `subcommand` may have several words, and `operands` are names that come from users.
    pub fn levada(subcommand: &str, operands: &[&str], options: &[&str]) -> Self {
        // Quotes do not keep a name such as `-x` from being read as an option.
        let rest = if operands.iter().any(|operand| operand.starts_with('-')) {
            [options, &["--"], operands].concat()
        } else {
            [operands, options].concat()
        };
        Self::Command(["levada"].into_iter().chain(subcommand.split(' ')).chain(rest).map(str::to_owned).collect())
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sql(sql) => f.write_str(sql),
            Self::Command(words) => words.iter().enumerate().try_for_each(|(index, word)| {
                f.write_str(if index == 0 { "" } else { " " })?;
                write_word(f, word)
            }),
        }
    }
}

/// Writes one shell word. Control characters are escaped, because terminals and logs would not reproduce them.
fn write_word(f: &mut fmt::Formatter<'_>, word: &str) -> fmt::Result {
    let is_plain = |c: char| c.is_alphanumeric() || "_./-=:,".contains(c);
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        return f.write_str(word);
    }
    f.write_char('\'')?;
    for c in word.chars() {
        match c {
            '\'' => f.write_str("'\\''")?,
            _ if c.is_control() => c.to_string().bytes().try_for_each(|byte| write!(f, "'$'\\x{byte:02x}''"))?,
            _ => f.write_char(c)?,
        }
    }
    f.write_char('\'')
}

/// An action, and the words that introduce it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Remedy {
    /// For example `run as superuser`, or `To keep the rows, run`. A capital letter starts a new sentence.
    pub instruction: String,
    /// What to run.
    pub action: Action,
}

impl Remedy {
    /// Displayed as `INSTRUCTION: SQL`.
    pub fn sql(instruction: impl Into<String>, sql: impl Into<String>) -> Self {
        Self { instruction: instruction.into(), action: Action::Sql(sql.into()) }
    }

    /// Displayed as the instruction, and then the [command](Action::levada) in backticks.
    pub fn levada(instruction: impl Into<String>, subcommand: &str, operands: &[&str], options: &[&str]) -> Self {
        Self { instruction: instruction.into(), action: Action::levada(subcommand, operands, options) }
    }

    /// The command that sets keys of a connector.
    pub fn set(instruction: impl Into<String>, connector: &str, settings: &[(&str, &str)]) -> Self {
        let settings: Vec<_> = settings.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let options: Vec<_> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
        Self::levada(instruction, "connectors config", &[connector], &options)
    }

    pub(super) fn strings_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let action = match &mut self.action {
            Action::Sql(sql) => std::slice::from_mut(sql),
            Action::Command(words) => words.as_mut_slice(),
        };
        action.iter_mut().chain([&mut self.instruction])
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { instruction, action } = self;
        match action {
            Action::Sql(_) => write!(f, "{instruction}: {action}"),
            Action::Command(_) => write!(f, "{instruction} `{action}`"),
        }
    }
}
