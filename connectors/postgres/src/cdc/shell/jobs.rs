//! Copies the ranges of a [`FullRead`] in several sessions that share one database snapshot.
//!
//! All sessions run on one thread and fill one batch. They deliver it in turns, so that no offset overtakes the rows before it.
//!
//! The first session holds the locks of all divided tables, and its transaction outlasts the others. Those only make the read
//! faster: if the server rejects one or does not grant it a lock, the read continues without it.

use super::context::{Context, wall_time};
use crate::{
    cdc::{
        machine::{Capture, Due, FullRead, Job},
        server::{Database, SnapshotSession},
        settings::Settings,
    },
    error::{Error, Result},
};
use futures_util::{TryStreamExt as _, future::join_all, stream::FuturesUnordered};
use levada_connector_api::{Diagnostic, Remedy};
use levada_table_sync::source::reader::RELEASE_AFTER;
use std::{
    cell::RefCell,
    collections::HashMap,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};
use tokio::sync::Mutex;

const HOLDS_LOCKS: &str = "the snapshot is paused or blocked, and keeps its transaction and its table locks, which delay \
    migrations and VACUUM";

/// Executes all waiting jobs in the `first` session and further ones, up to `sessions` in total.
pub(super) async fn run(
    around: Context<'_>,
    database: &Database<'_>,
    first: &SnapshotSession,
    sessions: usize,
    reader: &mut FullRead,
    capture: &mut Capture,
) -> Result<()> {
    let companions = companions(around, database, first, sessions.min(reader.waiting()).saturating_sub(1)).await?;
    let (machine, counters) = (RefCell::new((reader, capture)), RefCell::default());
    let copying = Copying { around, database, machine, counters, turn: Mutex::new(()) };
    let all = [(first, true)].into_iter().chain(companions.iter().map(|session| (session, false)));
    let mut working: FuturesUnordered<_> = all.map(|(session, is_first)| copying.work(session, is_first)).collect();
    let mut rejected = Vec::new();
    while let Some(job) = working.try_next().await? {
        rejected.extend(job);
    }
    for job in rejected {
        copying.copy(first, &job, &mut false).await?;
    }
    Ok(())
}

/// Opens up to `count` sessions with the snapshot of the `first`.
async fn companions(
    around: Context<'_>,
    database: &Database<'_>,
    first: &SnapshotSession,
    count: usize,
) -> Result<Vec<SnapshotSession>> {
    if count == 0 {
        return Ok(Vec::new());
    }
    let (exported, mut sessions, mut failure) = (first.export().await?, Vec::new(), None);
    for opened in join_all((0..count).map(|_| Box::pin(SnapshotSession::begin_companion(database, &exported)))).await {
        match opened {
            Ok(session) => sessions.push(session),
            Err(error) => failure = Some(error),
        }
    }
    if let Some(error) = failure {
        let (open, wanted) = (sessions.len() + 1, count + 1);
        around.settings.context.warn(&format!(
            "only {open} of {wanted} sessions read the tables: {error}. Lower snapshot.max.threads, or allow more connections"
        ));
    }
    Ok(sessions)
}

/// What the sessions share while they copy rows.
struct Copying<'a> {
    around: Context<'a>,
    database: &'a Database<'a>,
    machine: RefCell<(&'a mut FullRead, &'a mut Capture)>,
    /// The row counter of each table that is being read.
    counters: RefCell<HashMap<usize, Arc<AtomicU64>>>,
    turn: Mutex<()>,
}

impl Copying<'_> {
    /// Executes jobs until none is left. Returns the job that the server has rejected in a further session, if any.
    async fn work(&self, session: &SnapshotSession, is_first: bool) -> Result<Option<Job>> {
        while let Some(job) = self.step(|reader, _| reader.next_job(wall_time())) {
            let mut has_rows = false;
            match self.copy(session, &job, &mut has_rows).await {
                Ok(()) => {}
                Err(error @ Error::Server { .. }) if !is_first && !has_rows => {
                    let connector = self.around.settings.context.connector();
                    tracing::info!(connector, %error, "a session leaves its range to the first session of the snapshot");
                    return Ok(Some(job));
                }
                Err(error) => {
                    // The error cancels the other sessions. None may hold rows then, which a later offset would cover.
                    drop(self.turn.lock().await);
                    return Err(error);
                }
            }
        }
        if !is_first {
            session.commit().await;
        }
        Ok(None)
    }

    async fn copy(&self, session: &SnapshotSession, job: &Job, has_rows: &mut bool) -> Result<()> {
        let (shared, name) = (self.around.shared, job.plan.info.id.to_string());
        shared.check_stop()?;

        // The first session has checked a divided table, and holds its lock.
        if job.range.heap.is_none() && session.is_outdated(&job.plan).await? {
            self.step(|reader, _| reader.defer_job(job));
            return Ok(());
        }

        let begin_table = || shared.progress.begin_table(&name, job.plan.estimate);
        let rows = Arc::clone(self.counters.borrow_mut().entry(job.table).or_insert_with(begin_table));
        self.step(|_, capture| capture.output.emitter.set_time(wall_time().0));
        let each = async |line| {
            *has_rows = true;
            rows.fetch_add(1, Ordering::Relaxed);
            match self.step(|reader, capture| reader.row(capture, job, &line))? {
                Some(due) => self.deliver(due).await,
                None => Ok(()),
            }
        };
        session.copy(self.database, job, each).await?;
        let (due, is_read) =
            self.step(|reader, capture| (reader.end_job(capture, job, self.around.now()), reader.is_read(job)));
        if is_read {
            self.counters.borrow_mut().remove(&job.table);
            shared.progress.end_table(&name);
        }
        match due {
            Some(due) => self.deliver(due).await,
            None => Ok(()),
        }
    }

    fn step<T>(&self, step: impl FnOnce(&mut FullRead, &mut Capture) -> T) -> T {
        let (reader, capture) = &mut *self.machine.borrow_mut();
        let result = step(reader, capture);
        if !capture.output.notices.is_empty() {
            self.around.report(capture);
        }
        result
    }

    /// A snapshot cannot release its transaction without repeating events, so it reports that it holds one (invariant 14).
    async fn reporting_block(&self, push: impl Future<Output = Result<()>>) -> Result<()> {
        let (mut push, Settings { context, problems, .. }) = (pin!(push), self.around.settings);
        if let Ok(pushed) = tokio::time::timeout(RELEASE_AFTER, &mut push).await {
            return pushed;
        }
        let stop = Remedy::levada(
            "To release them until the connector is resumed, run",
            "connectors stop",
            &[context.connector()],
            &[],
        );
        problems.set("snapshot", vec![Diagnostic::degraded(HOLDS_LOCKS).with_remedy(stop)]);
        let pushed = push.await;
        problems.set("snapshot", Vec::new());
        pushed
    }

    async fn deliver(&self, due: Due) -> Result<()> {
        let (_turn, shared) = (self.turn.lock().await, self.around.shared);
        let delivery = self.step(|_, capture| {
            // Another session may have delivered the batch meanwhile.
            if due == Due::Rows && !capture.output.is_full() {
                return None;
            }
            capture.take_rows(due, shared.published_numbers())
        });
        if let Some(delivery) = delivery {
            self.reporting_block(shared.push(delivery)).await?;
        }
        self.step(|_, capture| capture.output.emitter.set_time(wall_time().0));
        Ok(())
    }
}
