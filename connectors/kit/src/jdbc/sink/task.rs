//! The sink task: it writes one batch at a time on one connection, and retries after transient errors.

use super::{
    Dialect,
    batch::{WritePath, Writer},
    database::{Database, DriverResult, RetryEvent, SinkError},
    ledger::Ledger,
    retry::{Action, ErrorClass, Retries},
    typing::Typings,
};
use crate::{jdbc::runtime::runtime, problems::Problems};
use levada_connector_api::{
    Committed, Config, ConnectorError, ErrorKind, Problem, Result, SinkRecord, SinkTask, SinkTaskContext,
    TopicPartition,
};
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::{runtime::Runtime, time::sleep};

/// The time that running work gets to finish once the task must stop.
const GRACE: Duration = Duration::from_secs(10);
/// The interval at which the task polls for a request to stop.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Creates a started task.
pub(super) fn start<D: WritePath>(
    dialect: Dialect,
    config: &Config,
    context: Arc<dyn SinkTaskContext>,
) -> Result<Box<dyn SinkTask>> {
    let convert = |error: D::Error| error.into_connector_error(dialect.key_names());
    let database = D::new(dialect, config).map_err(convert)?;
    let reporter = Arc::clone(&context);
    let problems = Arc::new(Problems::new(move |all| reporter.set_problems(all)));
    Ok(Box::new(Task {
        connection: None,
        dialer: database.dialer(Arc::clone(&problems)).map_err(convert)?,
        runtime: runtime()?,
        writer: Writer::new(database.settings(), Arc::clone(&context))?,
        typings: Typings::new(&database.settings().typing)?,
        retries: Retries::default(),
        database,
        context,
        problems,
    }))
}

struct Task<D: WritePath> {
    connection: Option<D::Connection>,
    dialer: D::Dialer,
    runtime: Runtime,
    database: D,
    writer: Writer<D>,
    typings: Option<Typings>,
    retries: Retries,
    context: Arc<dyn SinkTaskContext>,
    problems: Arc<Problems>,
}

#[derive(Clone, Copy)]
enum Work<'a> {
    /// Writes records. The map says, by index, why some could not be given a schema.
    Put(&'a [SinkRecord], &'a HashMap<usize, String>),
    /// Claims new partitions, and stores consumed offsets.
    Store(&'a [(TopicPartition, i64)]),
}

impl<D: WritePath> SinkTask for Task<D> {
    /// The task is created in the started state.
    fn start(&mut self, _context: Arc<dyn SinkTaskContext>, _config: Config) -> Result<()> {
        Ok(())
    }

    fn open(&mut self, added: &[Committed], _owned: &[TopicPartition]) -> Result<()> {
        let Some(ledger) = &mut self.writer.ledger else { return Ok(()) };
        ledger.claims.opened(added);
        // Claimed now, so that reading begins at the stored offsets. The runtime does not retry this call.
        loop {
            match self.run(Work::Store(&[])) {
                Err(error) if error.kind == ErrorKind::Retriable => D::log_retry(RetryEvent::Claim, &error),
                result => return result,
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
        if records.is_empty() {
            return Ok(());
        }
        let Some(typings) = &mut self.typings else { return self.run(Work::Put(records, &HashMap::new())) };
        typings.rule.check_applies(records)?;
        let (typed, untyped) = typings.apply(records);
        self.run(Work::Put(&typed, &untyped))
    }

    /// Everything that `put` has accepted is already committed.
    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        let metadata = self.writer.ledger.as_ref().map(Ledger::commit_metadata);
        if metadata.is_some() {
            self.run(Work::Store(consumed))?;
        }
        let metadata = metadata.unwrap_or_default();
        Ok(consumed.iter().map(|(partition, offset)| (partition.clone(), *offset, metadata.clone())).collect())
    }

    fn close(&mut self, partitions: &[TopicPartition], _lost: bool) -> Result<()> {
        if let Some(ledger) = &mut self.writer.ledger {
            ledger.claims.closed(partitions);
        }
        Ok(())
    }

    fn stop(&mut self) {
        if let Some(connection) = self.connection.take() {
            self.runtime.block_on(D::close(connection));
        }
    }
}

impl<D: WritePath> Task<D> {
    /// Does the work, with immediate retries where they can help. After a retriable error the runtime calls again.
    fn run(&mut self, work: Work<'_>) -> Result<()> {
        self.retries.start_call();
        loop {
            let was_connected = self.connection.is_some();
            let Err(error) = self.attempt(work) else {
                self.retries = Retries::default();
                self.problems.set("batch", Vec::new());
                return Ok(());
            };
            let (class, settings) = (error.classify(), self.database.settings());
            let (max, key) = (settings.max_retries, settings.keys.max_retries);
            if class == ErrorClass::Altered {
                D::log_retry(RetryEvent::Replan, &error);
                self.writer.plans.clear();
            }
            match self.retries.failed(class, was_connected, max) {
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
                    self.problems.set("batch", vec![Problem::stalled(text)]);
                    self.context.set_retry_backoff(settings.retry_backoff);
                    return Err(error);
                }
                Action::GiveUp(failures) => {
                    let text = format!("a batch failed {failures} times in a row ({key}={max}): {error}");
                    return Err(ConnectorError::retries_used_up(text, ConnectorError::retriable(error.to_string())));
                }
                Action::Fail => return Err(error.into_connector_error(settings.keys)),
            }
        }
    }

    /// Makes one attempt. An interrupted attempt drops its connection, which rolls back the open transaction.
    fn attempt(&mut self, work: Work<'_>) -> DriverResult<(), D> {
        let Self { connection: kept, dialer, runtime, database, writer, context, .. } = self;
        let (database, dialer, context) = (&*database, &*dialer, &**context);
        let body = Box::pin(async {
            let mut connection = if let Some(open) = kept.take().filter(|connection| !D::is_closed(connection)) {
                open
            } else {
                writer.connection_lost();
                connect(database, dialer, context).await?
            };
            let result = match work {
                Work::Put(records, untyped) => writer.write(database, &mut connection, records, untyped).await,
                Work::Store(consumed) => writer.store(&mut connection, consumed).await,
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
