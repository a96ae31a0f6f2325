//! The steps of a transaction of the sink.

use super::{script::Step, target::Target};
use crate::{
    catalog::Table,
    connection::Connection,
    error::{Error, Result},
    instants,
};
use levada_connector_api::TopicPartition;
use levada_connector_jdbc::sink::batch;
use std::sync::Arc;

pub(super) type Batch<'w, 'r> = batch::Batch<'w, 'r, Target>;

/// Begins a transaction that stores `offsets`.
pub(super) async fn begin(
    connection: &mut Connection,
    batch: &Batch<'_, '_>,
    offsets: &[(TopicPartition, i64)],
) -> Result<()> {
    batch.flush_reports()?;
    begin_with(connection, "").await?;
    batch.advance(connection, offsets).await
}

/// Begins a transaction whose defaults and triggers see the clock that other clients see. `settings` continues MySQL's `SET`.
pub(super) async fn begin_with(connection: &mut Connection, settings: &str) -> Result<()> {
    if connection.is_sqlite() {
        return connection.begin().await;
    }
    connection
        .run("a transaction cannot begin", format!("SET time_zone = {}{settings}; BEGIN", connection.zone))
        .await
        .map(drop)
}

pub(super) async fn run_steps(connection: &mut Connection, steps: Vec<Step>) -> Result<()> {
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
    Ok(())
}

/// Commits, unless a table has been altered.
pub(super) async fn finish(connection: &mut Connection, tables: &[Arc<Table>]) -> Result<()> {
    verify(connection, tables).await?;
    connection.commit().await
}

async fn run(connection: &mut Connection, table: &Table, sql: Vec<u8>) -> Result<u64> {
    let sql = String::from_utf8(sql).map_err(|_| Error::Record("a value is not valid UTF-8".to_owned()))?;

    connection.watch.table = Some(table.name.to_string());
    let matched = instants::run(connection, &action(table), sql).await;
    connection.watch.table = None;
    matched
}

/// Describes the failure of a write.
pub(super) fn action(table: &Table) -> String {
    format!("table {} cannot be written", table.name)
}

/// Fails if one of the tables has been altered.
pub(super) async fn verify(connection: &mut Connection, tables: &[Arc<Table>]) -> Result<()> {
    for table in tables {
        table.verify(connection).await?;
    }
    Ok(())
}

pub(super) async fn roll_back(connection: &mut Connection) -> Result<()> {
    match connection.run("the transaction cannot be rolled back", "ROLLBACK").await {
        // A trigger has already made SQLite roll back.
        Err(error) if connection.is_sqlite() && error.code() == Some(1) => Ok(()),
        rolled_back => rolled_back.map(drop),
    }
}
