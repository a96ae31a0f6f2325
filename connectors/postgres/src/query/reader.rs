//! Reads the targets of a task in turn, each as often as the configuration says, in one session.

use super::{
    blocking::USER_KEY,
    columns::{self, Column},
    config::{Mode, Settings},
    fence::{self, Fence},
    obstacle::Obstacles,
    rows::Plan,
    statement::{self, Keys, Time, Upper},
    tables::{self, Target},
};
use crate::{
    error::{Error, Result},
    jdbc::messages,
    net::{Dialer, Sql},
    problems::Problems,
    stall_probe::{self, Asked},
};
use levada_connector_api::{ErrorKind, Problem, SourceTaskContext};
use levada_connector_kit::jdbc::query::{Batch, Gathering, Job};
use std::sync::{Arc, atomic::Ordering, mpsc::SyncSender};
use tokio::time::Instant;

/// Troubles of tables that the connector's health names.
const MOST_PROBLEMS: usize = 20;

/// The same with what a run knows of it.
struct Running {
    job: Job,
    due: Instant,
    fence: Fence,
    /// Columns that were told to be left out.
    told: Vec<String>,
    /// What keeps its rows from being read.
    trouble: Obstacles,
}

/// The reader.
pub(super) struct Reader {
    settings: Arc<Settings>,
    context: Arc<dyn SourceTaskContext>,
    out: SyncSender<Batch>,
    sql: Option<Sql>,
    problems: Arc<Problems>,
    /// What a wait for the server is looked into by.
    asked: Asked,
}

impl Reader {
    /// Sends what it reads to `out`, which holds few batches and so holds it back.
    pub(super) fn new(
        settings: Arc<Settings>,
        context: Arc<dyn SourceTaskContext>,
        problems: Arc<Problems>,
        out: SyncSender<Batch>,
    ) -> Result<Self> {
        let asked = Asked {
            dialer: Dialer::new(&settings.connection)?,
            login: settings.login.clone(),
            server: settings.connection.hostname.clone(),
            pid: Arc::default(),
        };
        Ok(Self { settings, context, out, sql: None, problems, asked })
    }

    /// Reads until something fails.
    pub(super) async fn run(mut self, jobs: Vec<Job>) -> Result<()> {
        let now = Instant::now();
        let running =
            |job| Running { job, due: now, fence: Fence::default(), told: Vec::new(), trouble: Obstacles::default() };
        let mut jobs: Vec<_> = jobs.into_iter().map(running).collect();
        loop {
            let next = jobs.iter().enumerate().min_by_key(|(_, job)| job.due).map(|(index, job)| (index, job.due));
            let Some((index, due)) = next else { return std::future::pending().await };
            tokio::time::sleep_until(due).await;
            let Some(job) = jobs.get_mut(index) else { continue };
            let (asked, problems) = (self.asked.clone(), Arc::clone(&self.problems));
            let read = stall_probe::watched(&asked, &problems, self.read(index, job)).await;
            match read {
                Ok(()) => drop(job.trouble.set_gone(None)),
                Err(error) => {
                    // Whatever the session was in the middle of.
                    self.sql = None;
                    let gone = matches!(error.code(), Some("42P01" | "3F000"));
                    if !gone || job.job.target.table.is_none() {
                        self.fails(&error);
                        return Err(error);
                    }
                    // A dropped table ends with the next division of the work; the others go on.
                    let text = format!("{} is skipped: {error}", job.job.target);
                    if job.trouble.set_gone(Some(text.clone())) {
                        self.context.warn(&text);
                    }
                }
            }
            job.due = Instant::now() + self.settings.poll_interval;
            let problems = jobs.iter().flat_map(|job| job.trouble.texts()).take(MOST_PROBLEMS).map(Problem::degraded);
            self.problems.set("tables", problems.collect());
        }
    }

    /// Reports a failure that the next try may mend.
    fn fails(&self, error: &Error) {
        if error.kind() == ErrorKind::Retriable {
            let text = format!("{}. The task retries", messages::text(error, USER_KEY));
            self.problems.set("connection", vec![Problem::stalled(text)]);
        }
    }

    /// A session that works, tried as often as the configuration says.
    async fn session(&mut self) -> Result<Sql> {
        if let Some(sql) = self.sql.take().filter(|sql| !sql.is_closed()) {
            return Ok(sql);
        }
        self.asked.pid.store(0, Ordering::Relaxed);
        let sql = self.connect().await?;
        let row = sql.row("the session's process can't be read", "SELECT pg_backend_pid()").await?;
        let pid = row.as_ref().and_then(|row| row.get(0)).and_then(|pid| pid.parse().ok());
        self.asked.pid.store(pid.unwrap_or(0), Ordering::Relaxed);
        self.problems.set("connection", Vec::new());
        Ok(sql)
    }

    async fn connect(&self) -> Result<Sql> {
        let (attempts, backoff) = self.settings.attempts;
        for _ in 1..attempts {
            match tables::connect(&self.settings).await {
                Err(error) if error.kind() == ErrorKind::Retriable => {
                    tracing::warn!(connector = self.context.connector(), %error, "will be retried");
                    self.fails(&error);
                    tokio::time::sleep(backoff).await;
                }
                done => return done,
            }
        }
        tables::connect(&self.settings).await
    }

    async fn read(&mut self, index: usize, running: &mut Running) -> Result<()> {
        let sql = self.session().await?;
        self.begin(&sql, index, running).await?;
        let mut known = None;
        if self.settings.mode != Mode::Bulk {
            known = Some(self.look(&sql, &running.job.target).await?.1);
        }
        let keys = known.unwrap_or_default();
        let upper = running.fence.upper(&sql, &self.settings, &keys, &running.job.target).await?;
        if let Some(since) = running.fence.held_back() {
            self.context.warn(&format!(
                "{} waits for a transaction that has been open for {} seconds; end it, or set wait.for.transactions=false \
                 and miss rows that it may still commit",
                running.job.target,
                since.as_secs()
            ));
        }
        if let Some(upper) = upper.filter(|upper| *upper != Upper::Nothing) {
            self.copy(&sql, index, running, upper).await?;
        }
        let held = running.fence.pending();
        if let Err(error) = running.trouble.look(&sql, &self.settings, (&running.job, &keys), held).await {
            // Rows were read all the same: a server that is only like PostgreSQL may not know these questions.
            tracing::debug!(%error, "the transactions that delay rows can't be inspected");
        }
        self.sql = Some(sql);
        Ok(())
    }

    /// Where to begin without an offset.
    async fn begin(&self, sql: &Sql, index: usize, running: &mut Running) -> Result<()> {
        if !running.job.begin(&self.settings) {
            return Ok(());
        }
        running.job.position.timestamp = Some(fence::clock(sql).await?);
        // Stored at once: a restart before the first row must not begin at another time.
        let checkpoint = Some((0, running.job.position));
        self.send(Batch { target: index, records: Vec::new(), checkpoint })
    }

    async fn look(&self, sql: &Sql, target: &Target) -> Result<(Vec<Column>, Keys)> {
        let mut columns = columns::columns(sql, target).await?;
        if columns::keys(&self.settings, target, &columns).is_err() {
            // A table that is dropped during the look seems to have no keys. The second look reports that it is gone.
            columns = columns::columns(sql, target).await?;
        }
        let keys = columns::keys(&self.settings, target, &columns).map_err(|findings| columns::failure(&findings))?;
        Ok((columns, keys))
    }

    /// Reads in one transaction what is behind the position.
    async fn copy(&self, sql: &Sql, index: usize, running: &mut Running, upper: Upper) -> Result<()> {
        let Running { job: Job { target, position, .. }, told, .. } = running;
        let settings = &self.settings;
        sql.execute("a transaction can't be begun", &format!("BEGIN{}", settings.isolation.sql())).await?;
        // Again, now that the table can't change until it is read.
        let (columns, keys) = self.look(sql, target).await?;
        let plan = Plan::new(settings, target, &columns, &keys);
        if plan.left_out != *told {
            told.clone_from(&plan.left_out);
            if !told.is_empty() {
                self.context.warn(&format!(
                    "{target}: columns without a form in this connector are left out: {}; other.types.mapping=string gives \
                     their text",
                    told.join(", ")
                ));
            }
        }
        let time = Time::new(&keys, &settings.zone, settings.utc);
        let conditions = statement::conditions(settings.mode, &time, *position, upper);
        let list = plan.list();
        let query =
            format!("COPY (SELECT {list} FROM {} AS _q{conditions} {}) TO STDOUT", target.from, settings.suffix);
        let mut gathering = Gathering::new(target, settings, index);
        sql.copy_out(&target.action(), &query, async |line| {
            let (value, reached) = plan.decode(target, &line)?;
            if let Some(batch) = gathering.push(value, reached, line.len()) {
                if let Some((_, reached)) = batch.checkpoint {
                    *position = reached;
                }
                self.send(batch)?;
            }
            Ok(())
        })
        .await?;
        if let Some(batch) = gathering.end() {
            if let Some((_, reached)) = batch.checkpoint {
                *position = reached;
            }
            self.send(batch)?;
        }
        sql.execute("a transaction can't be ended", "COMMIT").await
    }

    /// Waits for room. The thread has nothing else to do meanwhile; when the task ends, so does the wait.
    fn send(&self, batch: Batch) -> Result<()> {
        self.out.send(batch).map_err(|_| Error::Stopped)
    }
}
