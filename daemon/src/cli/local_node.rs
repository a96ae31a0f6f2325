//! Guards the commands that change a node's files: they act on the node that the user means, and leave it able to start.

use super::{
    CliError,
    remote::{Access, Server},
};
use crate::{
    config::{Settings, Source, keys},
    node::own_address,
};
use levada_connector_support::ownership::Owner;
use levada_env::{
    net::TcpStream,
    process::variable,
    time::{Duration, timeout},
};
use std::path::{Path, PathBuf};

/// How long a server has to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The directory that has the node's log and metadata.
pub(super) fn log_dir(settings: &Settings) -> PathBuf {
    Path::new(settings.get(keys::node::DATA_DIR)).join("log")
}

/// The node's system user, if root runs the command for it.
pub(super) fn owner(settings: &Settings) -> Option<Owner> {
    Owner::behind_root(&[&log_dir(settings), Path::new(settings.get(keys::node::DATA_DIR))])
}

/// Runs a command that may write to the data directory. What root has written then goes to the node's system user,
/// also after a failure.
pub(super) fn keeping_owner<T>(
    settings: &Settings,
    command: impl FnOnce() -> Result<T, CliError>,
) -> Result<T, CliError> {
    let Some(owner) = owner(settings) else { return command() };
    let outcome = command();

    let log_dir = log_dir(settings);
    owner.adopt(&log_dir).map_err(|cause| {
        let path = log_dir.display();
        CliError::environment(format!(
            "{path} has files of root, which the node cannot use; change their owner: {cause}"
        ))
    })?;
    outcome
}

/// The address of a running node that the user may mean, if no node uses the data directory.
pub(super) async fn running_node(settings: &Settings) -> Option<String> {
    let has_data_dir_flag = matches!(settings.source(keys::node::DATA_DIR), Source::Flag(_));
    let has_listener_flag = matches!(settings.source(keys::broker::LISTENERS), Source::Flag(_));

    // `--data-dir` alone prepares that directory, whatever else runs on the machine.
    let mut addresses = Vec::new();
    if !has_data_dir_flag || has_listener_flag {
        addresses.extend(own_address(settings, false).ok());
    }
    if !has_data_dir_flag {
        addresses.extend(client_addresses());
    }

    for address in addresses {
        if matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect(&address)).await, Ok(Ok(_))) {
            return Some(address);
        }
    }
    None
}

/// The addresses that variables or the current context give to the other commands.
pub(super) fn client_addresses() -> Vec<String> {
    let server = Server { url: variable("LEVADA_URL"), bootstrap: variable("LEVADA_BOOTSTRAP"), ..Server::default() };
    let access = Access { context: variable("LEVADA_CONTEXT"), server, ..Access::default() };
    let Ok(target) = access.target() else { return Vec::new() };

    let mut addresses = Vec::new();
    if target.bootstrap.is_some() {
        addresses = target.brokers().unwrap_or_default().1;
    }
    if target.url.is_some()
        && let Ok(url) = reqwest::Url::parse(&target.rest_url())
        && let Some((host, port)) = url.host_str().zip(url.port_or_known_default())
    {
        addresses.push(format!("{host}:{port}"));
    }
    addresses
}
