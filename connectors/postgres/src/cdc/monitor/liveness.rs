//! Detects a server that has stopped responding, through the session that watches the slot.
//!
//! The stream cannot show this, because it is also silent while the database is idle or the server decodes a large
//! transaction. The task is reported as stalled only if neither a query nor a new session gets a response.

use crate::{
    cdc::settings::Settings,
    error::{Error, Result},
    net::{Credentials, Dialer, Sql},
    problems::Problems,
    stall_probe::{self, ProbeTarget},
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// The idle time after which a query is sent. Together with the stall probe's timeouts, a silent server is reported
/// within ten seconds.
const PING_AFTER: Duration = Duration::from_secs(2);
/// SQLSTATE of a query that took longer than `database.query.timeout.ms`.
const TIMED_OUT: &str = "57014";

/// Watches the queries of one session.
pub(super) struct Liveness {
    target: ProbeTarget,
    problems: Arc<Problems>,
    last_query: Instant,
}

impl Liveness {
    /// For the task's server.
    pub(super) fn new(settings: &Settings) -> Result<Self> {
        let connection = &settings.config.connection;
        let target = ProbeTarget {
            dialer: Dialer::new(connection)?,
            credentials: Credentials::of(connection),
            server: connection.hostname.clone(),
            pid: Arc::default(),
        };
        Ok(Self { target, problems: Arc::clone(&settings.problems), last_query: Instant::now() })
    }

    /// Probes only this host from now on.
    pub(super) fn pin(&mut self, host: &Dialer) {
        (self.target.server, self.target.dialer) = (host.address(), host.clone());
    }

    /// Waits for `query`. A stall stays reported until the server responds, even with an error.
    pub(super) async fn watched<T>(&mut self, query: impl Future<Output = Result<T>>) -> Result<T> {
        let result = Box::pin(stall_probe::raised_while(&self.target, &self.problems, query)).await;
        let is_server_error = |error: &Error| error.code().is_some_and(|code| code != TIMED_OUT);
        if result.as_ref().err().is_none_or(is_server_error) {
            stall_probe::clear(&self.problems);
        }
        self.last_query = Instant::now();
        result
    }

    /// Sends a trivial query, unless another query ended a moment ago.
    pub(crate) async fn ping(&mut self, sql: &Sql) -> Result<()> {
        if self.last_query.elapsed() < PING_AFTER {
            return Ok(());
        }
        self.watched(sql.execute("the server does not respond", "SELECT 1")).await
    }
}
