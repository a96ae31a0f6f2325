//! The sink task: one connection, one batch at a time, retried as its errors allow.

use super::{plan::Plans, target::Target, writer::Writer};
use crate::{
    connection::Connection,
    error::{Class, Error},
};
use levada_connector_api::{
    Committed, Config, ConnectorError, ErrorKind, Problem, Result, SinkRecord, SinkTask, SinkTaskContext,
    TopicPartition,
};
use levada_connector_kit::{
    jdbc::{
        self,
        sink::{Dialect, typing::Typings},
    },
    problems::Problems,
};
use std::{sync::Arc, time::Duration};
use tokio::{runtime::Runtime, time::sleep};

/// The time that running work gets to finish once the task must stop.
const GRACE: Duration = Duration::from_secs(10);
/// How often a batch is planned again at once because its tables were altered.
const MAX_REPLANS: u32 = 20;
/// MySQL's error for the loser of a deadlock.
const DEADLOCK: u32 = 1213;

pub(super) struct SqlSinkTask {
    dialect: Dialect,
    running: Option<Running>,
}

struct Running {
    connection: Option<Connection>,
    runtime: Runtime,
    writer: Writer,
    typings: Option<Typings>,
    problems: Arc<Problems>,
    /// Consecutive transient errors.
    failures: u32,
}

#[derive(Clone, Copy)]
enum Work<'a> {
    Put(&'a [SinkRecord]),
    Store(&'a [(TopicPartition, i64)]),
}

impl SqlSinkTask {
    pub(super) fn new(dialect: Dialect) -> Self {
        Self { dialect, running: None }
    }

    fn running(&mut self) -> Result<&mut Running> {
        self.running.as_mut().ok_or_else(|| ConnectorError::fatal("the task is not started"))
    }
}

impl SinkTask for SqlSinkTask {
    fn start(&mut self, context: Arc<dyn SinkTaskContext>, config: Config) -> Result<()> {
        let target = Target::read(self.dialect, &config)?;
        let typings = Typings::new(&target.settings.typing)?;
        let writer = Writer::new(target, Arc::clone(&context))?;
        let problems = Arc::new(Problems::new(move |all| context.set_problems(all)));
        self.running =
            Some(Running { connection: None, runtime: jdbc::runtime()?, writer, typings, problems, failures: 0 });
        Ok(())
    }

    fn open(&mut self, added: &[Committed], _owned: &[TopicPartition]) -> Result<()> {
        let running = self.running()?;
        let Some(ledger) = &mut running.writer.ledger else { return Ok(()) };
        ledger.state.opened(added);
        // Claimed now, so that reading begins at the stored offsets. The runtime does not retry this call.
        loop {
            match running.attempt(Work::Store(&[])) {
                Err(error) if error.kind == ErrorKind::Retriable => {
                    tracing::warn!(%error, "partitions cannot be claimed yet");
                }
                done => return done,
            }
            let Writer { target, context, .. } = &running.writer;
            running.runtime.block_on(async {
                tokio::select! {
                    () = sleep(target.settings.retry_backoff) => Ok(()),
                    () = cancelled(&**context) => Err(ConnectorError::cancelled()),
                }
            })?;
        }
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        if records.is_empty() {
            return Ok(());
        }
        let running = self.running()?;
        let Some(typings) = &mut running.typings else { return running.attempt(Work::Put(records)) };
        typings.rule.check_applies(records)?;
        let (typed, untyped) = typings.apply(records);
        running.writer.untyped = untyped;
        running.attempt(Work::Put(&typed))
    }

    /// What was put is committed already.
    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        let running = self.running()?;
        if running.writer.ledger.is_some() {
            running.attempt(Work::Store(consumed))?;
        }
        Ok(consumed.iter().map(|(partition, offset)| (partition.clone(), *offset, String::new())).collect())
    }

    fn close(&mut self, partitions: &[TopicPartition], _lost: bool) -> Result<()> {
        if let Some(ledger) = &mut self.running()?.writer.ledger {
            ledger.state.closed(partitions);
        }
        Ok(())
    }

    fn stop(&mut self) {
        if let Some(Running { connection: Some(connection), runtime, .. }) = self.running.take() {
            runtime.block_on(connection.close());
        }
    }
}

impl Running {
    /// Does the work, again at once where that makes sense. Otherwise the runtime calls again.
    fn attempt(&mut self, work: Work<'_>) -> Result<()> {
        let (mut replans, mut reloaded) = (0, false);
        loop {
            let was_connected = self.connection.is_some();
            let Err(error) = self.once(work) else {
                self.failures = 0;
                self.problems.set("batch", Vec::new());
                return Ok(());
            };
            match error.class() {
                _ if matches!(error, Error::Altered(_)) && replans < MAX_REPLANS => replans += 1,
                // An idle connection that the server has closed is no failure.
                _ if matches!(error, Error::Connection { .. }) && was_connected => {}
                // A dropped table or column: what is still missing after a new look at the catalog is missing.
                Class::Schema if !reloaded => reloaded = true,
                Class::Transient => {
                    let settings = &self.writer.target.settings;
                    let (most, key) = (settings.max_retries, settings.keys.max_retries);
                    self.failures += 1;
                    if self.failures > most {
                        let text = format!(
                            "a batch failed {} times in a row ({key}={most}): {error}",
                            std::mem::take(&mut self.failures)
                        );
                        return Err(ConnectorError::retries_used_up(text, error.into()));
                    }
                    if error.code() != Some(DEADLOCK) || self.failures > 2 {
                        self.problems.set(
                            "batch",
                            vec![Problem::stalled(format!("{error}. The batch is retried up to {most} times ({key})"))],
                        );
                        self.writer.context.set_retry_backoff(settings.retry_backoff);
                        return Err(error.into());
                    }
                }
                _ => return Err(error.into()),
            }
        }
    }

    /// One try. The connection is kept only after a success; dropping it rolls back what was open.
    fn once(&mut self, work: Work<'_>) -> Result<(), Error> {
        let Self { connection: kept, runtime, writer, problems, .. } = self;
        let context = Arc::clone(&writer.context);
        let body = Box::pin(async {
            let mut connection = match kept.take() {
                Some(connection) => connection,
                None => connect(writer, problems).await?,
            };
            match work {
                Work::Put(records) => writer.write(&mut connection, records).await?,
                Work::Store(consumed) => writer.store(&mut connection, consumed).await?,
            }
            *kept = Some(connection);
            Ok(())
        });
        runtime.block_on(async {
            let stopped = async {
                cancelled(&*context).await;
                sleep(GRACE).await;
            };
            tokio::select! {
                done = body => done,
                () = stopped => Err(ConnectorError::cancelled().into()),
            }
        })
    }
}

async fn cancelled(context: &dyn SinkTaskContext) {
    while !context.cancelled() {
        sleep(Duration::from_millis(100)).await;
    }
}

async fn connect(writer: &mut Writer, problems: &Arc<Problems>) -> Result<Connection, Error> {
    writer.plans = Plans::default();
    if let Some(ledger) = &mut writer.ledger {
        ledger.state.session_ended();
    }
    let (target, (attempts, backoff)) = (&writer.target, writer.target.settings.attempts);
    for _ in 1..attempts {
        match target.endpoint().connect(target.access(), Some(problems)).await {
            Err(error) if error.class() == Class::Transient => {
                problems.set("batch", vec![Problem::stalled(format!("{error}. The task retries"))]);
                sleep(backoff).await;
            }
            done => return done,
        }
    }
    target.endpoint().connect(target.access(), Some(problems)).await
}
