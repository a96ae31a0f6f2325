//! Queries the server from a thread without a runtime, and words its errors for the query source.

use crate::{
    error::{Error, Result as PgResult},
    jdbc::messages,
};
use levada_connector_api::ConnectorError;
use std::time::Duration;

/// Longest time that the server is waited for.
const PATIENCE: Duration = Duration::from_secs(20);

/// An error for the runtime, with the names of this connector's keys.
pub(super) fn own(error: Error) -> ConnectorError {
    messages::error(error, USER_KEY)
}

/// The key of the user.
pub(crate) const USER_KEY: &str = "connection.user";

/// Runs something that asks the server, within bounded time.
pub(super) fn ask<T>(question: impl Future<Output = PgResult<T>>) -> PgResult<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let answer = runtime.block_on(async { tokio::time::timeout(PATIENCE, question).await });
    runtime.shutdown_timeout(Duration::from_millis(100));
    let late = || format!("the server did not respond within {} seconds", PATIENCE.as_secs());
    answer.unwrap_or_else(|_| Err(std::io::Error::new(std::io::ErrorKind::TimedOut, late()).into()))
}
