//! The errors that prevent an application from starting, or stop it.

use super::{ConfigError, PlanError};
use crate::{error::ProcessError, store::StoreError};
use levada_client::ClientError;
use std::fmt;

/// Why an application does not start, or has stopped.
#[derive(thiserror::Error)]
pub enum StreamsError {
    /// A setting is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Stores or topics have generated names.
    #[error(
        "these stores and topics have numbered names, which change with the topology so that state is lost: {0}. Name them, as with \
         `.named(\"NAME\")` before a grouping, a join or `detect`, or set ensure.explicit.internal.resource.naming=false"
    )]
    Unnamed(String),
    /// The application to be reset is still running.
    #[error("the application has {0} running threads: stop all its instances, and wait until the group has no members")]
    IsRunning(usize),
    /// The topics don't fit the topology.
    #[error(transparent)]
    Plan(#[from] PlanError),
    /// A request to the cluster failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A record could not be processed.
    #[error(transparent)]
    Process(#[from] ProcessError),
    /// The stores on disk can't be opened or written.
    #[error("the state stores failed: {0}")]
    Store(#[from] StoreError),
    /// A thread could not be started, or ended by a panic.
    #[error("a thread of the application failed: {0}")]
    Thread(String),
}

/// Prints the message, because that is what a `main` shows of the error that it returns.
impl fmt::Debug for StreamsError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}
