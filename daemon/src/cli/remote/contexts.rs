//! `levada context`: names for nodes and clusters, in `~/.config/levada/contexts.toml`.

use super::{Server, Target, target};
use crate::cli::{
    CliError,
    output::{Cell, Format, Output, Table, Tone, say},
};
use clap::{Args, Subcommand};
use levada_connector_api::Action;
use levada_env::{Disk, RealDisk};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::{collections::BTreeMap, io::ErrorKind, path::PathBuf};

/// Maximum size of the contexts file.
const LARGEST_FILE: u64 = 1 << 20;

/// `levada context`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada context add local --url http://127.0.0.1:8083 --bootstrap 127.0.0.1:9092
  levada context add prod --url https://kafka.example:8083 --bootstrap SASL_SSL://kafka.example:9093 --user alice --password-file - --ca-file ca.pem
  levada context use prod

Contexts are stored with their passwords in ~/.config/levada/contexts.toml, which only its owner can read.")]
pub(crate) struct ContextArgs {
    #[command(subcommand)]
    pub command: ContextCommand,
}

/// Commands of `levada context`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum ContextCommand {
    /// Save addresses and credentials under a name, replacing a context of that name
    Add {
        /// Name
        name: String,
        /// Addresses and credentials.
        #[command(flatten)]
        server: Server,
    },
    /// Select the context for commands without --url and --bootstrap
    Use {
        /// Name
        name: String,
    },
    /// List the contexts; a star marks the current one
    List {
        /// Output format
        #[arg(long, short, value_enum, default_value_t, value_name = "FORMAT")]
        output: Format,
    },
    /// Remove a context
    #[command(alias = "delete")]
    Remove {
        /// Name
        name: String,
    },
}

/// The file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Contexts {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) current: Option<String>,
    #[serde(default, rename = "context")]
    pub(super) contexts: BTreeMap<String, Target>,
}

impl Contexts {
    /// Reads the file. A missing file means no contexts.
    pub(super) fn load() -> Result<Self, CliError> {
        let Some(path) = path() else { return Ok(Self::default()) };
        let unreadable = |cause: &dyn std::fmt::Display| CliError::config(format!("{}: {cause}", path.display()));
        match RealDisk::new().read_file(&path, LARGEST_FILE) {
            Err(cause) if cause.kind() == ErrorKind::NotFound => Ok(Self::default()),
            Err(cause) => Err(unreadable(&cause)),
            Ok(bytes) => {
                let text = String::from_utf8(bytes).map_err(|_| unreadable(&"it is not UTF-8"))?;
                // The error shows the line, which may hold a password.
                toml::from_str(&text).map_err(|cause| unreadable(&cause.message()))
            }
        }
    }

    fn save(&self) -> Result<(), CliError> {
        let path = path().ok_or_else(|| CliError::environment("HOME is not set, so there is no place for contexts"))?;
        let failed = |cause: &dyn std::fmt::Display| {
            CliError::environment(format!("{} could not be written: {cause}", path.display()))
        };
        let text = toml::to_string(self).map_err(|cause| failed(&cause))?;
        let disk = RealDisk::new();
        if let Some(parent) = path.parent() {
            disk.create_dir_all(parent).map_err(|cause| failed(&cause))?;
        }
        disk.write_private_file(&path, text.as_bytes()).map_err(|cause| failed(&cause))
    }

    /// The context called `name`.
    pub(super) fn get(&self, name: &str) -> Result<&Target, CliError> {
        self.contexts.get(name).ok_or_else(|| {
            let known: Vec<&str> = self.contexts.keys().map(String::as_str).collect();
            let known =
                if known.is_empty() { "there are none".to_owned() } else { format!("there are {}", known.join(", ")) };
            CliError::config(format!("there is no context {name}; {known}"))
        })
    }
}

/// The file's path according to the XDG specification.
fn path() -> Option<PathBuf> {
    let dir = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let config = dir("XDG_CONFIG_HOME").or_else(|| dir("HOME").map(|home| home.join(".config")))?;
    Some(config.join("levada/contexts.toml"))
}

/// Runs `levada context`.
pub(in crate::cli) fn run(arguments: &ContextArgs) -> Result<(), CliError> {
    let mut kept = Contexts::load()?;
    match &arguments.command {
        ContextCommand::Add { name, server } => {
            let target = target::of_flags(server, Target::default())?;
            if target.url.is_none() && target.bootstrap.is_none() {
                return Err(CliError::config("a context needs --url, --bootstrap or both"));
            }
            target.check()?;
            kept.contexts.insert(name.clone(), target);
            let current = kept.current.get_or_insert_with(|| name.clone()) == name;
            kept.save()?;
            let next = if current {
                "it is the current one".to_owned()
            } else {
                format!("`{}` makes it the current one", Action::levada("context use", &[name], &[]))
            };
            say(&format!("context {name} is saved; {next}"));
            Ok(())
        }
        ContextCommand::Use { name } => {
            kept.get(name)?;
            kept.current = Some(name.clone());
            kept.save()?;
            say(&format!("{name} is the current context"));
            Ok(())
        }
        ContextCommand::Remove { name } => {
            kept.get(name)?;
            kept.contexts.remove(name);
            kept.current.take_if(|current| current == name);
            kept.save()?;
            say(&format!("context {name} is removed"));
            Ok(())
        }
        ContextCommand::List { output } => list(&kept).print(*output),
    }
}

fn list(kept: &Contexts) -> Output {
    let mut table = Table::new(["", "NAME", "URL", "BOOTSTRAP", "USER"]);
    let mut data = Vec::new();
    for (name, target) in &kept.contexts {
        let current = kept.current.as_ref() == Some(name);
        let text = |value: &Option<String>| Cell::from(value.as_deref().unwrap_or("-"));
        let star = Cell::toned(if current { "*" } else { "" }, Tone::Good);
        table.row([star, name.as_str().into(), text(&target.url), text(&target.bootstrap), text(&target.login)]);
        data.push(json!({
            "name": name, "current": current, "url": target.url, "bootstrap": target.bootstrap, "login": target.login,
        }));
    }
    Output::list(data.into(), "name", &table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_read_as_it_is_written() {
        let mut kept = Contexts { current: Some("a b".into()), contexts: BTreeMap::new() };
        let target = Target {
            bootstrap: Some("SASL_SSL://h:1".into()),
            login: Some("u".into()),
            password: Some("p\"".into()),
            properties: [("ssl.keystore.location".to_owned(), "/k".to_owned())].into(),
            ..Target::default()
        };
        kept.contexts.insert("a b".into(), target.clone());
        let text = toml::to_string(&kept).unwrap();
        let read: Contexts = toml::from_str(&text).unwrap();
        assert_eq!(read.get("a b").unwrap(), &target, "{text}");
        assert!(read.get("b").unwrap_err().message.contains("a b"));
        assert!(toml::from_str::<Contexts>("[context.a]\nurll = \"x\"").is_err());
        assert!(!list(&kept).text.contains("p\""), "passwords are not shown");
    }
}
