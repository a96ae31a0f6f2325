//! Queries the server from a thread without a runtime, and converts errors for the query source.

use crate::{
    error::{Error, Result as PgResult},
    jdbc::messages,
};
use levada_connector_api::ConnectorError;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);

/// Converts an error for the runtime, with this connector's key names.
pub(super) fn own(error: Error) -> ConnectorError {
    messages::error(error, USER_KEY)
}

pub(crate) const USER_KEY: &str = "connection.user";

/// Runs requests to the server with a time limit.
pub(super) fn run_blocking<T>(work: impl Future<Output = PgResult<T>>) -> PgResult<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async { tokio::time::timeout(TIMEOUT, work).await });
    runtime.shutdown_timeout(Duration::from_millis(100));
    let late = || format!("the server did not respond within {} seconds", TIMEOUT.as_secs());
    result.unwrap_or_else(|_| Err(std::io::Error::new(std::io::ErrorKind::TimedOut, late()).into()))
}
