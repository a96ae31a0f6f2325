//! `levada plugins`: the connectors, converters and transforms that a node has.

use super::{
    CliError, complete,
    output::{Cell, Format, Output, Table, Tone, say},
    remote::{Access, Rest, block_on, decode},
};
use clap::{Args, Subcommand};
use clap_complete::ArgValueCandidates;
use levada_rest::v1::PluginCatalog;
use reqwest::Method;

const TYPES: [&str; 6] = ["source", "sink", "transform", "predicate", "converter", "header_converter"];

/// `levada plugins`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada plugins
  levada plugins list --type transform
  levada plugins get file-source")]
pub(super) struct PluginsArgs {
    /// Without a subcommand, connectors, transforms and predicates are listed.
    #[command(subcommand)]
    pub command: Option<PluginsCommand>,

    #[command(flatten)]
    pub access: Access,
}

/// Commands of `levada plugins`.
#[derive(Clone, Debug, Subcommand)]
pub(super) enum PluginsCommand {
    /// List plugins; `-o json`, `yaml` and `name` list only connectors, unless --all or --type is given
    List {
        /// List every type of plugin, including converters
        #[arg(long)]
        all: bool,
        /// List only plugins of these types; repeatable or comma-separated
        #[arg(long = "type", value_name = "TYPE", value_delimiter = ',', conflicts_with = "all", value_parser = TYPES)]
        types: Vec<String>,
    },
    /// Show the configuration keys of a plugin
    #[command(alias = "describe")]
    Get {
        /// Class or alias
        #[arg(add = ArgValueCandidates::new(complete::plugins))]
        plugin: String,
    },
}

/// Runs `levada plugins`.
pub(super) fn run(arguments: &PluginsArgs) -> Result<(), CliError> {
    let rest = Rest::new(&arguments.access.target()?)?;
    let response = block_on(async {
        match &arguments.command {
            Some(PluginsCommand::Get { plugin }) => keys(&rest, plugin).await,
            Some(PluginsCommand::List { all: true, .. }) => list(&rest, None).await,
            Some(PluginsCommand::List { types, .. }) if !types.is_empty() => {
                list(&rest, Some(&types.iter().map(String::as_str).collect::<Vec<_>>())).await
            }
            _ if arguments.access.output == Format::Table => list(&rest, Some(&TYPES[..4])).await,
            // Scripts take these entries for connector classes.
            _ => list(&rest, Some(&TYPES[..2])).await,
        }
    })?;
    response.print(arguments.access.output)
}

async fn list(rest: &Rest, types: Option<&[&str]>) -> Result<Output, CliError> {
    let mut data = rest.call(Method::GET, &["connector-plugins"], &[("connectorsOnly", "false")], None).await?;
    if let (Some(types), Some(plugins)) = (types, data.as_array_mut()) {
        let connect_name = |name| if name == "transform" { "transformation" } else { name };
        plugins.retain(|plugin| types.iter().any(|name| plugin["type"] == connect_name(*name)));
    }
    let origins = match rest.get(&["v1", "plugins"]).await {
        Err(failure) if failure.is_not_found() => PluginCatalog::default(),
        response => decode(&response?)?,
    };
    let mut table = Table::new(["CLASS", "TYPE", "VERSION", "SHORT NAME"]);
    for plugin in data.as_array().into_iter().flatten() {
        let field = |name: &str| plugin[name].as_str().unwrap_or_default();
        let origin = origins.plugins.iter().find(|known| known.class == field("class"));
        let alias = origin.and_then(|origin| origin.aliases.first()).map(String::as_str);
        table.row([
            field("class").into(),
            field("type").into(),
            field("version").into(),
            alias.unwrap_or_default().into(),
        ]);
    }
    for library in &origins.refused {
        say(&format!("{} was not loaded: {}", library.path, library.reason));
    }
    Ok(Output::list(data, "class", &table))
}

async fn keys(rest: &Rest, plugin: &str) -> Result<Output, CliError> {
    let data = rest.get(&["connector-plugins", plugin, "config"]).await?;
    let mut table = Table::new(["KEY", "TYPE", "DEFAULT", "DESCRIPTION"]);
    for key in data.as_array().into_iter().flatten() {
        let field = |name: &str| key[name].as_str().unwrap_or_default();
        let default = match (key["required"].as_bool(), key["default_value"].as_str()) {
            (Some(true), _) => Cell::toned("required", Tone::Warning),
            (_, default) => default.unwrap_or_default().into(),
        };
        table.row([field("name").into(), field("type").to_lowercase().into(), default, field("documentation").into()]);
    }
    Ok(Output::list(data, "name", &table))
}
