//! Sends the statements of many tables to MySQL or MariaDB in one request.
//!
//! The statements of each table are followed by the query for its version. That row also shows how far the server has come.

use super::script::Step;
use crate::{
    catalog::{self, Table},
    connection::Connection,
    error::{Error, Result},
    instants,
};
use std::sync::Arc;

const ACTION: &str = "a table cannot be written";
const MAX_BYTES: usize = 1 << 20;

pub(super) struct Pipeline<'a> {
    sql: String,
    /// The table of each queued part, with the part's index.
    tables: Vec<(usize, Arc<Table>)>,
    awaits: &'a dyn Fn(Option<usize>),
}

impl<'a> Pipeline<'a> {
    /// `awaits` gets the index of the part that the server is working on.
    pub(super) fn new(awaits: &'a dyn Fn(Option<usize>)) -> Self {
        Self { sql: String::new(), tables: Vec::new(), awaits }
    }

    /// Queues a part that relies on `tables`. Returns false if it needs requests of its own.
    pub(super) async fn push(
        &mut self,
        connection: &mut Connection,
        index: usize,
        steps: &[Step],
        tables: &[Arc<Table>],
    ) -> Result<bool> {
        let max_bytes = MAX_BYTES.min(connection.max_packet_bytes / 2);
        let ([Step::Run(_, sql)], [table]) = (steps, tables) else { return Ok(false) };
        if connection.is_sqlite() || sql.len() > max_bytes {
            return Ok(false);
        }
        let Ok(sql) = std::str::from_utf8(sql) else { return Ok(false) };
        let Some(sql) = instants::rendered(connection, ACTION, sql).await? else { return Ok(false) };
        if self.sql.len() + sql.len() > max_bytes {
            self.flush(connection).await?;
        }
        self.sql.extend([sql.trim_end_matches(';'), ";", &catalog::version_sql(&table.sql), ";"]);
        self.tables.push((index, Arc::clone(table)));
        Ok(true)
    }

    /// Runs the queued parts. Fails if one of their tables has been altered.
    pub(super) async fn flush(&mut self, connection: &mut Connection) -> Result<()> {
        if self.tables.is_empty() {
            return Ok(());
        }
        let mut cursor = connection.query(ACTION, std::mem::take(&mut self.sql));
        for (index, table) in self.tables.drain(..) {
            (self.awaits)(Some(index));
            if cursor.next().await?.is_none_or(|row| catalog::version_in(&row) != table.version) {
                return Err(Error::Altered(table.name.to_string()));
            }
        }
        cursor.next().await.map(drop)
    }
}
