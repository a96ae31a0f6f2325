//! Diagnoses a server that does not respond to a pending request, through a second session.

use crate::{
    error::Error,
    net::{Credentials, Dialer, LEVADA, Sql},
    problems::Problems,
};
use levada_connector_api::Problem;
use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicI32, Ordering},
    },
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// Wait after which it is looked into, and then again and again.
const AFTER: Duration = Duration::from_secs(4);
/// Longest time for a look: what takes longer is no answer either.
const PATIENCE: Duration = Duration::from_secs(3);
/// The part of the task's problems that is reported here.
const PART: &str = "answer";

/// Whom to ask about whom.
#[derive(Clone)]
pub(crate) struct Asked {
    /// Where the server is.
    pub dialer: Dialer,
    /// Who connects.
    pub login: Credentials,
    /// What the server is called in reports.
    pub server: String,
    /// Process of the session that waits; 0 while there is none.
    pub pid: Arc<AtomicI32>,
}

/// Reports nothing more once it is dropped: the wait is over.
struct Clear<'a>(&'a Problems);

impl Drop for Clear<'_> {
    fn drop(&mut self) {
        clear(self.0);
    }
}

/// Waits for `answer`, and reports why it does not come while it does not.
pub(crate) async fn watched<T>(asked: &Asked, problems: &Problems, answer: impl Future<Output = T>) -> T {
    let _clear = Clear(problems);
    Box::pin(raised_while(asked, problems, answer)).await
}

/// Withdraws the report: the server has answered.
pub(crate) fn clear(problems: &Problems) {
    problems.set(PART, Vec::new());
}

/// Like [`watched`], but the report stays until [`clear`] is called: a wait may also end by a time-out.
pub(crate) async fn raised_while<T>(asked: &Asked, problems: &Problems, answer: impl Future<Output = T>) -> T {
    tokio::select! {
        answer = answer => answer,
        never = watch(asked, problems) => match never {},
    }
}

async fn watch(asked: &Asked, problems: &Problems) -> Infallible {
    loop {
        sleep(AFTER).await;
        let found = look(asked).await;
        problems.set(PART, found.into_iter().map(Problem::stalled).collect());
    }
}

/// Why there is no answer; none where the server works on it.
async fn look(asked: &Asked) -> Option<String> {
    let pid = asked.pid.load(Ordering::Relaxed);
    let server = &asked.server;
    let question = async {
        let sql = Sql::connect_with(&asked.dialer, &asked.login, None, LEVADA, "").await?;
        let query = format!(
            "SELECT array_to_string(pg_blocking_pids({pid}), ', '), \
             (SELECT string_agg(DISTINCT relation::regclass::text, ', ') FROM pg_locks WHERE pid = {pid} AND NOT granted)"
        );
        sql.row("the session's waits can't be inspected", &query).await
    };
    match timeout(PATIENCE, question).await {
        Err(_) => Some(format!(
            "the server {server} accepts no new session within {} seconds: it is frozen or overloaded, or unreachable. \
             The task resumes once the server responds",
            PATIENCE.as_secs()
        )),
        Ok(Ok(Some(row))) => {
            let holders = row.get(0).filter(|holders| !holders.is_empty())?;
            let what = row.get(1).map_or_else(|| "a row".to_owned(), |table| format!("table {table}"));
            Some(format!(
                "{what} is locked by another session (process {holders}) of the server {server}. The task resumes \
                 once that transaction ends; pg_stat_activity shows it, and pg_terminate_backend ends it"
            ))
        }
        // What is refused for want of connections says nothing of the session that waits.
        Ok(Err(error @ (Error::Connect { .. } | Error::Broken(_)))) => Some(format!("{error}. The task retries")),
        Ok(_) => None,
    }
}
