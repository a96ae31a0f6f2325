//! SQL or a command that a user can run, and how it is quoted.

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
