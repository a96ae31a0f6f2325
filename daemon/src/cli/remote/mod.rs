//! Connects to a node or cluster: addresses, credentials, and the REST and Kafka clients.

mod access;
mod body;
mod contexts;
mod kafka;
mod mirrors;
mod rest;
mod target;

pub(super) use access::{Access, Server};
pub(super) use body::decode;
pub(super) use contexts::{ContextArgs, run as run_context};
pub(super) use kafka::{Kafka, TIMEOUT, check};
pub(super) use mirrors::{connectors_of, pipeline_of_source};
pub(super) use rest::{Rest, RestFailure};
pub(super) use target::Target;

use super::CliError;
use tokio::runtime::Builder;

/// Runs an asynchronous command.
pub(super) fn block_on<T>(work: impl Future<Output = Result<T, CliError>>) -> Result<T, CliError> {
    run_on(&mut Builder::new_current_thread(), work)
}

/// Runs an asynchronous command that blocks at times. Another thread serves its connections meanwhile.
pub(super) fn block_on_with_worker<T>(work: impl Future<Output = Result<T, CliError>>) -> Result<T, CliError> {
    run_on(Builder::new_multi_thread().worker_threads(1), work)
}

fn run_on<T>(builder: &mut Builder, work: impl Future<Output = Result<T, CliError>>) -> Result<T, CliError> {
    let runtime = builder.enable_all().build();
    let runtime =
        runtime.map_err(|cause| CliError::environment(format!("the runtime could not be started: {cause}")))?;
    let outcome = runtime.block_on(work);
    // Do not wait for a DNS lookup that may still be running.
    runtime.shutdown_background();
    outcome
}

/// Whether a connection failed on the server's certificate. The HTTP and Kafka clients report this only in the TLS library's message.
fn is_certificate_error(message: &str) -> bool {
    message.contains("certificate")
}

impl CliError {
    /// Adds the fix to a connection error.
    fn with_hint(self, address: &str) -> Self {
        let hint = match self.code {
            3 if is_certificate_error(&self.message) => "--ca-file FILE sets the CA certificates to trust".to_owned(),
            3 => format!("Is it running? {address}"),
            _ => return self,
        };
        Self { message: format!("{}. {hint}", self.message), ..self }
    }
}
