//! The statements of each job.

use super::{
    affected::find_affected,
    catalog::{definition_queries, read_definition, spellings},
    commits::{ANONYMOUS_COMMITS, COMMIT_POLL, OWNED_GTIDS, await_commits},
    facts::Server,
    lock::LockPolicy,
    log::{is_unchanged, log_end, status_query},
    view::{BEGIN, END, OPENING, begin_on_mariadb},
};
use crate::{
    binlog::TableName,
    error::{During, Error, Result},
    flavor::Flavor,
    machine::{Bounds, Job, Outcome, Page},
    net::{Row, Session},
    position::LogPosition,
};
use levada_connector_api::ErrorKind;
use levada_table_sync::source::reader::RELEASE_AFTER;
use std::{slice, time::Duration};
use tokio::time::{Instant, sleep};

/// How long a view waits for running commits.
const COMMIT_WAIT: Duration = Duration::from_secs(5);
/// How long a view that should be exact waits for a pause in the writes to its table.
const PAUSE_SEARCH: Duration = Duration::from_secs(1);
/// The size of a page of a table without a key.
const PAGE_BYTES: usize = 512 << 10;
/// The short rows that may have to leave the sockets' buffers before the server can write again.
const BUFFERED_ROWS: u64 = 200_000;
const READING: &str = "reading its rows";

/// The server ends this session once it has waited for long. So a source that is paused, blocked or frozen keeps neither a view nor
/// a lock (invariant 14).
pub(super) async fn connect(server: &Server) -> Result<Session> {
    let mut session = server.reading_session().await?;
    let seconds = RELEASE_AFTER.as_secs();
    let sql = format!("SET SESSION lock_wait_timeout = 1, wait_timeout = {seconds}, net_write_timeout = {seconds}");
    session.execute(&sql).await.during("setting up a session")?;
    Ok(session)
}

/// A job's session.
pub(super) struct Queries<'a> {
    pub server: &'a Server,
    pub session: Session,
    pub locks: Option<LockPolicy>,
    /// The end of the last transaction that a new view must see.
    pub streamed: Option<LogPosition>,
}

impl Queries<'_> {
    pub(super) async fn run(&mut self, job: Job) -> Result<Outcome> {
        match job {
            Job::Part { table, sql, max_bytes } => self.part(&table, sql.as_deref(), max_bytes).await,
            Job::Whole { table, sql, is_transactional, is_deferred, rows_per_second } => {
                // A limit on the rate keeps the server waiting too.
                let seconds = RELEASE_AFTER.as_secs() + BUFFERED_ROWS.checked_div(rows_per_second).unwrap_or(0);
                self.session.execute(&format!("SET SESSION net_write_timeout = {seconds}")).await.during(READING)?;
                self.whole(&table, &sql, is_transactional, is_deferred).await
            }
            Job::KeepAlive => {
                self.session.execute("DO 0").await.during(READING).map(|_| Outcome::Rows(Page::default()))
            }
            Job::Select(sql) => self.select(&sql, PAGE_BYTES).await.map(Outcome::Rows),
            Job::Fetch => self.fetch(PAGE_BYTES).await.map(Outcome::Rows),
            Job::OpenView => self.begin().await.map(Outcome::Opened),
            Job::Search(search) => {
                let found = find_affected(&mut self.session, *search).await?;
                self.session.execute(END).await.during("ending a snapshot")?;
                Ok(Outcome::Found(found))
            }
        }
    }

    async fn part(&mut self, table: &str, sql: Option<&str>, max_bytes: usize) -> Result<Outcome> {
        let mut page = Ok(Page::default());
        let mut describing: Vec<_> = spellings(table).iter().flat_map(definition_queries).collect();
        describing.push(status_query(&self.session).to_owned());
        if let Some(sql) = sql {
            self.begin_before([vec![sql.to_owned(), END.to_owned()], describing].concat()).await?;
            page = match self.select(sql, max_bytes).await {
                Err(error) if error.kind() == ErrorKind::Retriable => return Err(error),
                page => page,
            };
            // Only the end of its session cancels a query.
            if !page.as_ref().is_ok_and(|page| page.is_last) {
                std::mem::replace(&mut self.session, connect(self.server).await?).close().await;
            }
        } else {
            self.session.pipeline(describing).await.during(READING)?;
        }
        let mut definition = None;
        for name in spellings(table) {
            definition = definition.or(read_definition(&mut self.session, &name, false).await?.map(Box::new));
        }
        Ok(Outcome::Part { definition, page, end: log_end(&mut self.session).await? })
    }

    async fn whole(
        &mut self,
        table: &TableName,
        sql: &str,
        is_transactional: bool,
        is_deferred: bool,
    ) -> Result<Outcome> {
        let view = if is_transactional { Some(self.begin_exactly(table).await?) } else { None };
        // The query occupies its own session.
        let mut other = self.server.session().await?;
        let from = log_end(&mut other).await?;
        let page = if is_deferred { self.discard(sql).await } else { self.select(sql, 1).await };
        let end = log_end(&mut other).await?;
        other.close().await;
        // Without transactions, a query sees the table as it is when the query locks it.
        let view = view.unwrap_or_else(|| Bounds { from, until: end.clone() });
        Ok(match page {
            Ok(page) => Outcome::Begun { view, page, end },
            Err(error) if error.kind() == ErrorKind::Retriable => return Err(error),
            Err(error) => {
                self.session = connect(self.server).await?;
                Outcome::Part { definition: None, page: Err(error), end }
            }
        })
    }

    /// Runs a query for its metadata lock, which lasts as long as the view.
    async fn discard(&mut self, sql: &str) -> Result<Page> {
        self.session.start_query(sql).await.during(READING)?;
        while self.session.next_row().await.during(READING)?.is_some() {}
        Ok(Page::default())
    }

    async fn select(&mut self, sql: &str, max_bytes: usize) -> Result<Page> {
        self.session.start_query(sql).await.during(READING)?;
        self.fetch(max_bytes).await
    }

    /// The view ends with the last row.
    async fn fetch(&mut self, max_bytes: usize) -> Result<Page> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while bytes < max_bytes {
            let Some(row) = self.session.next_row().await.during(READING)? else {
                // The rows are complete even if the server has ended the session since it sent them.
                if self.session.execute(END).await.is_err() {
                    self.session = connect(self.server).await?;
                }
                return Ok(Page { rows, is_last: true });
            };
            bytes += row.packet().len() + size_of::<Row>();
            rows.push(row);
        }
        Ok(Page { rows, is_last: false })
    }

    async fn begin(&mut self) -> Result<Bounds> {
        self.begin_before(Vec::new()).await
    }

    /// Begins a view, and pipelines the statements that come `next`.
    async fn begin_before(&mut self, next: Vec<String>) -> Result<Bounds> {
        let (status, session) = (status_query(&self.session), &mut self.session);
        if self.server.flavor == Flavor::MariaDb {
            let log = begin_on_mariadb(session, self.streamed.clone(), COMMIT_WAIT).await?;
            session.pipeline(next).await.during(OPENING)?;
            return Ok(Bounds { from: log.clone(), until: log });
        }
        session.pipeline([status, OWNED_GTIDS, ANONYMOUS_COMMITS].map(str::to_owned).into()).await.during(OPENING)?;
        let from = log_end(session).await?;
        await_commits(session, &from, COMMIT_WAIT).await?;
        session.pipeline([vec![BEGIN.to_owned(), status.to_owned()], next].concat()).await.during(OPENING)?;
        session.execute(BEGIN).await.during(OPENING)?;
        Ok(Bounds { from, until: log_end(session).await? })
    }

    /// Tries to begin a view while `table` does not change: under a lock of that table, or else in a pause of its writes.
    async fn begin_exactly(&mut self, table: &TableName) -> Result<Bounds> {
        match self.begin().await {
            Ok(view) if view.from == view.until => return Ok(view),
            Ok(_) | Err(Error::Busy(_)) => {}
            Err(error) => return Err(error),
        }
        match self.begin_locked(table).await {
            Ok(Some(view)) => return Ok(view),
            Err(error) if !error.is_busy() => return Err(error),
            _ => {}
        }
        let deadline = Instant::now() + PAUSE_SEARCH;
        loop {
            let view = self.begin().await?;
            if Instant::now() > deadline
                || is_unchanged(&mut self.session, slice::from_ref(table), &view.from, &view.until).await?
            {
                return Ok(view);
            }
            sleep(COMMIT_POLL).await;
        }
    }

    async fn begin_locked(&mut self, table: &TableName) -> Result<Option<Bounds>> {
        let Some(policy) = self.locks else { return Ok(None) };
        let Some(lock) = policy.acquire(self.server, slice::from_ref(table)).await? else { return Ok(None) };
        self.session.execute(BEGIN).await.during(OPENING)?;
        let log = log_end(&mut self.session).await?;
        lock.release().await?;
        Ok(Some(Bounds { from: log.clone(), until: log }))
    }
}
