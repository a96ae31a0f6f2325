//! The task of a sink that a cutover can retire. A retired task has no connection, and only reports later writes to the source.

use super::{
    Dialect,
    database::{DriverResult, SinkError},
    mirror::{Mirroring, read_retirement},
    task,
};
use crate::{
    debezium::mirror::{cutover::Retirement, follower::source_table},
    jdbc::{Backend, run_check},
    problems::Problems,
};
use levada_connector_api::{
    Committed, Config, Diagnostic, ErrorKind, Projection, Result, SinkRecord, SinkTask, SinkTaskContext, TopicPartition,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The tables whose late writes have a report of their own.
const NAMED_TABLES: usize = 50;

/// Creates a started task.
pub(super) fn start<D: Mirroring>(
    dialect: Dialect,
    config: &Config,
    context: Arc<dyn SinkTaskContext>,
) -> Result<Box<dyn SinkTask>> {
    let task = task::start::<D>(dialect, config, Arc::clone(&context))?;
    let database = D::new(dialect, config).map_err(|error| error.into_connector_error(dialect.key_names()))?;
    if database.settings().mirror.is_none() || database.settings().url.backend != Backend::Postgres {
        return Ok(task);
    }
    Ok(Box::new(Retirable { task, database, context }))
}

/// Replaces the writing task by a retired one when it cannot open its partitions because of a cutover.
struct Retirable<D> {
    task: Box<dyn SinkTask>,
    database: D,
    context: Arc<dyn SinkTaskContext>,
}

impl<D: Mirroring> Retirable<D> {
    async fn retirement(&self) -> DriverResult<Option<Retirement>, D> {
        let mut connection = self.database.connect(&self.database.dialer(Arc::new(Problems::new(drop)))?).await?;
        read_retirement::<D>(&mut connection, self.context.connector()).await
    }
}

impl<D: Mirroring> SinkTask for Retirable<D> {
    fn start(&mut self, context: Arc<dyn SinkTaskContext>, config: Config) -> Result<()> {
        self.task.start(context, config)
    }

    fn open(&mut self, added: &[Committed], owned: &[TopicPartition]) -> Result<()> {
        let error = match self.task.open(added, owned) {
            Err(error) if error.kind != ErrorKind::Cancelled => error,
            result => return result,
        };
        let Some(Ok(Some(retirement))) = run_check(Box::pin(self.retirement()))? else { return Err(error) };
        self.task.stop();
        self.task = Box::new(Retired { retirement, late: BTreeMap::new(), context: Arc::clone(&self.context) });
        self.task.open(added, owned)
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        self.task.put(records)
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        self.task.pre_commit(consumed)
    }

    fn committed(&mut self) -> Result<()> {
        self.task.committed()
    }

    fn close(&mut self, partitions: &[TopicPartition], lost: bool) -> Result<()> {
        self.task.close(partitions, lost)
    }

    fn commit_interval(&self) -> Option<Duration> {
        self.task.commit_interval()
    }

    fn idle_put_interval(&self) -> Option<Duration> {
        self.task.idle_put_interval()
    }

    fn projection(&self) -> Projection {
        self.task.projection()
    }

    fn is_movable(&self) -> bool {
        self.task.is_movable()
    }

    fn suspend(&mut self) {
        self.task.suspend();
    }

    fn stop(&mut self) {
        self.task.stop();
    }
}

struct Retired {
    retirement: Retirement,
    /// The offset and the table of each partition's first late write. It is never committed, so a restart finds it again.
    late: BTreeMap<TopicPartition, (i64, String)>,
    context: Arc<dyn SinkTaskContext>,
}

impl Retired {
    fn report(&self) {
        let late = self.late.iter().take(NAMED_TABLES).map(|(TopicPartition { topic, .. }, (offset, table))| {
            let text = format!(
                "table {table} was written to in the source after the cutover, and the target lacks these changes; stop that \
                 writer. Topic {topic} has them from offset {offset} on"
            );
            Diagnostic::degraded(text).with_kind(Retirement::LATE_WRITE).with_topic(&**topic).with_table(table)
        });
        let note = Diagnostic::note("a cutover has retired the sink, which writes nothing; remove its mirror");
        self.context.set_diagnostics(late.chain([note.with_kind(Retirement::RETIRED)]).collect());
    }
}

impl SinkTask for Retired {
    fn start(&mut self, _context: Arc<dyn SinkTaskContext>, _config: Config) -> Result<()> {
        Ok(())
    }

    fn open(&mut self, _added: &[Committed], owned: &[TopicPartition]) -> Result<()> {
        self.late.retain(|partition, _| owned.contains(partition));
        self.report();
        self.context.resume(owned)
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        let known = self.late.len();
        for record in records.iter().filter(|record| self.retirement.is_late_write(record)) {
            let partition = TopicPartition { topic: Arc::clone(record.original_topic()), partition: record.partition };
            let table = || source_table(record).unwrap_or_else(|| record.topic.to_string());
            self.late.entry(partition).or_insert_with(|| (record.offset, table()));
        }
        if self.late.len() > known {
            self.report();
        }
        Ok(())
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        let commit = |(partition, next): &(TopicPartition, i64)| {
            (partition.clone(), self.late.get(partition).map_or(*next, |(first, _)| *next.min(first)), String::new())
        };
        Ok(consumed.iter().map(commit).collect())
    }
}
