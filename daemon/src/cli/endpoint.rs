//! The address and credentials with which a command reaches a running node.

use super::CliError;
use crate::{
    config::Settings,
    node::{NodeError, client_tls, own_address, own_tls},
};
use levada_env::Env;
use rustls::ClientConfig;
use std::{path::Path, sync::Arc};

/// A node's address, and how connections to it are encrypted.
pub(super) struct Endpoint {
    pub address: String,
    pub tls: Option<Arc<ClientConfig>>,
}

impl Endpoint {
    /// The node at `given`, or else that of this configuration. Without CA certificates, it uses the node's own
    /// inter-node TLS settings.
    pub(super) fn find(settings: &Settings, given: Option<&str>, trusted: Option<&Path>) -> Result<Self, CliError> {
        let failed = |error| match error {
            NodeError::Config(text) => {
                CliError::config(format!("{text}\nGive the node's own configuration, or --ca-file FILE"))
            }
            NodeError::Environment(text) => CliError::environment(text),
        };
        let tls = match trusted {
            Some(path) => Some(client_tls(path).map_err(CliError::config)?),
            None => own_tls(&Env::real(), settings).map_err(failed)?,
        };
        let address = match given {
            Some(address) => address.to_owned(),
            None => own_address(settings, tls.is_some()).map_err(failed)?,
        };
        Ok(Self { address, tls })
    }
}
