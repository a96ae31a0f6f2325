//! Writes records in one transaction.

use super::{
    isolate::{self, Planned},
    pipeline::Pipeline,
    replay,
    script::{Script, Step},
    statement::Values,
    target::Target,
    transaction::{Batch, begin, begin_with, finish, roll_back, run_steps, verify},
};
use crate::{
    catalog::Table,
    connection::Connection,
    error::{Class, Result},
};
use levada_connector_api::TopicPartition;
use levada_connector_jdbc::sink::batch::{Job, Outcome, WritePath};
use std::{ops::Range, sync::Arc};

/// A transaction takes no further record once its SQL has this size (invariant 9).
const MAX_BYTES: usize = 8 << 20;
/// Ends the session of a task that is frozen inside a cut, so that its locks do not hold up its successor for hours.
const IDLE_TIMEOUT: &str = ", wait_timeout = 120";

/// A transaction that is ready to run.
pub(super) struct Prepared {
    steps: Vec<Step>,
    bytes: usize,
    /// The descriptions that it relies on.
    tables: Vec<Arc<Table>>,
    /// The index after its last record.
    end: usize,
}

impl WritePath for Target {
    type Encoded = Prepared;

    async fn encode(
        &self,
        connection: &mut Connection,
        batch: &mut Batch<'_, '_>,
        range: Range<usize>,
    ) -> Result<(Prepared, usize)> {
        let prepared = prepare(self, connection, batch, range).await?;
        let end = prepared.end;
        Ok((prepared, end))
    }

    fn bytes(part: &Prepared) -> usize {
        part.bytes
    }

    async fn begin_rows(&self, connection: &mut Connection) -> Result<()> {
        begin_with(connection, IDLE_TIMEOUT).await
    }

    async fn send_rows(
        connection: &mut Connection,
        parts: Vec<Prepared>,
        awaits: &dyn Fn(Option<usize>),
    ) -> Result<()> {
        let mut pipeline = Pipeline::new(awaits);
        for (index, Prepared { steps, tables, .. }) in parts.into_iter().enumerate() {
            if !pipeline.push(connection, index, &steps, &tables).await? {
                pipeline.flush(connection).await?;
                awaits(Some(index));
                run_steps(connection, steps).await?;
                verify(connection, &tables).await?;
            }
        }
        pipeline.flush(connection).await?;
        awaits(None);
        Ok(())
    }

    async fn commit_rows(connection: &mut Connection, sql: &str) -> Result<()> {
        connection.run("the applied position cannot be stored", sql).await?;
        connection.commit().await
    }

    async fn write(
        &self,
        connection: &mut Connection,
        batch: &mut Batch<'_, '_>,
        range: Range<usize>,
    ) -> Result<Outcome> {
        connection.check_file()?;
        let Prepared { steps, tables, end, .. } = prepare(self, connection, batch, range.clone()).await?;
        let (offsets, can_collide) =
            (batch.offsets(range.start..end), tables.iter().any(|table| replay::can_collide(self, table)));
        if can_collide {
            batch.limit_replay();
        }
        match commit(connection, batch, steps, &tables, &offsets).await {
            Ok(()) => {}
            Err(error) if error.class() == Class::Row => {
                roll_back(connection).await?;
                verify(connection, &tables).await?;

                let planned = plan(connection, batch, range.start..end).await?;
                let transaction = (&*tables, &*offsets);
                let may_be_replay = can_collide && error.is_duplicate();
                let mut is_written =
                    may_be_replay && Box::pin(replay::write(self, connection, batch, &planned, transaction)).await?;
                if !is_written && range.len() > 1 {
                    is_written = Box::pin(isolate::write(self, connection, batch, &planned, transaction)).await?;
                }
                if !is_written {
                    return Ok(Outcome::Rejected { end, reason: error.to_string() });
                }
            }
            Err(error) => return Err(error),
        }
        Ok(Outcome::Committed { end, offsets })
    }
}

/// Encodes the first records of `range`, and reports those that cannot be encoded.
async fn prepare(
    target: &Target,
    connection: &mut Connection,
    batch: &mut Batch<'_, '_>,
    range: Range<usize>,
) -> Result<Prepared> {
    let mut script = Script::new(connection.backend, connection.max_packet_bytes);
    let (mut values, mut tables, mut invalid) = (Values::default(), Vec::new(), Vec::new());
    let (isolated, mut end) = (range.len() == 1, range.start);
    while end < range.end && script.bytes() < MAX_BYTES {
        let added = batch.job(connection, end).await.and_then(|job| match job {
            None => Ok(()),
            Some(Job::Truncate(table)) => {
                script.truncate(table);
                Ok(())
            }
            Some(Job::Row(change, plan)) => {
                if !tables.iter().rev().any(|table| Arc::ptr_eq(table, &plan.table)) {
                    tables.push(Arc::clone(&plan.table));
                }
                script.add(target, &plan, batch.record(end), &change, &mut values, isolated)
            }
        });
        match added {
            Err(error) if error.class() == Class::Row => invalid.push((end, error.to_string())),
            other => other?,
        }
        end += 1;
    }
    if !invalid.is_empty() {
        verify(connection, &tables).await?;
    }
    for (index, reason) in invalid {
        batch.report(index, &reason)?;
    }
    Ok(Prepared { bytes: script.bytes(), steps: script.finish(), tables, end })
}

/// The writes of records that [`prepare`] has encoded before.
async fn plan<'r>(
    connection: &mut Connection,
    batch: &mut Batch<'_, 'r>,
    range: Range<usize>,
) -> Result<Vec<Planned<'r>>> {
    let mut planned = Vec::with_capacity(range.len());
    for index in range {
        let job = batch.job(connection, index).await?;
        planned.extend(job.map(|job| Planned { index, record: batch.record(index), job }));
    }
    Ok(planned)
}

async fn commit(
    connection: &mut Connection,
    batch: &Batch<'_, '_>,
    steps: Vec<Step>,
    tables: &[Arc<Table>],
    offsets: &[(TopicPartition, i64)],
) -> Result<()> {
    if steps.is_empty() && offsets.is_empty() {
        return Ok(());
    }
    begin(connection, batch, offsets).await?;
    run_steps(connection, steps).await?;
    finish(connection, tables).await
}
