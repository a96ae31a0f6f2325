//! Finds the node of the Debian package for the commands that administer a node of this machine.
//!
//! `levada serve` never uses this, so a node in a user's directory stays independent of the service.

use super::{CliError, config, node_args::Inputs, output};
use crate::{
    config::{Settings, Source, keys},
    input_file::read_regular,
};
use std::{io::ErrorKind, path::Path};

/// The file that `levada.service` reads.
const CONFIG_FILE: &str = "/etc/levada/levada.toml";

/// The service's settings, if the package is installed and nothing names another node. Otherwise those of `flags`.
pub(super) fn settings(flags: &Inputs) -> Result<Settings, CliError> {
    let own = config::settings(flags)?;
    if names_a_node(&own) {
        return Ok(own);
    }

    match read_regular(Path::new(CONFIG_FILE)).map_err(|cause| cause.kind()) {
        Err(ErrorKind::NotFound) => return Ok(own),
        Err(ErrorKind::PermissionDenied) => {
            return Err(CliError::config(format!(
                "this machine has the Levada service, whose configuration {CONFIG_FILE} you may not read. Run the command with \
                 sudo, or name another node with --config or --data-dir"
            )));
        }
        _ => {}
    }

    output::say(&format!("using the service's configuration {CONFIG_FILE}"));
    config::settings(&Inputs { config: vec![CONFIG_FILE.into()], ..flags.clone() })
}

/// Like [`settings`], for a command that uses the node's data directory or its file of REST users.
pub(super) fn settings_with_files(flags: &Inputs) -> Result<Settings, CliError> {
    let settings = settings(flags)?;
    let is_service = settings.files().iter().any(|file| file == CONFIG_FILE);
    if !is_service || names_a_node(&config::settings(flags)?) {
        return Ok(settings);
    }

    // The service resolves a relative path in its own working directory, and this command would not.
    let paths = [
        ("node.data.dir", Some(settings.get(keys::node::DATA_DIR))),
        ("worker.rest.users.file", settings.get(keys::worker::REST_USERS_FILE)),
    ];
    for (key, path) in paths {
        if path.is_some_and(|path| Path::new(path).is_relative()) {
            return Err(CliError::config(format!(
                "{key} is a relative path in {CONFIG_FILE}. Make it absolute, or run the command in the service's working \
                 directory with --config {CONFIG_FILE}"
            )));
        }
    }
    Ok(settings)
}

/// Whether a flag, a variable, a file or a data directory in the working directory describes a node.
fn names_a_node(settings: &Settings) -> bool {
    let has_setting = settings.iter().any(|(_, _, setting)| setting.source != Source::Default);
    has_setting || !settings.files().is_empty() || Path::new(settings.get(keys::node::DATA_DIR)).exists()
}
