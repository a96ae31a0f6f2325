//! Diagnoses a server that does not respond to a pending request, through a second session.

use crate::{
    error::Error,
    net::{Credentials, Dialer, LEVADA, Sql},
    problems::Problems,
};
use levada_connector_api::Diagnostic;
use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicI32, Ordering},
    },
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// The wait before the first probe, and the interval between probes.
const AFTER: Duration = Duration::from_secs(4);
/// The timeout of a probe. A slower probe counts as no response.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The part of the task's problems that is reported here.
const PART: &str = "answer";

/// The server to probe, and the session that is waiting.
#[derive(Clone)]
pub(crate) struct ProbeTarget {
    /// Where the server is.
    pub dialer: Dialer,
    /// The probe's credentials.
    pub credentials: Credentials,
    /// What the server is called in reports.
    pub server: String,
    /// The backend process id of the waiting session; 0 while there is none.
    pub pid: Arc<AtomicI32>,
}

/// Clears the report when it is dropped.
struct Clear<'a>(&'a Problems);

impl Drop for Clear<'_> {
    fn drop(&mut self) {
        clear(self.0);
    }
}

/// Waits for `response`, and meanwhile reports why it is delayed.
pub(crate) async fn watched<T>(target: &ProbeTarget, problems: &Problems, response: impl Future<Output = T>) -> T {
    let _clear = Clear(problems);
    Box::pin(raised_while(target, problems, response)).await
}

/// Clears the report, because the server has responded.
pub(crate) fn clear(problems: &Problems) {
    problems.set(PART, Vec::new());
}

/// Like [`watched`], but the report stays until [`clear`] is called: a wait may also end by a time-out.
pub(crate) async fn raised_while<T>(target: &ProbeTarget, problems: &Problems, response: impl Future<Output = T>) -> T {
    tokio::select! {
        response = response => response,
        never = watch(target, problems) => match never {},
    }
}

async fn watch(target: &ProbeTarget, problems: &Problems) -> Infallible {
    loop {
        sleep(AFTER).await;
        let found = probe(target).await;
        problems.set(PART, found.into_iter().map(Diagnostic::stalled).collect());
    }
}

/// Why there is no response; `None` if the server is working on the request.
async fn probe(target: &ProbeTarget) -> Option<String> {
    let pid = target.pid.load(Ordering::Relaxed);
    let server = &target.server;
    let question = async {
        let sql = Sql::connect_with(&target.dialer, &target.credentials, None, LEVADA, "").await?;

        // The wait for a row is one for a transaction. The row is in a table that both sessions have written or locked.
        // A prepared transaction has no process, and blocks as number 0.
        let query = format!(
            "SELECT array_to_string(pg_blocking_pids({pid}), ', '), \
             (SELECT string_agg(DISTINCT relation::regclass::text, ', ') FROM pg_locks WHERE pid = {pid} AND NOT granted), \
             (SELECT string_agg(DISTINCT c.oid::regclass::text, ' or ') FROM pg_locks own \
             JOIN pg_locks other USING (relation) JOIN pg_class c ON c.oid = own.relation AND c.relkind = 'r' \
             WHERE own.pid = {pid} AND coalesce(other.pid, 0) = ANY (pg_blocking_pids({pid})) \
             AND own.mode <> 'AccessShareLock' AND other.mode <> 'AccessShareLock')"
        );
        sql.row("the session's waits can't be inspected", &query).await
    };
    match timeout(PROBE_TIMEOUT, question).await {
        Err(_) => Some(format!(
            "the server {server} accepts no new session within {} seconds: it is frozen or overloaded, or unreachable. \
             The task resumes once the server responds",
            PROBE_TIMEOUT.as_secs()
        )),
        Ok(Ok(Some(row))) => {
            let holders = row.get(0).filter(|holders| !holders.is_empty())?;
            let what = match (row.get(1), row.get(2)) {
                (Some(table), _) => format!("table {table}"),
                (None, Some(table)) => format!("a row of table {table}"),
                (None, None) => "a row".to_owned(),
            };
            Some(format!(
                "{what} is locked by another session (process {holders}) of the server {server}. The task resumes \
                 once that transaction ends; pg_stat_activity shows it, and pg_terminate_backend ends it"
            ))
        }
        // A rejection for lack of connections says nothing about the waiting session.
        Ok(Err(error @ (Error::Connect { .. } | Error::Broken(_)))) => Some(format!("{error}. The task retries")),
        Ok(_) => None,
    }
}
