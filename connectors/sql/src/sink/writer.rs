//! Writes records in one transaction.

use super::{
    script::{Script, Step},
    statement::Values,
    target::Target,
};
use crate::{
    catalog::Table,
    connection::Connection,
    error::{Class, Error, Result},
};
use levada_connector_api::TopicPartition;
use levada_connector_kit::jdbc::sink::{
    batch::{self, Job, Outcome, WritePath},
    event::Change,
};
use std::{ops::Range, sync::Arc};

/// A transaction takes no further record once its SQL has this size (invariant 9).
const MAX_BYTES: usize = 8 << 20;

type Batch<'w, 'r> = batch::Batch<'w, 'r, Target>;

/// A transaction that is ready to run.
struct Prepared {
    steps: Vec<Step>,
    /// The descriptions that it relies on.
    tables: Vec<Arc<Table>>,
    /// The index after its last record.
    end: usize,
}

impl WritePath for Target {
    async fn write(
        &self,
        connection: &mut Connection,
        batch: &mut Batch<'_, '_>,
        range: Range<usize>,
    ) -> Result<Outcome> {
        let Prepared { steps, tables, end } = prepare(self, connection, batch, range.clone()).await?;
        let offsets = batch.offsets(range.start..end);
        match commit(connection, batch, steps, &tables, &offsets).await {
            Ok(()) => Ok(Outcome::Committed { end, offsets }),
            Err(error) if error.class() == Class::Row => {
                match connection.run("the transaction cannot be rolled back", "ROLLBACK").await {
                    // A trigger has already made SQLite roll back.
                    Err(error) if connection.is_sqlite() && error.code() == Some(1) => {}
                    rolled_back => drop(rolled_back?),
                }
                verify(connection, &tables).await?;
                Ok(Outcome::Rejected { end, reason: error.to_string() })
            }
            Err(error) => Err(error),
        }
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
                values.encode(target, &plan, batch.record(end), &change)?;
                match change {
                    Change::Delete => script.delete(&plan, &values),
                    _ => script.write(&plan, &values, target.settings.insert_mode, isolated),
                }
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
    Ok(Prepared { steps: script.finish(), tables, end })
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
    batch.flush_reports()?;
    connection.begin().await?;
    batch.advance(connection, offsets).await?;
    for step in steps {
        match step {
            Step::Run(table, sql) => drop(run(connection, &table, sql).await?),
            Step::UpdateOrInsert(table, update, insert) => {
                if run(connection, &table, update).await? == 0 {
                    run(connection, &table, insert).await?;
                }
            }
        }
    }
    verify(connection, tables).await?;
    connection.commit().await
}

async fn run(connection: &mut Connection, table: &Table, sql: Vec<u8>) -> Result<u64> {
    let sql = String::from_utf8(sql).map_err(|_| Error::Record("a value is not valid UTF-8".to_owned()))?;
    connection.run(&format!("table {} cannot be written", table.name), sql).await
}

async fn verify(connection: &mut Connection, tables: &[Arc<Table>]) -> Result<()> {
    for table in tables {
        table.verify(connection).await?;
    }
    Ok(())
}
