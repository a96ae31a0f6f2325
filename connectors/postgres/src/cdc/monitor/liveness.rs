//! Detects a server that has stopped responding, through the session that watches the slot.
//!
//! The stream can't show this: it is also silent while the database is idle or the server decodes a large transaction. The
//! task is reported as stalled only when a query gets no answer and a new session gets none either.

use crate::{
    cdc::settings::Settings,
    error::{Error, Result},
    net::{Credentials, Dialer, Sql},
    problems::Problems,
    stall_probe::{self, Asked},
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// Time without a query after which one is sent. With the alarm's own waits, a silence is reported within ten seconds.
const PING_AFTER: Duration = Duration::from_secs(2);
/// SQLSTATE of a query that took longer than `database.query.timeout.ms`.
const TIMED_OUT: &str = "57014";

/// Watches the queries of one session.
pub(super) struct Liveness {
    asked: Asked,
    problems: Arc<Problems>,
    last_query: Instant,
}

impl Liveness {
    /// For the task's server.
    pub(super) fn new(settings: &Settings) -> Result<Self> {
        let connection = &settings.config.connection;
        let asked = Asked {
            dialer: Dialer::new(connection)?,
            login: Credentials::of(connection),
            server: connection.hostname.clone(),
            pid: Arc::default(),
        };
        Ok(Self { asked, problems: Arc::clone(&settings.problems), last_query: Instant::now() })
    }

    /// Waits for `query`. A silence stays reported until the server answers, even with a refusal.
    pub(super) async fn watched<T>(&mut self, query: impl Future<Output = Result<T>>) -> Result<T> {
        let answer = Box::pin(stall_probe::raised_while(&self.asked, &self.problems, query)).await;
        let is_refusal = |error: &Error| error.code().is_some_and(|code| code != TIMED_OUT);
        if answer.as_ref().err().is_none_or(is_refusal) {
            stall_probe::clear(&self.problems);
        }
        self.last_query = Instant::now();
        answer
    }

    /// Sends a trivial query, unless another query ended a moment ago.
    pub(crate) async fn ping(&mut self, sql: &Sql) -> Result<()> {
        if self.last_query.elapsed() < PING_AFTER {
            return Ok(());
        }
        self.watched(sql.execute("the server does not respond", "SELECT 1")).await
    }
}
