//! The sink task: it writes one batch at a time on one connection, and retries after transient errors.

use super::{
    Dialect,
    batch::Writer,
    database::{Database, DriverResult, RetryEvent, SinkError},
    ledger::Ledger,
    mirror::{Mirroring, Stops, TableError, Tables},
    retry::{Action, ErrorClass, Retries},
    typing::Typings,
};
use crate::{jdbc::runtime::runtime, problems::Problems};
use levada_connector_api::{
    Committed, Config, ConnectorError, Diagnostic, ErrorKind, Projection, Result, SinkRecord, SinkTask,
    SinkTaskContext, TopicPartition,
};
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{runtime::Runtime, time::sleep};

/// The time that running work gets to finish once the task must stop.
const GRACE: Duration = Duration::from_secs(10);
/// The interval at which the task polls for a request to stop.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The interval at which an idle task checks whether a stopped table is due for another attempt.
const RESUME_INTERVAL: Duration = Duration::from_secs(1);

/// Creates a started task.
pub(super) fn start<D: Mirroring>(
    dialect: Dialect,
    config: &Config,
    context: Arc<dyn SinkTaskContext>,
) -> Result<Box<dyn SinkTask>> {
    let convert = |error: D::Error| error.into_connector_error(dialect.key_names());
    let database = D::new(dialect, config).map_err(convert)?;
    let reporter = Arc::clone(&context);
    let problems = Arc::new(Problems::new(move |all| reporter.set_diagnostics(all)));
    Ok(Box::new(Task {
        connection: None,
        has_connected: false,
        dialer: database.dialer(Arc::clone(&problems)).map_err(convert)?,
        runtime: runtime()?,
        writer: Writer::new(database.settings(), Arc::clone(&context))?,
        typings: Typings::new(&database.settings().typing)?,
        retries: Retries::default(),
        tables: database
            .settings()
            .mirror
            .map(|_| Tables::new(database.settings(), Arc::clone(&context)))
            .transpose()?,
        stops: Stops::default(),
        database,
        context,
        problems,
    }))
}

struct Task<D: Mirroring> {
    connection: Option<D::Connection>,
    /// Whether the last attempt had a connection. If not, no table has caused its error.
    has_connected: bool,
    dialer: D::Dialer,
    runtime: Runtime,
    database: D,
    writer: Writer<D>,
    typings: Option<Typings>,
    retries: Retries,
    /// Set under `preset=mirror`.
    tables: Option<Tables>,
    stops: Stops,
    context: Arc<dyn SinkTaskContext>,
    problems: Arc<Problems>,
}

#[derive(Clone, Copy)]
enum Work<'a> {
    /// Writes records. The map says, by index, why some could not be given a schema.
    Put(&'a [SinkRecord], &'a HashMap<usize, String>),
    /// Claims new partitions, and stores consumed offsets.
    Store(&'a [(TopicPartition, i64)]),
    /// Claims new partitions, and reads what is stored about mirrored tables.
    Open,
    /// Writes the records of one mirrored table.
    Table(&'a [SinkRecord]),
}

impl<D: Mirroring> SinkTask for Task<D> {
    /// The task is created in the started state.
    fn start(&mut self, _context: Arc<dyn SinkTaskContext>, _config: Config) -> Result<()> {
        Ok(())
    }

    fn open(&mut self, added: &[Committed], owned: &[TopicPartition]) -> Result<()> {
        self.stops.owned = owned.iter().cloned().collect();
        // A partition stays paused through a rebalance, but `close` has forgotten why its table stopped.
        if self.tables.is_some() {
            self.context.resume(&added.iter().map(|added| added.partition.clone()).collect::<Vec<_>>())?;
        }
        match &mut self.writer.ledger {
            Some(ledger) => ledger.claims.opened(added),
            None if self.tables.is_none() => return Ok(()),
            None => {}
        }
        // Claimed now, so that reading begins at the stored offsets. The runtime does not retry this call.
        loop {
            match self.run(Work::Open) {
                Err(error) if error.kind == ErrorKind::Retriable => D::log_retry(RetryEvent::Claim, &error),
                result => return result.map(|_| self.report_tables()),
            }
            self.runtime.block_on(async {
                tokio::select! {
                    () = sleep(self.database.settings().retry_backoff) => Ok(()),
                    () = cancelled(&*self.context) => Err(ConnectorError::cancelled()),
                }
            })?;
        }
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        if self.tables.is_some() {
            return self.put_tables(records);
        }
        if records.is_empty() {
            return Ok(());
        }
        let Some(typings) = &mut self.typings else { return self.run(Work::Put(records, &HashMap::new())).map(drop) };
        typings.rule.check_applies(records)?;
        let (typed, untyped) = typings.apply(records);
        self.run(Work::Put(&typed, &untyped)).map(drop)
    }

    /// Everything that `put` has accepted is already committed.
    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        let consumed: Vec<_> =
            consumed.iter().filter(|(partition, _)| !self.stops.contains(partition)).cloned().collect();
        let metadata = self.writer.ledger.as_ref().map(Ledger::commit_metadata);
        // A mirroring task is also called while it is idle, and then needs no connection.
        let is_idle = self.tables.is_some()
            && self.writer.ledger.as_ref().is_some_and(|ledger| ledger.claims.behind(&consumed).is_empty());
        if metadata.is_some() && !is_idle {
            self.run(Work::Store(&consumed))?;
        }
        let metadata = metadata.unwrap_or_default();
        Ok(consumed.iter().map(|(partition, offset)| (partition.clone(), *offset, metadata.clone())).collect())
    }

    fn close(&mut self, partitions: &[TopicPartition], _lost: bool) -> Result<()> {
        if let Some(ledger) = &mut self.writer.ledger {
            ledger.claims.closed(partitions);
        }
        if let Some(tables) = &mut self.tables {
            tables.end_batch();
            for partition in partitions {
                tables.forget(&partition.topic);
                self.stops.clear(partition);
                self.stops.owned.remove(partition);
            }
            self.report_tables();
        }
        Ok(())
    }

    fn projection(&self) -> Projection {
        let source = self.database.settings().naming.by_record().then_some("source");
        Projection::ALL.with_event_fields(["before", "after", "op"].into_iter().chain(source))
    }

    fn idle_put_interval(&self) -> Option<Duration> {
        self.tables.as_ref().map(|_| RESUME_INTERVAL)
    }

    fn stop(&mut self) {
        if let Some(connection) = self.connection.take() {
            self.runtime.block_on(D::close(connection));
        }
    }
}

impl<D: Mirroring> Task<D> {
    /// Writes each table on its own. One that fails is tried again after a back-off, and until then is paused or only searched.
    fn put_tables(&mut self, records: &[SinkRecord]) -> Result<()> {
        let is_same =
            |a: &SinkRecord, b: &SinkRecord| (a.original_topic(), a.partition) == (b.original_topic(), b.partition);
        for records in records.chunk_by(is_same) {
            let Some(first) = self.remaining(records).first() else { continue };
            let partition = TopicPartition { topic: Arc::clone(first.original_topic()), partition: first.partition };
            if self.stops.waiting(&partition).is_none() {
                match self.run(Work::Table(records))? {
                    None => self.stops.clear(&partition),
                    Some(error) => self.stop_table(&partition, first, records, error)?,
                }
            }
            if let Some(stop) = self.stops.waiting(&partition) {
                for record in records {
                    stop.search(record);
                }
            }
        }
        self.tables.iter_mut().for_each(Tables::end_batch);
        self.report_tables();
        if let Some(text) = self.stops.failure() {
            return Err(ConnectorError::fatal(text));
        }
        for (partition, offset) in self.stops.take_due(Instant::now()) {
            self.context.seek(&partition, offset)?;
            self.context.resume(&[partition])?;
        }
        Ok(())
    }

    fn remaining<'r>(&self, records: &'r [SinkRecord]) -> &'r [SinkRecord] {
        self.tables.as_ref().map_or(records, |tables| tables.remaining(records))
    }

    /// Stops a table at its first unwritten record. The failed attempt at `records` began with `first`.
    fn stop_table(
        &mut self,
        partition: &TopicPartition,
        first: &SinkRecord,
        records: &[SinkRecord],
        error: TableError,
    ) -> Result<()> {
        let offset = self.writer.abandon(first);
        let unwritten = self.remaining(records).iter().find(|record| Some(record.offset) >= offset).unwrap_or(first);
        if !self.stops.contains(partition) {
            self.context.warn(&format!("the table of topic {} has stopped: {error}", partition.topic));
        }
        self.tables.iter_mut().for_each(|tables| tables.forget(&partition.topic));
        let search_offset = self.stops.failed(partition.clone(), unwritten, error, Instant::now()).search_offset();
        if search_offset.is_none() {
            self.context.pause(std::slice::from_ref(partition))?;
        }
        self.context.seek(partition, search_offset.unwrap_or(unwritten.offset))
    }

    fn report_tables(&self) {
        let warnings = self.tables.iter().flat_map(Tables::warnings);
        let owned = warnings.filter(|(topic, _)| self.stops.owned.iter().any(|owned| *owned.topic == ***topic));
        let notes = self.tables.iter().flat_map(|tables| tables.notices.values()).cloned();
        let degraded = owned.map(|(_, warning)| warning.clone());
        self.problems.set("tables", self.stops.problems().chain(degraded).chain(notes).collect());
    }

    /// Does the work, with immediate retries where they can help. After a retriable error the runtime calls again.
    /// Returns the cause if an error stops only the table of a [`Work::Table`].
    fn run(&mut self, work: Work<'_>) -> Result<Option<TableError>> {
        self.retries.start_call();
        loop {
            let was_connected = self.connection.is_some();
            let Err(error) = self.attempt(work) else {
                self.retries = Retries::default();
                self.problems.set("batch", Vec::new());
                self.problems.set("srid", self.writer.lost_srids.problems());
                return Ok(None);
            };
            let (class, settings) = (error.classify(), self.database.settings());
            let (max, key) = (settings.max_retries, settings.keys.max_retries);
            if class == ErrorClass::Altered {
                D::log_retry(RetryEvent::Replan, &error);
                self.writer.plans.clear();
            }
            let action = self.retries.failed(class, was_connected, max);
            let is_own = self.has_connected && matches!(work, Work::Table(_));
            if let Some(kind) = D::table_error_kind(&error).filter(|_| is_own)
                && !matches!(action, Action::Retry | Action::Reload)
            {
                self.retries = Retries::default();
                let error = error.into_connector_error(settings.keys);
                return Ok(Some(
                    TableError::within(&error).cloned().unwrap_or_else(|| TableError::new(kind, error.message)),
                ));
            }
            match action {
                Action::Retry if class == ErrorClass::Altered => {}
                Action::Retry => D::log_retry(RetryEvent::Immediate, &error),
                Action::Reload => {
                    self.writer.plans.clear();
                    if let Some(connection) = &mut self.connection {
                        D::reset(connection);
                    }
                }
                Action::BackOff => {
                    let (error, unit) = (error.into_connector_error(settings.keys), D::RETRY_UNIT);
                    let text = format!("{}. The batch is retried up to {max} {unit} ({key})", error.message);
                    self.problems.set("batch", vec![Diagnostic::stalled(text)]);
                    self.context.set_retry_backoff(settings.retry_backoff);
                    return Err(error);
                }
                Action::GiveUp(failures) => {
                    let text = format!("a batch failed {failures} times in a row ({key}={max}): {error}");
                    return Err(ConnectorError::retries_used_up(text, ConnectorError::retriable(error.to_string())));
                }
                // The credentials may have been rotated, and only a new task gets them from their config provider.
                Action::Fail if self.tables.is_some() && !self.has_connected && !self.context.cancelled() => {
                    let restart = ConnectorError::retriable("a restart of the task reads its credentials again");
                    return Err(ConnectorError::retries_used_up(
                        error.into_connector_error(settings.keys).message,
                        restart,
                    ));
                }
                Action::Fail => return Err(error.into_connector_error(settings.keys)),
            }
        }
    }

    /// Makes one attempt. An interrupted attempt drops its connection, which rolls back the open transaction.
    fn attempt(&mut self, work: Work<'_>) -> DriverResult<(), D> {
        let Self { connection: kept, has_connected, dialer, runtime, database, writer, tables, context, .. } = self;
        let (database, dialer, context) = (&*database, &*dialer, &**context);
        *has_connected = false;
        let body = Box::pin(async {
            let mut connection = if let Some(open) = kept.take().filter(|connection| !D::is_closed(connection)) {
                open
            } else {
                writer.connection_lost();
                connect(database, dialer, context).await?
            };
            *has_connected = true;
            let result = match (work, tables) {
                (Work::Table(records), Some(tables)) => tables.write(database, &mut connection, writer, records).await,
                (Work::Table(records), None) => writer.write(database, &mut connection, records, &HashMap::new()).await,
                (Work::Open, tables) => match (writer.store(&mut connection, &[]).await, tables) {
                    (Ok(()), Some(tables)) => tables.open(database, &mut connection).await,
                    (claimed, _) => claimed,
                },
                (Work::Put(records, untyped), _) => writer.write(database, &mut connection, records, untyped).await,
                (Work::Store(consumed), _) => writer.store(&mut connection, consumed).await,
            };
            if result.as_ref().err().is_none_or(SinkError::keeps_connection) {
                *kept = Some(connection);
            }
            result
        });
        let interruptible = async {
            tokio::select! {
                result = body => Some(result),
                () = async { cancelled(context).await; sleep(GRACE).await } => None,
            }
        };
        let result = runtime.block_on(database.supervise(dialer, interruptible));
        result.unwrap_or_else(|| Err(ConnectorError::cancelled().into()))
    }
}

async fn cancelled(context: &dyn SinkTaskContext) {
    while !context.cancelled() {
        sleep(POLL_INTERVAL).await;
    }
}

async fn connect<D: Database>(
    database: &D,
    dialer: &D::Dialer,
    context: &dyn SinkTaskContext,
) -> DriverResult<D::Connection, D> {
    let (attempts, backoff) = database.settings().attempts;
    for _ in 1..attempts {
        match database.connect(dialer).await {
            Err(error) if error.classify().is_transient() && D::retries_connect(dialer, &error, context) => {
                sleep(backoff).await;
            }
            result => return result,
        }
    }
    database.connect(dialer).await
}
