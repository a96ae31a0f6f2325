//! Bounds each wait for the database, and reports a long one in the task's health (invariant 11).

use crate::error::{Error, Result};
use levada_connector_api::Diagnostic;
use levada_connector_jdbc::{CHECK_TIMEOUT, run_check};
use levada_connector_support::problems::Problems;
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::time::timeout;

/// The wait after which the task counts as stalled.
const SLOW: Duration = Duration::from_secs(6);
const PART: &str = "response";

#[derive(Clone)]
pub(crate) struct Watch {
    pub problems: Arc<Problems>,
    /// The server or file, for messages.
    pub address: Arc<str>,
    pub limit: Duration,
    /// The table that is being written.
    pub table: Option<String>,
}

impl Watch {
    pub(crate) async fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        let mut work = pin!(work);
        if let Ok(done) = timeout(SLOW.min(self.limit), &mut work).await {
            return Ok(done);
        }

        let table = self.table.as_ref().map(|table| format!(" on table {table}")).unwrap_or_default();
        let text = format!(
            "{} has not responded for {} s. Check that it is reachable, that no other transaction holds a lock{table}, and that the \
             statement can use an index",
            self.address,
            SLOW.as_secs()
        );
        self.problems.set(PART, vec![Diagnostic::stalled(text)]);
        let done = timeout(self.limit.saturating_sub(SLOW), work).await;
        self.problems.set(PART, Vec::new());
        done.map_err(|_| Error::Timeout { address: self.address.to_string(), seconds: self.limit.as_secs() })
    }
}

/// Runs a validation's requests from a thread without a runtime.
pub(crate) fn briefly<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    run_check(work)?.unwrap_or_else(|| Err(Error::no_response(CHECK_TIMEOUT.as_secs())))
}
