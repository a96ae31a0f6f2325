//! The command that resynchronizes a table.

use levada_connector_api::{Action, Remedy};

/// Stands for the source connector in a sink's remedies, because a sink does not know it.
const UNKNOWN_SOURCE: &str = "SOURCE";
const MAX_DELETES: &str = "--max-deletes";

/// `levada resync` for the table with this qualified name in the source.
pub fn resync_remedy(instruction: &str, source: Option<&str>, table: &str, max_deletes: Option<u64>) -> Remedy {
    let rows = max_deletes.map(|rows| rows.to_string());
    let options: Vec<_> = rows.iter().flat_map(|rows| [MAX_DELETES, rows]).collect();
    Remedy::levada(instruction, "resync", &[source.unwrap_or(UNKNOWN_SOURCE), table], &options)
}

/// The argument that the worker fills in, if this is a [`resync_remedy`] without a source.
pub fn unknown_source(remedy: &mut Remedy) -> Option<&mut String> {
    match &mut remedy.action {
        Action::Command(words) => {
            words.iter_mut().skip_while(|word| *word != "resync").find(|word| *word == UNKNOWN_SOURCE)
        }
        _ => None,
    }
}

/// A remedy that has a source send rows again. Only the worker knows what that does to other sinks.
#[derive(Debug)]
pub struct ResyncCommand<'a> {
    /// The source connector.
    pub source: &'a str,
    /// A table or its topic. Without one, the command may concern any table.
    pub table: Option<&'a str>,
    instruction: &'a str,
    takes_all: bool,
}

impl<'a> ResyncCommand<'a> {
    /// `None` for any other remedy, including a dismissal.
    pub fn of(remedy: &'a Remedy) -> Option<Self> {
        let Action::Command(words) = &remedy.action else { return None };
        let mut words = words.iter().skip(1).map(String::as_str);
        if words.next()? != "resync" {
            return None;
        }

        let mut operands = Vec::new();
        let mut takes_all = false;
        while let Some(word) = words.next() {
            match word {
                "--" => operands.extend(&mut words),
                "--all" => takes_all = true,
                MAX_DELETES => {
                    words.next();
                }
                _ if word.starts_with('-') => return None,
                _ => operands.push(word),
            }
        }

        let (source, table) = match operands[..] {
            [source] => (source, None),
            [source, table] => (source, Some(table)),
            _ => return None,
        };
        Some(Self { source, table, instruction: &remedy.instruction, takes_all })
    }

    /// The same remedy without a limit on deletes, and with a warning of what that means for `sink` (invariant 15).
    pub fn emptying(&self, sink: &str) -> Remedy {
        let operands: Vec<_> = [self.source].into_iter().chain(self.table).collect();

        let unlimited = u64::MAX.to_string();
        let options: Vec<_> = self.takes_all.then_some("--all").into_iter().chain([MAX_DELETES, &unlimited]).collect();

        let instruction =
            format!("{} this command, which empties the copy in sink {sink} until the rows arrive:", self.instruction);
        Remedy::levada(instruction, "resync", &operands, &options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_that_sends_rows_loses_its_limit() {
        let confirmed = |subcommand, operands: &[&str], options: &[&str]| {
            let remedy = Remedy::levada("Run", subcommand, operands, options);
            let command = ResyncCommand::of(&remedy)?.emptying("copy").action.to_string();
            Some(command.replace(&u64::MAX.to_string(), "MAX"))
        };

        assert_eq!(confirmed("resync", &["s", "t"], &[]).unwrap(), "levada resync s t --max-deletes MAX");
        assert_eq!(confirmed("resync", &["s"], &["--all"]).unwrap(), "levada resync s --all --max-deletes MAX");
        assert_eq!(
            confirmed("resync", &["s", "--all"], &[MAX_DELETES, "5"]).unwrap(),
            "levada resync --max-deletes MAX -- s --all"
        );
        assert_eq!(confirmed("resync", &["s", "t"], &["--dismiss"]), None);
        assert_eq!(confirmed("why", &["resync"], &[]), None);
    }
}
