//! Polls the targets of a task in turn, at the configured interval, in one session.

use super::{
    blocking::USER_KEY,
    columns::{self, Column},
    config::{Mode, Settings},
    fence::{self, Fence},
    idle,
    money::{self, Currency},
    obstacle::{self, Obstacles},
    probe::TargetProbe,
    rows::Plan,
    statement::{self, Keys, Time, Upper},
    tables::{self, Target},
    zone,
};
use crate::{
    error::{Error, Result},
    jdbc::messages,
    net::{Dialer, Sql},
    problems::Problems,
    read_access::{self, Denial},
    rewrites,
    stall_probe::{self, ProbeTarget},
};
use levada_connector_api::{Bytes, Diagnostic, ErrorKind, SourceTaskContext};
use levada_connector_jdbc::{
    kinds::UNMAPPED_COLUMNS,
    query::{Batch, Delivery, DeliveryError, IdleCheck, Job, Schedule, bounded_problems},
};
use std::sync::{Arc, atomic::Ordering, mpsc::SyncSender};
use tokio::time::Instant;

/// A job with the reader's state for it.
struct Running {
    job: Job,
    due: Instant,
    fence: Fence,
    idle: IdleCheck,
    /// The signs of the identity that the last survey has read.
    identity_signs: Vec<String>,
    /// Whether the last query ended before its last row.
    has_more: bool,
    /// The columns that its last query has left out.
    left_out: Vec<String>,
    /// A `money` column of its last query.
    money_column: Option<String>,
    obstacles: Obstacles,
}

impl Running {
    fn unmapped_columns(&self) -> Option<Diagnostic> {
        if self.left_out.is_empty() {
            return None;
        }

        let target = &self.job.target;
        let message = format!(
            "other.types.mapping=skip leaves out these columns of {target}: {}; without that key, their text is sent",
            self.left_out.join(", ")
        );
        Some(Diagnostic::note(message).with_kind(UNMAPPED_COLUMNS).with_occurrence(target.to_string()))
    }
}

/// How a poll has ended.
enum Poll {
    /// The target and its problems are unchanged.
    Skipped,
    Full,
}

pub(super) struct Reader {
    settings: Arc<Settings>,
    context: Arc<dyn SourceTaskContext>,
    out: SyncSender<Batch>,
    sql: Option<Sql>,
    problems: Arc<Problems>,
    /// Used to diagnose a long wait for the server.
    probe: ProbeTarget,
    currency: Currency,
}

impl Reader {
    /// The reader sends batches to `out`, whose small capacity applies backpressure.
    pub(super) fn new(
        settings: Arc<Settings>,
        context: Arc<dyn SourceTaskContext>,
        problems: Arc<Problems>,
        out: SyncSender<Batch>,
    ) -> Result<Self> {
        let probe = ProbeTarget {
            dialer: Dialer::new(&settings.connection)?,
            credentials: settings.login.clone(),
            server: settings.connection.hostname.clone(),
            pid: Arc::default(),
        };
        Ok(Self { settings, context, out, sql: None, problems, probe, currency: Currency::default() })
    }

    /// Reads until something fails.
    pub(super) async fn run(mut self, jobs: Vec<Job>) -> Result<()> {
        let now = Instant::now();
        let running = |job| Running {
            job,
            due: now,
            fence: Fence::default(),
            idle: IdleCheck::default(),
            identity_signs: Vec::new(),
            has_more: false,
            left_out: Vec::new(),
            money_column: None,
            obstacles: Obstacles::default(),
        };
        let mut jobs: Vec<_> = jobs.into_iter().map(running).collect();
        let mut schedule = Schedule::default();
        loop {
            let next = jobs.iter().enumerate().min_by_key(|(_, job)| job.due).map(|(index, job)| (index, job.due));
            let Some((index, due)) = next else { return std::future::pending().await };
            tokio::time::sleep_until(due).await;
            let Some(job) = jobs.get_mut(index) else { continue };
            let (probe, problems) = (self.probe.clone(), Arc::clone(&self.problems));
            match stall_probe::watched(&probe, &problems, self.poll(index, job)).await {
                Ok(Poll::Skipped) => {
                    job.due = schedule.next(&job.idle, Instant::now(), self.settings.poll_interval);
                    continue;
                }
                Ok(Poll::Full) => drop(job.obstacles.set_gone(None)),
                Err(Error::Denied(text)) => {
                    if job.obstacles.set_gone(Some(text.clone())) {
                        self.context.warn(&text);
                    }
                }
                Err(error) => {
                    // The session may be in the middle of a statement.
                    self.sql = None;
                    let gone = matches!(error.code(), Some("42P01" | "3F000"));
                    if !gone || job.job.target.table.is_none() {
                        self.fails(&error);
                        return Err(error);
                    }
                    // The next task reconfiguration removes a dropped table. The other tables continue.
                    let text = format!("{} is skipped: {error}", job.job.target);
                    if job.obstacles.set_gone(Some(text.clone())) {
                        self.context.warn(&text);
                    }
                }
            }
            if !std::mem::take(&mut job.has_more) {
                job.due = schedule.next(&job.idle, Instant::now(), self.settings.poll_interval);
            }
            let missed = jobs.iter().flat_map(|job| job.job.problems(&self.settings, self.context.connector()));
            let problems = missed.chain(jobs.iter().flat_map(|job| job.obstacles.diagnostics(&job.job)));
            self.problems.set("tables", bounded_problems(problems));

            self.problems.set("columns", bounded_problems(jobs.iter().filter_map(Running::unmapped_columns)));

            let misread = jobs.iter().find_map(|job| self.currency.diagnostic(job.money_column.as_ref()?));
            self.problems.set("money", Vec::from_iter(misread));
        }
    }

    /// Reports a transient error.
    fn fails(&self, error: &Error) {
        if error.kind() == ErrorKind::Retriable {
            let text = format!("{}. The task retries", messages::text(error, USER_KEY));
            self.problems.set("connection", vec![Diagnostic::stalled(text)]);
        }
    }

    /// Returns a working session, after up to the configured number of connection attempts.
    async fn session(&mut self) -> Result<Sql> {
        if let Some(sql) = self.sql.take().filter(|sql| !sql.is_closed()) {
            return Ok(sql);
        }
        self.probe.pid.store(0, Ordering::Relaxed);
        let sql = self.connect().await?;
        let row = sql.row("the session's process can't be read", "SELECT pg_backend_pid()").await?;
        let pid = row.as_ref().and_then(|row| row.get(0)).and_then(|pid| pid.parse().ok());
        self.probe.pid.store(pid.unwrap_or(0), Ordering::Relaxed);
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

    async fn poll(&mut self, index: usize, running: &mut Running) -> Result<Poll> {
        let sql = self.session().await?;
        if idle::is_idle(&sql, &running.job, &mut running.idle).await? {
            // No row waits for an earlier bound, which would only delay the next rows.
            running.fence = Fence::default();
            self.sql = Some(sql);
            return Ok(Poll::Skipped);
        }

        // What this poll reports may stay for long.
        if running.idle.is_quiet() {
            running.obstacles.expire();
        }
        Box::pin(self.read(sql, index, running)).await?;
        Ok(Poll::Full)
    }

    async fn read(&mut self, mut sql: Sql, index: usize, running: &mut Running) -> Result<()> {
        // This precedes all queries of the table, because hidden rows would also make it look recreated.
        let is_checked = match check_policies(&sql, &running.job.target).await {
            Ok(is_checked) => is_checked,
            Err(error) => {
                self.sql = Some(sql);
                return Err(error);
            }
        };

        let mut known = None;
        if self.settings.mode != Mode::Bulk {
            known = Some(self.describe(&sql, &running.job.target).await?);
        }
        let (columns, keys) = known.unwrap_or_default();
        self.begin(&sql, index, running, &keys).await?;
        if !zone::upgrade(&sql, &self.settings, (&running.job.target, &keys), &mut running.job.position).await? {
            self.sql = Some(sql);
            return Ok(());
        }
        let upper = running.fence.upper(&sql, &self.settings, &keys, &running.job.target).await?;
        // After the fence, so that the fingerprint covers every row that this poll reads.
        let is_readable = self.check_numbering(&sql, index, running, (&columns, &keys)).await?;
        if let Some(since) = running.fence.held_back() {
            self.context.warn(&format!(
                "{} waits for a transaction that has been open for {} seconds; end it, or set wait.for.transactions=false \
                 and miss rows that it may still commit",
                running.job.target,
                since.as_secs()
            ));
        }
        if let Some(upper) = upper.filter(|upper| is_readable && *upper != Upper::Nothing) {
            sql = match self.copy(sql, index, running, upper, is_checked).await? {
                Some(sql) => sql,
                None => return Ok(()),
            };
        }
        if running.money_column.is_some()
            && let Err(error) = self.currency.check(&sql, &self.settings).await
        {
            // The role may be limited to one session.
            tracing::debug!(%error, "the currency of money columns can't be checked");
        }
        let held = running.fence.pending();
        if let Err(error) = running.obstacles.check(&sql, &self.settings, (&running.job, &keys), held).await {
            // The rows were still read. A PostgreSQL-compatible server may not support these queries.
            tracing::debug!(%error, "the transactions that delay rows can't be inspected");
        }

        let identity = std::mem::take(&mut running.identity_signs);
        running.idle.polled(idle::statement(&self.settings, &running.job, &keys, identity));
        self.sql = Some(sql);
        Ok(())
    }

    /// Follows or reports a recreated table. Returns whether the table may be read in this poll.
    async fn check_numbering(
        &self,
        sql: &Sql,
        index: usize,
        running: &mut Running,
        (columns, keys): (&[Column], &Keys),
    ) -> Result<bool> {
        let (settings, Running { job, fence, identity_signs, .. }) = (&*self.settings, running);
        let target = &job.target;
        let mut probe =
            TargetProbe { sql, settings, target, columns, keys, identity_gap: None, identity_signs: Vec::new() };
        let survey = job.survey(settings, &mut probe).await?;
        *identity_signs = probe.identity_signs;

        let counter = obstacle::restarted(sql, settings, job, keys).await.unwrap_or_else(|error| {
            // The role may lack the permission for the sequence.
            tracing::debug!(%error, "the table's sequence can't be inspected");
            None
        });
        let (is_readable, known) = (counter.is_none() && !survey.is_empty(), job.numbering.clone());
        if let Some(counter) = counter {
            job.follow_counter(counter);
            *fence = Fence::default();
        }
        job.apply(settings, survey);
        if counter.is_some() || job.numbering != known {
            self.send(job.state_batch(settings, index, counter.is_some()))?;
        }
        Ok(is_readable)
    }

    /// Sets the start position of a job that has no offset.
    async fn begin(&self, sql: &Sql, index: usize, running: &mut Running, keys: &Keys) -> Result<()> {
        let (settings, job) = (&*self.settings, &mut running.job);
        if job.begun {
            return Ok(());
        }
        job.position.in_server_zone = settings.may_compute_times() && keys.has_local_time();
        if !job.begin(settings) {
            return Ok(());
        }
        job.position.timestamp = Some(zone::position_at(sql, settings, keys, fence::clock(sql).await?).await?);
        // Stored immediately, so that a restart before the first row does not start at a later time.
        self.send(job.state_batch(settings, index, true))
    }

    async fn describe(&self, sql: &Sql, target: &Target) -> Result<(Vec<Column>, Keys)> {
        let mut columns = columns::columns(sql, target).await?;
        if columns::keys(&self.settings, target, &columns).is_err() {
            // A table that is dropped while it is described seems to have no keys. The second attempt reports that it
            // is missing.
            columns = columns::columns(sql, target).await?;
        }
        let keys = columns::keys(&self.settings, target, &columns).map_err(|findings| columns::failure(&findings))?;
        Ok((columns, keys))
    }

    /// Reads the rows after the position in one transaction. Returns the session, unless it was closed to end the query early.
    /// If the table's policies were checked, they must still hide no row.
    async fn copy(
        &self,
        sql: Sql,
        index: usize,
        running: &mut Running,
        upper: Upper,
        is_checked: bool,
    ) -> Result<Option<Sql>> {
        let Running { job: Job { target, position, .. }, left_out, money_column, has_more, .. } = running;
        let settings = &self.settings;
        sql.execute("a transaction can't be begun", &format!("BEGIN{}", settings.isolation.sql())).await?;
        if is_checked {
            sql.execute(&target.action(), &read_access::require_all_rows(&target.from)).await?;
        }

        // Describe the table again inside the transaction, where it cannot be altered before it is read.
        let (columns, keys) = self.describe(&sql, target).await?;
        let plan = Plan::new(settings, target, &columns, &keys);
        *money_column = money::first_column(settings, &columns).map(|name| format!("{name} of {target}"));
        left_out.clone_from(&plan.left_out);

        let time = Time::new(&keys, &settings.zone, settings.utc);
        let conditions = statement::conditions(settings.mode, &time, *position, upper);
        let list = plan.list();
        let rows = format!("(SELECT {list} FROM {} AS _q{conditions} {})", target.from, settings.suffix);
        if is_outdated(&sql, target, &rows).await? {
            sql.execute("a transaction can't be ended", "ROLLBACK").await?;
            *has_more = true;
            return Ok(Some(sql));
        }

        let query = format!("COPY {rows} TO STDOUT");
        let decode = |line: &Bytes| plan.decode(target, line).map(Some);
        let mut delivery = Delivery::new(settings, (index, target), position, &self.out, decode);
        let action = target.action();
        let copied = sql.copy_out(&action, &query, async |line| {
            *has_more = !delivery.push(&line).map_err(undelivered)?;
            if *has_more { Err(Error::Stopped) } else { Ok(()) }
        });
        let copied = copied.await;
        let sql = if *has_more {
            drop(sql);
            // The runtime closes the socket, which must happen before this thread blocks.
            tokio::task::yield_now().await;
            None
        } else {
            copied?;
            sql.execute("a transaction can't be ended", "COMMIT").await?;
            Some(sql)
        };
        delivery.finish().map_err(undelivered)?;
        Ok(sql)
    }

    /// Blocks until the channel has capacity or the task ends. The thread has no other work.
    fn send(&self, batch: Batch) -> Result<()> {
        self.out.send(batch).map_err(|_| Error::Stopped)
    }
}

/// Locks everything that the subquery `rows` reads, because `COPY` takes its snapshot before it locks any partition. Returns
/// whether the transaction has a snapshot already, which misses the rows of a rewritten table.
async fn is_outdated(sql: &Sql, target: &Target, rows: &str) -> Result<bool> {
    let action = target.action();
    let lock = format!("{}; SHOW transaction_isolation", rewrites::locking(&format!("{rows} AS _l")));
    let isolation = sql.row(&action, &lock).await?;
    if isolation.is_some_and(|row| row.get(0) == Some("read committed")) {
        return Ok(false);
    }

    sql.execute(&action, "SAVEPOINT levada").await?;
    match rewrites::has_locked_outdated(sql, &action).await {
        // A PostgreSQL-compatible server may have no files to compare.
        Err(error @ Error::Server { .. }) if error.kind() != ErrorKind::Retriable => {
            tracing::debug!(%error, "the table's file can't be inspected");
            sql.execute(&action, "ROLLBACK TO levada").await.map(|()| false)
        }
        outdated => outdated,
    }
}

/// Fails with [`Error::Denied`] if a policy may hide rows of a table. Returns false if that cannot be checked.
async fn check_policies(sql: &Sql, target: &Target) -> Result<bool> {
    // A user's query decides itself which rows it means.
    if target.table.is_none() {
        return Ok(false);
    }

    match read_access::denial(sql, &target.from).await {
        Ok(Some(denial @ Denial::HiddenRows)) => Err(Error::Denied(format!(
            "{target} is stopped: {denial}. To read only the visible rows, use the key query"
        ))),
        Ok(_) => Ok(true),
        // A PostgreSQL-compatible server may have no policies, and lack their catalog.
        Err(error @ Error::Server { .. }) if error.kind() != ErrorKind::Retriable => {
            tracing::debug!(%error, "the table's policies can't be inspected");
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

fn undelivered(error: DeliveryError<Error>) -> Error {
    match error {
        DeliveryError::Row(error) => error,
        DeliveryError::Stopped => Error::Stopped,
        DeliveryError::Spool(_) => Error::Setup(error.to_string()),
    }
}
